package govern

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/policies"
)

func newRuleWhy() *cobra.Command {
	var r cli.Remote
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "why --node URL --policy FILE [--json] CERT",
		Short: "Which rule refused a certificate, and its sentence",
		Long: `Which rule refused a certificate, and its sentence. The log holds numbers; a rule is a function of what is
public, so whoever has the certificate runs it again: as of the block that refused, by the rules then in
force. The refusals and the texts are proved. What an organisation and its line key are registered with is
told, and is that of today.

Exit 0 when no rule refused it, 1 when one did.`,
		Example: "  quorate rule why --node http://127.0.0.1:8440 --policy q/policy dev1/cert.pem",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			der, err := (&cli.Resolver{Client: c, Notes: cmd.ErrOrStderr()}).Certificate(cmd.Context(), a[0])
			if err != nil {
				return err
			}
			e, err := c.Explain(cmd.Context(), der)
			if err != nil {
				return err
			}
			j, err := newJudge(cmd.Context(), c)
			if err != nil {
				return err
			}
			found := []whyRefused{}
			for _, refused := range e.Refusals {
				if !byRule(refused.Code) || refused.Rekey != nil && refused.Rekey.New != e.Certificate { // what was to supersede it was refused
					continue
				}
				w, err := j.why(cmd.Context(), der, &refused)
				if err != nil {
					return err
				}
				found = append(found, w)
			}
			return tellWhy(cmd.OutOrStdout(), found, asJSON)
		},
	}
	r.Flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print it as JSON")
	return cmd
}

// byRule says whether a verdict is one that members' rules give.
func byRule(c reason.Code) bool { return c >= reason.RuleRefused && c <= reason.RuleFailed }

// whyRefused is a refusal by a rule, as JSON.
type whyRefused struct {
	Leaf     uint64    `json:"leaf"` // of the transaction
	Time     time.Time `json:"time"`
	Height   uint64    `json:"height"`
	Code     uint16    `json:"code"` // on the log
	Rule     shownRule `json:"rule"`
	Sentence string    `json:"sentence"`
	Untold   string    `json:"untold,omitempty"` // why there is no sentence
}

func tellWhy(w io.Writer, found []whyRefused, asJSON bool) error {
	if asJSON {
		if err := cli.PrintJSON(w, found); err != nil {
			return err
		}
		w = io.Discard
	}
	for _, x := range found {
		fmt.Fprintf(w, "refused   leaf %d, %s, height %d: %s (%d)\n", x.Leaf, x.Time.Format(time.RFC3339), x.Height, reason.Code(x.Code), x.Code)
		if x.Sentence == "" {
			fmt.Fprintf(w, "sentence  none: %s\n", x.Untold)
			continue
		}
		fmt.Fprintf(w, "rule      SHA-256 %s, proposed in leaf %d: %s\n", x.Rule.Digest, x.Rule.Proposal, cli.Printable(x.Rule.Title))
		fmt.Fprintf(w, "sentence  %s\n", cli.Printable(x.Sentence))
	}
	if len(found) == 0 {
		fmt.Fprintln(w, "no rule refused it")
		return nil
	}
	return cli.Exit(cli.ExitNo)
}

// judge runs rules again over what the log says.
type judge struct {
	client   *client.Client
	engine   *policies.Engine
	history  []client.RuleText // of all scopes, newest first
	vouching map[voucher]*client.Vouching
}

// voucher is on whose word something was submitted: one of the three.
type voucher struct {
	line   ledger.Hash  // key id of a line key
	ca     ledger.Hash  // SHA-256 of a CA's certificate
	admins ledger.OrgID // whose admins

	noPossession bool // with ca: a line key signed in place of the certificate's key
}

func newJudge(ctx context.Context, c *client.Client) (*judge, error) {
	history, err := c.Rules(ctx)
	if err != nil {
		return nil, err
	}
	return &judge{client: c, engine: policies.NewEngine(), history: history, vouching: map[voucher]*client.Vouching{}}, nil
}

// at is the text of a scope at a height.
func (j *judge) at(s ledger.RuleScope, height uint64) (client.RuleText, bool) {
	for _, r := range j.history {
		if r.Scope == s && r.From <= height {
			return r, r.Text != ""
		}
	}
	return client.RuleText{}, false
}

// voucher finds what somebody draws on; nil when a key is no line key, or a CA not registered.
func (j *judge) voucher(ctx context.Context, by voucher) (v *client.Vouching, err error) {
	if v, ok := j.vouching[by]; ok {
		return v, nil
	}
	switch {
	case by.ca != ledger.Hash{}:
		v, err = j.client.VouchingCA(ctx, by.ca)
		if err == nil {
			v.NoPossession = by.noPossession
		}
	case !by.admins.IsZero():
		v, err = j.client.VouchingAdmins(ctx, by.admins)
	default:
		v, err = j.client.Vouching(ctx, by.line)
	}
	if err != nil && !errors.Is(err, ledger.ErrNotFound) {
		return nil, err
	}
	j.vouching[by] = v
	return v, nil
}

// candidate is what rules were asked about a certificate in a block.
func (j *judge) candidate(v *client.Vouching, rekey bool, prof uint64, der []byte, b blockOf) (*ledger.Candidate, *reason.Error) {
	parse := profile.Parse
	if v.CA {
		parse = profile.ParseIssued
	}
	cert, err := parse(der)
	if err != nil {
		code, _ := reason.CodeOf(err)
		return nil, reason.New(code, "%v", err)
	}
	return state.Candidate(state.Vouching{Key: v.Key, CA: v.CA, NoPossession: v.NoPossession, Line: v.Line, Organisation: v.Organisation,
		Namespaces: v.Namespaces}, rekey, prof, cert, b.time)
}

