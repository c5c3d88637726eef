// Package replay runs admission rules again on the submissions of a log. [Try] shows what a new rule would have
// changed, and [Why] recovers the message of a rule that refused a certificate. Both run on a client, and decide
// nothing on the ledger.
package replay

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/reason"
)

// Newest returns the latest rule of a scope, which may only take effect at the next height. It reports false if the
// scope has no rule.
func Newest(history []client.RuleText, s ledger.RuleScope) (client.RuleText, bool) {
	return ruleAt(history, s, math.MaxUint64)
}

// ruleAt returns the rule that applied to a scope at a height. The history is ordered newest first.
func ruleAt(history []client.RuleText, s ledger.RuleScope, height uint64) (client.RuleText, bool) {
	for _, r := range history {
		if r.Scope == s && r.From <= height {
			return r, r.Text != ""
		}
	}
	return client.RuleText{}, false
}

// A Rule is the JSON form of a rule.
type Rule struct {
	Profile      uint64 `json:"profile,omitempty"`
	Organisation string `json:"organisation,omitempty"`
	From         uint64 `json:"from"` // first height at which the rule applies
	Title        string `json:"title,omitempty"`
	Digest       string `json:"sha256,omitempty"` // empty if the rule was removed
	Proposal     uint64 `json:"proposal"`         // log index
	Decision     uint64 `json:"decision"`         // log index
	Text         string `json:"text"`
}

// Describe returns the JSON form of a rule.
func Describe(r client.RuleText) Rule {
	out := Rule{Profile: r.Scope.Profile, From: r.From, Proposal: r.LogIndex, Decision: r.Decision, Text: r.Text}
	if !r.Scope.Organisation.IsZero() {
		out.Organisation = r.Scope.Organisation.String()
	}
	if r.Text != "" {
		digest := ledger.TextHash(r.Text)
		out.Digest = hex.EncodeToString(digest[:])
		if p, err := policies.Compile(r.Text); err == nil {
			out.Title = p.Title()
		}
	}
	return out
}

// byRule reports whether c is a code that admission rules produce.
func byRule(c reason.Code) bool { return c >= reason.RuleRefused && c <= reason.RuleFailed }

// A replayer runs admission rules again on submissions from the log.
type replayer struct {
	client    *client.Client
	engine    *policies.Engine
	history   []client.RuleText // of all scopes, newest first
	endorsers map[endorser]*client.EndorserRegistration
}

// An endorser identifies who endorsed a submission. At most one of line, ca and admins is set.
type endorser struct {
	line   ledger.Hash  // key id of a line key
	ca     ledger.Hash  // SHA-256 of a CA's certificate
	admins ledger.OrgID // organisation whose admins signed

	// noPossession is set if a line key signed the submission of a CA-issued certificate. The device then did not prove
	// possession of its key.
	noPossession bool
}

func newReplayer(ctx context.Context, c *client.Client) (*replayer, error) {
	history, err := c.Governance().Rules(ctx)
	if err != nil {
		return nil, err
	}
	return &replayer{
		client:    c,
		engine:    policies.NewEngine(),
		history:   history,
		endorsers: map[endorser]*client.EndorserRegistration{},
	}, nil
}

// registration returns an endorser's registration, or nil if it is not registered.
func (j *replayer) registration(ctx context.Context, by endorser) (v *client.EndorserRegistration, err error) {
	if v, ok := j.endorsers[by]; ok {
		return v, nil
	}
	switch {
	case by.ca != ledger.Hash{}:
		v, err = j.client.Registry().EndorsingCA(ctx, by.ca)
		if err == nil {
			v.NoPossession = by.noPossession
		}
	case !by.admins.IsZero():
		v, err = j.client.Registry().EndorsingAdmins(ctx, by.admins)
	default:
		v, err = j.client.Registry().EndorsingKey(ctx, by.line)
	}
	if err != nil && !errors.Is(err, ledger.ErrNotFound) {
		return nil, err
	}
	j.endorsers[by] = v
	return v, nil
}

// candidate rebuilds the input that the rules received for a certificate in a block.
func (j *replayer) candidate(
	v *client.EndorserRegistration, rekey bool, prof uint64, der []byte, b blockInfo,
) (*ledger.Candidate, *reason.Error) {
	parse := profile.Parse
	if v.CA {
		parse = profile.ParseIssued
	}
	cert, err := parse(der)
	if err != nil {
		code, _ := reason.CodeOf(err)
		return nil, reason.New(code, "%v", err)
	}
	return state.Candidate(state.Endorsement{Key: v.Key, CA: v.CA, NoPossession: v.NoPossession, Line: v.Line,
		Organisation: v.Organisation, Namespaces: v.Namespaces}, rekey, prof, cert, b.time)
}

// refuses returns the first rule that refuses a candidate at a height. If overrides has a rule for a scope, that rule
// is used in place of the ledger's.
func (j *replayer) refuses(
	c *ledger.Candidate, prof uint64, owner ledger.OrgID, height uint64, overrides map[ledger.RuleScope]ledger.Rule,
) (client.RuleText, ledger.RuleVerdict, error) {
	for _, scope := range ledger.Scopes(prof, owner) {
		r, ok := ruleAt(j.history, scope, height)
		rule := overrides[scope]
		if rule == nil {
			if !ok {
				continue
			}
			var err error
			if rule, err = j.engine.Compile(ledger.TextHash(r.Text), r.Text); err != nil {
				return r, ledger.RuleVerdict{}, err
			}
		}
		if v := rule.Evaluate(c); v.Code != reason.Accepted {
			return r, v, nil
		}
	}
	return client.RuleText{}, ledger.RuleVerdict{Code: reason.Accepted}, nil
}