// refuses finds the first rule in force at a height that refuses a candidate; instead is asked in the place of its own
// scope's.
func (j *judge) refuses(c *ledger.Candidate, prof uint64, owner ledger.OrgID, height uint64, instead map[ledger.RuleScope]ledger.Rule) (client.RuleText, ledger.RuleVerdict, error) {
	for _, scope := range ledger.Scopes(prof, owner) {
		r, ok := j.at(scope, height)
		rule := instead[scope]
		if rule == nil {
			if !ok {
				continue
			}
			var err error
			if rule, err = j.engine.Compile(ledger.TextHash(r.Text), r.Text); err != nil {
				return r, ledger.RuleVerdict{}, err
			}
		}
		if v := rule.Judge(c); v.Code != reason.Accepted {
			return r, v, nil
		}
	}
	return client.RuleText{}, ledger.RuleVerdict{Code: reason.Accepted}, nil
}

// refusedBy is on whose word an operation was that was refused, by who signed it: the first line key; when a rule
// refused it, else an organisation's admins, who vouch for a rekey. Admins sign much else that has no certificate.
// Empty: neither signed.
func (j *judge) refusedBy(ctx context.Context, signers []ledger.Hash, code reason.Code) (voucher, error) {
	for _, id := range signers {
		if v, err := j.voucher(ctx, voucher{line: id}); v != nil || err != nil {
			return voucher{line: id}, err
		}
	}
	if !byRule(code) {
		return voucher{}, nil
	}
	for _, id := range signers {
		k, err := j.client.RegisteredKey(ctx, id)
		switch {
		case errors.Is(err, ledger.ErrNotFound): // the device's own
		case err != nil:
			return voucher{}, err
		case k.Role == ledger.KeyRoleAdmin || k.Role == ledger.KeyRoleRetired:
			return voucher{admins: k.Owner}, nil
		}
	}
	return voucher{}, nil
}

// why runs the rules of the block that refused.
func (j *judge) why(ctx context.Context, der []byte, refused *api.Refused) (whyRefused, error) {
	out := whyRefused{Leaf: refused.Leaf, Code: uint16(refused.Code)}
	b, err := j.block(ctx, refused.Leaf)
	if err != nil {
		return out, err
	}
	out.Height, out.Time = b.height, b.time.Time()
	v, err := j.vouchedFor(ctx, refused)
	if err != nil {
		return out, err
	}
	if v == nil {
		out.Untold = "it is not known who vouched for it"
		return out, nil
	}
	c, no := j.candidate(v, refused.Rekey != nil, refused.Profile, der, b)
	if no != nil {
		out.Untold = fmt.Sprintf("with what is registered today, %s refuses it before any rule", no.Code)
		return out, nil
	}
	r, refusal, err := j.refuses(c, refused.Profile, v.Line.Owner, b.height, nil)
	if err != nil {
		return out, err
	}
	if refusal.Code == reason.Accepted {
		out.Untold = "with what is registered today, the rules of then accept it"
		return out, nil
	}
	out.Rule, out.Sentence = showRule(r), refusal.Text
	return out, nil
}

// vouchedFor finds who vouched for a certificate that a rule refused; nil: nobody that is known.
func (j *judge) vouchedFor(ctx context.Context, refused *api.Refused) (*client.Vouching, error) {
	entry, err := ledger.ParseEntry(refused.Entry)
	if err != nil {
		return nil, err
	}
	env, err := ledger.ParseEnvelope(entry.Tx.Envelope, ledger.ForLedger) // that it is a transaction's leaf is proved with the refusal
	if err != nil {
		return nil, err
	}
	by, err := j.refusedBy(ctx, env.Tx.Signers, refused.Code)
	if err != nil {
		return nil, err
	}
	if refused.Issuer != "" {
		ca, err := ledger.ParseHash(refused.Issuer)
		if err != nil {
			return nil, err
		}
		by = voucher{ca: ca, noPossession: refused.Rekey == nil && by.line != ledger.Hash{}}
	}
	return j.voucher(ctx, by)
}

// blockOf is where a transaction stands.
type blockOf struct {
	height uint64
	time   ledger.Millis
}

// ends reads where a block stands from the event of its last leaf, the epoch.
func (b *blockOf) ends(e api.Event) error {
	entry, err := ledger.ParseEntry(e.Entry)
	if err != nil {
		return err
	}
	if entry.Epoch == nil {
		return reason.New(reason.AnswerNotTrusted, "leaf %d is no epoch", e.Leaf)
	}
	b.height, b.time = e.Epoch.Height, ledger.MillisOf(e.Epoch.Time)
	return nil
}

// block follows the log from a transaction's leaf to the end of its block, proved.
func (j *judge) block(ctx context.Context, leaf uint64) (out blockOf, err error) {
	f, err := j.client.Follow(ctx, leaf, nil)
	if err != nil {
		return out, err
	}
	for {
		got, err := f.Next(ctx, 0)
		if err != nil {
			return out, err
		}
		for _, e := range got.Events {
			if e.Epoch != nil {
				return out, out.ends(e)
			}
		}
		if f.Known().Size == got.Size {
			return out, reason.New(reason.NotFound, "the block of leaf %d", leaf)
		}
	}
}