// findEndorser finds the endorser of a refused operation among its signers. That is the first line key. If there is
// none and a rule refused the operation, it is the organisation whose admins signed, because admins endorse rekeys.
// Otherwise the result is zero.
func (j *replayer) findEndorser(ctx context.Context, signers []ledger.Hash, code reason.Code) (endorser, error) {
	for _, id := range signers {
		v, err := j.registration(ctx, endorser{line: id})
		if err != nil {
			return endorser{line: id}, err
		}
		if v != nil {
			return endorser{line: id}, nil
		}
	}
	if !byRule(code) {
		return endorser{}, nil
	}
	for _, id := range signers {
		k, err := j.client.Registry().Key(ctx, id)
		switch {
		case errors.Is(err, ledger.ErrNotFound): // The device's own key is not registered.
		case err != nil:
			return endorser{}, err
		case k.Role == record.KeyRoleAdmin || k.Role == record.KeyRoleRetired:
			return endorser{admins: k.Owner}, nil
		}
	}
	return endorser{}, nil
}

// blockInfo is the height and time of a block.
type blockInfo struct {
	height uint64
	time   ledger.Millis
}

// readEpoch sets b from the epoch entry that ends a block.
func (b *blockInfo) readEpoch(e wire.Event) error {
	entry, err := ledger.ParseEntry(e.Entry)
	if err != nil {
		return err
	}
	if entry.Epoch == nil {
		return reason.New(reason.AnswerNotTrusted, "log entry %d is not an epoch", e.LogIndex)
	}
	b.height = e.Epoch.Height
	b.time = ledger.MillisOf(e.Epoch.Time)
	return nil
}

// Refusal is the JSON form of a refusal by a rule.
type Refusal struct {
	LogIndex uint64    `json:"log_index"` // log index of the transaction
	Time     time.Time `json:"time"`
	Height   uint64    `json:"height"`
	Code     uint16    `json:"code"` // reason code on the log
	Rule     Rule      `json:"rule"`
	Sentence string    `json:"sentence"`
	Unknown  string    `json:"unavailable,omitempty"` // why Sentence is empty
}

// Why returns each refusal of a certificate by an admission rule, with the rule's message.
func Why(ctx context.Context, c *client.Client, der []byte) ([]Refusal, error) {
	e, err := c.CertificateHistory(ctx, der)
	if err != nil {
		return nil, err
	}
	j, err := newReplayer(ctx, c)
	if err != nil {
		return nil, err
	}
	found := []Refusal{}
	for _, refused := range e.Refusals {
		if !byRule(refused.Code) || refused.Rekey != nil && refused.Rekey.New != e.Certificate {
			continue // The refusal was not by a rule, or it concerned this certificate's replacement.
		}
		w, err := j.why(ctx, der, &refused)
		if err != nil {
			return nil, err
		}
		found = append(found, w)
	}
	return found, nil
}

// why runs the rules of the block in which a certificate was refused.
func (j *replayer) why(ctx context.Context, der []byte, refused *wire.Refused) (Refusal, error) {
	out := Refusal{LogIndex: refused.LogIndex, Code: uint16(refused.Code)}
	b, err := j.block(ctx, refused.LogIndex)
	if err != nil {
		return out, err
	}
	out.Height = b.height
	out.Time = b.time.Time()
	v, err := j.endorserOfRefused(ctx, refused)
	if err != nil {
		return out, err
	}
	if v == nil {
		out.Unknown = "the certificate's endorser is not known"
		return out, nil
	}
	c, rejection := j.candidate(v, refused.Rekey != nil, refused.Profile, der, b)
	if rejection != nil {
		out.Unknown = fmt.Sprintf("with today's registrations, the certificate is refused with %s before any rule runs",
			rejection.Code)
		return out, nil
	}
	r, refusal, err := j.refuses(c, refused.Profile, v.Line.Owner, b.height, nil)
	if err != nil {
		return out, err
	}
	if refusal.Code == reason.Accepted {
		out.Unknown = "with today's registrations, the rules of that time accept the certificate"
		return out, nil
	}
	out.Rule = Describe(r)
	out.Sentence = refusal.Text
	return out, nil
}

// endorserOfRefused returns the registration of a refused certificate's endorser, or nil if it is not known.
func (j *replayer) endorserOfRefused(ctx context.Context, refused *wire.Refused) (*client.EndorserRegistration, error) {
	entry, err := ledger.ParseEntry(refused.Entry)
	if err != nil {
		return nil, err
	}
	// The client has verified that the entry is a transaction.
	env, err := ledger.ParseEnvelope(entry.Tx.Envelope, ledger.ForLedger)
	if err != nil {
		return nil, err
	}
	by, err := j.findEndorser(ctx, env.Tx.Signers, refused.Code)
	if err != nil {
		return nil, err
	}
	if refused.Issuer != "" {
		ca, err := ledger.ParseHash(refused.Issuer)
		if err != nil {
			return nil, err
		}
		by = endorser{ca: ca, noPossession: refused.Rekey == nil && by.line != ledger.Hash{}}
	}
	return j.registration(ctx, by)
}

// block follows and verifies the log from an index to the end of its block, and returns that block's height and time.
func (j *replayer) block(ctx context.Context, index uint64) (out blockInfo, err error) {
	err = follow.Read(ctx, j.client, index, func(got *follow.Batch) error {
		for _, e := range got.Events {
			if e.Epoch != nil {
				if err := out.readEpoch(e); err != nil {
					return err
				}
				return follow.ErrStop
			}
		}
		return reason.New(reason.NotFound, "the node did not return the block that contains log entry %d", index)
	})
	return out, err
}
