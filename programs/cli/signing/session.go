// Package signing is the shared part of all commands that an organisation's admins sign, and holds "quorate sign".
//
// A command adds [Flags], opens a [Session] and passes its operations to it. The session submits them, or writes them
// to an offer file if --offer is set.
package signing

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// Offered is returned in place of a result when the operations were written to an offer file. A command returns it like
// any other error, and then exits with code 0.
const Offered = cli.Exit(cli.ExitYes)

// maxValidity limits --valid, because the signers of an offer cannot withdraw it.
const maxValidity = 30 * 24 * time.Hour

// Flags holds the flags that say who signs a transaction, and whether it is submitted or written to a file.
type Flags struct {
	cli.Remote
	Signers []string // key files or KMS URIs
	Offer   string   // the file to write, or "" to submit

	cosigners []string
	valid     time.Duration
}

// Add adds the flags to cmd, together with those for reaching nodes.
func (f *Flags) Add(cmd *cobra.Command) {
	f.Remote.Flags(cmd)
	f.AddSigning(cmd)
}

// AddSigning adds only --signer, --offer, --cosigner and --valid. It is for commands that create their own client.
func (f *Flags) AddSigning(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.Signers, "signer", nil,
		"a key that signs now, as a file or a KMS URI; may be repeated")
	f.AddOffer(cmd)
}

// AddOffer is like AddSigning without --signer. The caller sets f.Signers.
func (f *Flags) AddOffer(cmd *cobra.Command) {
	x := cmd.Flags()
	x.StringVar(&f.Offer, "offer", "", `do not submit, but write the transaction to this file for "quorate sign"`)
	x.StringArrayVar(&f.cosigners, "cosigner", nil,
		"with --offer: a key that signs later, as ORG:N for the Nth admin key, a key id or a public key file; may be repeated (default: the first admin keys)")
	x.DurationVar(&f.valid, "valid", offer.Window, "with --offer: time until the offer expires, at most 720h; it can be submitted only in its last 24 hours")
}

// Check returns a usage error if the flags do not fit together, or if the offer file exists already.
func (f *Flags) Check() error {
	switch {
	case f.Offer == "" && len(f.cosigners) > 0:
		return input.Usage(errors.New("--cosigner requires --offer"))
	case f.Offer == "" && len(f.Signers) == 0:
		return input.Usage(errors.New("--signer is missing; pass the keys, or use --offer FILE to collect the signatures separately"))
	case f.Offer == "":
		return nil
	case f.valid <= 0 || f.valid > maxValidity:
		return input.Usage(fmt.Errorf("--valid is %s; it must be more than 0 and at most 720h", f.valid))
	}
	if _, err := os.Lstat(f.Offer); err == nil {
		return input.Usage(fmt.Errorf("%s exists; remove it or choose another name", f.Offer))
	}
	return nil
}

// Open checks the flags, connects to the nodes and reads the keys.
func (f *Flags) Open(cmd *cobra.Command) (*Session, error) {
	if err := f.Check(); err != nil {
		return nil, err
	}
	c, err := f.Client()
	if err != nil {
		return nil, err
	}
	return f.OpenWith(cmd, c)
}

// Command is like cli.Command for a command that admins sign. It adds the flags of f, and passes a new session to run.
func Command(cmd *cobra.Command, f *Flags, run func(s *Session, args []string) (*cli.Summary, error)) *cobra.Command {
	f.Add(cmd)
	return cli.Command(cli.YesFlag(cmd), func(cmd *cobra.Command, args []string) (*cli.Summary, error) {
		s, err := f.Open(cmd)
		if err != nil {
			return nil, err
		}
		return run(s, args)
	}, cli.ShowSummary)
}

// OpenWith is like Open for a caller that has a client and has called Check.
func (f *Flags) OpenWith(cmd *cobra.Command, c *client.Client) (s *Session, err error) {
	s = &Session{Registry: &offer.Registry{Ctx: cmd.Context(), Client: c}, cmd: cmd, flags: f}
	if s.Keys, err = input.ReadSigners(f.Signers); err != nil {
		return nil, err
	}
	for _, name := range f.cosigners {
		id, err := s.cosigner(name)
		if err != nil {
			return nil, err
		}
		s.Cosigners = append(s.Cosigners, id)
	}
	return s, nil
}

// A Session is one run of a command that admins sign.
//
// Several methods take the parties of an operation, which are the organisations whose admins must sign it. Without
// parties, they assume the organisations that the given admin keys belong to.
type Session struct {
	*offer.Registry
	Keys      []ledger.Signer // the keys that sign now
	Cosigners []ledger.Hash   // the ids of the keys that the user chose to sign later

	cmd          *cobra.Command
	flags        *Flags
	question     string // follows the review; a format for questionArgs
	questionArgs []any
	approved     bool // the admin has confirmed all that the session signs
}

// cosigner returns the key id for a value of --cosigner.
func (s *Session) cosigner(name string) (ledger.Hash, error) {
	org, number, _ := strings.Cut(name, ":")
	n, err := strconv.Atoi(number)
	if err != nil {
		return input.KeyNamed(name)
	}
	o, err := s.WithAnnounced().Organisation(org) // The ledger checks the signers.
	if err != nil {
		return ledger.Hash{}, err
	}
	if n < 1 || n > len(o.AdminKeys) {
		return ledger.Hash{}, input.Usage(fmt.Errorf("--cosigner %s: %s has %s",
			name, org, cli.Count(len(o.AdminKeys), "admin key")))
	}
	return ledger.Sum(o.AdminKeys[n-1]), nil
}

// Recipient returns the id of the organisation that is to receive devices. With serviceKey, it also adds a cosigner:
// that organisation's newest usable service key that has the right to accept transfers.
func (s *Session) Recipient(name string, serviceKey bool) (ledger.OrgID, error) {
	id, err := (&cli.Resolver{Client: s.Client}).Organisation(s.Ctx, name)
	if err != nil {
		return ledger.OrgID{}, err
	}
	if !serviceKey {
		return id, nil
	}
	return id, s.addServiceKey(id, name)
}

func (s *Session) addServiceKey(org ledger.OrgID, name string) error {
	keys, err := s.Client.Registry().LineKeys(s.Ctx)
	if err != nil {
		return err
	}
	owner, err := s.Organisation(org.String())
	if err != nil {
		return err
	}
	now := ledger.MillisOf(time.Now())
	keys = slices.DeleteFunc(keys, func(k client.LineKey) bool {
		return k.Owner != org || k.Line.Rights&ledger.RightAccept == 0 || k.Countersigned(&owner.Org) ||
			!k.Line.InForce(now)
	})
	if len(keys) == 0 {
		return reason.New(reason.RightMissing, "%s has no service key with the right to accept", name)
	}
	newest := slices.MaxFunc(keys, func(a, b client.LineKey) int { return cmp.Compare(a.LogIndex, b.LogIndex) })
	s.Cosigners = append(s.Cosigners, newest.ID)
	return nil
}

// Offering reports whether the session writes an offer file instead of submitting.
func (s *Session) Offering() bool { return s.flags.Offer != "" }

// Signs reports whether a key signs now or was named as a cosigner.
func (s *Session) Signs(id ledger.Hash) bool { return slices.Contains(s.named(), id) }

func (s *Session) named() []ledger.Hash { return append(keyIDs(s.Keys), s.Cosigners...) }

func keyIDs(keys []ledger.Signer) (ids []ledger.Hash) {
	for _, k := range keys {
		ids = append(ids, k.KeyID())
	}
	return ids
}

func errNoSigner() error {
	return input.Usage(errors.New("the command cannot determine who must sign; add --signer KEY, or name an admin with --cosigner ORG:1"))
}

// FirstKey returns the id of the first --signer, or else of the first --cosigner.
func (s *Session) FirstKey() (ledger.Hash, error) {
	if ids := s.named(); len(ids) > 0 {
		return ids[0], nil
	}
	return ledger.Hash{}, errNoSigner()
}

// Owner returns the organisation whose admin key is the first key.
func (s *Session) Owner() (ledger.OrgID, error) {
	id, err := s.FirstKey()
	if err != nil {
		return ledger.OrgID{}, err
	}
	key, err := s.Client.Registry().Key(s.Ctx, id)
	switch {
	case err == nil && key.Role == record.KeyRoleGovernance && len(s.Keys) > 0:
		return ledger.OrgID{}, reason.New(reason.NotAuthorised, "%s", NeedsAdminKey(s.flags.Signers[0]))
	case errors.Is(err, ledger.ErrNotFound), err == nil && key.Role != record.KeyRoleAdmin:
		return ledger.OrgID{}, reason.New(reason.NotAuthorised, "key %x is not an admin key of any organisation", id)
	case err != nil:
		return ledger.OrgID{}, err
	}
	return key.Owner, nil
}

// OrganisationOrOwner returns the organisation with a short name or id. If name is empty, it returns that of Owner.
func (s *Session) OrganisationOrOwner(name string) (*client.Organisation, error) {
	if name == "" {
		owner, err := s.Owner()
		if err != nil {
			return nil, err
		}
		name = owner.String()
	}
	return s.Organisation(name)
}

// Transact submits the operations in one transaction and returns their verified results. With --offer, it calls
// WriteOffer instead.
func (s *Session) Transact(bodies [][]byte, mode ledger.Mode, parties ...ledger.OrgID) ([]ledger.Verdict, error) {
	if s.Offering() {
		return nil, s.WriteOffer(bodies, mode, parties...)
	}
	if err := s.Approve(bodies, mode); err != nil {
		return nil, err
	}
	result, err := s.Client.Operate(s.Ctx, bodies, mode, time.Now(), s.Keys...)
	return result.Verdicts, err
}

// Operate is Transact for a single operation. It returns the operation's log index. If the ledger refuses the
// operation, Operate prints the reason and returns a cli.Exit.
func (s *Session) Operate(op ledger.Op, args any, parties ...ledger.OrgID) (uint64, error) {
	body := ledger.EncodeBody(op, args)
	verdicts, err := s.Transact([][]byte{body}, ledger.EachAlone, parties...)
	if err != nil {
		return 0, err
	}
	switch code := verdicts[0].Code; {
	case code.OK():
		return verdicts[0].LogIndex, nil
	case code == reason.NamespaceOverlap && !cli.WantsJSON(s.cmd):
		return 0, cli.RefusedOperation(s.cmd, s.Client, body, code)
	default:
		return 0, s.Refuse(code, s.Explain(code, parties...))
	}
}

// Refuse prints a refusal with its explanation, and returns the exit code for it.
func (s *Session) Refuse(code reason.Code, explanation string) error {
	return cli.Refuse(s.cmd, code, explanation)
}

// Explain returns the sentence for a refusal. It is the result of Shortfall if there is one, and otherwise the reason
// code's own sentence.
func (s *Session) Explain(code reason.Code, parties ...ledger.OrgID) string {
	return cmp.Or(s.Shortfall(code, parties...), reason.Of(code).Sentence)
}

// Shortfall explains a refusal that was caused by too few admin signatures: "acme-cells requires 2 admin signatures; 1
// was given.", followed by offer.Hint. It also explains one that was caused by governance keys in place
// of admin keys. For any other refusal it returns "".
//
// The signatures are counted only after the ledger has refused, so that a node cannot block an operation by reporting
// the wrong admin keys.
func (s *Session) Shortfall(code reason.Code, parties ...ledger.OrgID) string {
	if !slices.Contains([]reason.Code{
		reason.NotAuthorised, reason.NotTheHolder, reason.RecipientNotSigned, reason.OwnerNotSigned,
	}, code) {
		return ""
	}
	d, err := offer.LookUpKeys(client.WithAnnounced(s.Ctx), s.Client, nil)
	if err != nil {
		return "" // The refusal is still reported, with its general sentence.
	}
	if text := d.Shortfall(keyIDs(s.Keys), parties); text != "" {
		return text + " " + offer.Hint
	}
	if set, _, err := s.Client.Members().Latest(s.Ctx); err == nil && uint64(len(s.Keys)) >= set.Quorum {
		return s.WrongKey() // Fewer governance keys may have been meant for a revocation by the members.
	}
	return ""
}

// Terms returns the terms of a new offer, which include the keys that must sign it.
func (s *Session) Terms(mode ledger.Mode, parties ...ledger.OrgID) (t offer.Terms, err error) {
	d, err := offer.LookUpKeys(client.WithAnnounced(s.Ctx), s.Client, s.named())
	if err != nil {
		return t, err
	}
	t = offer.Terms{
		Mode:    mode,
		Expires: time.Now().Add(s.flags.valid),
		Signers: d.ChooseSigners(keyIDs(s.Keys), s.Cosigners, parties),
	}
	if len(t.Signers) == 0 {
		return t, errNoSigner()
	}
	t.Channel, err = s.Client.Channel(s.Ctx)
	return t, err
}

// WriteOffer writes the operations to the --offer file with the signatures of the session's keys, and prints who else
// must sign. It returns Offered if it succeeds.
func (s *Session) WriteOffer(bodies [][]byte, mode ledger.Mode, parties ...ledger.OrgID) error {
	terms, err := s.Terms(mode, parties...)
	if err != nil {
		return err
	}
	return s.write(terms, offer.Split(bodies, mode, len(terms.Signers)))
}

// WriteTransactions is like WriteOffer for operations that are already divided into transactions.
func (s *Session) WriteTransactions(transactions [][][]byte, mode ledger.Mode, parties ...ledger.OrgID) error {
	terms, err := s.Terms(mode, parties...)
	if err != nil {
		return err
	}
	return s.write(terms, transactions)
}

func (s *Session) write(terms offer.Terms, transactions [][][]byte) error {
	if err := s.SaveOffer(terms, transactions); err != nil {
		return err
	}
	if err := s.PrintOffer(terms); err != nil {
		return err
	}
	return Offered
}

// SaveOffer writes the --offer file with the signatures of the session's keys, and prints no result.
func (s *Session) SaveOffer(terms offer.Terms, transactions [][][]byte) error {
	if slices.ContainsFunc(transactions, offer.CanRevive) {
		_, head, err := s.Client.Checkpoint(s.Ctx)
		if err != nil {
			return err
		}
		terms.Before = head.Size
	}
	f, err := offer.New(terms, transactions...)
	if err != nil {
		return input.Usage(err)
	}
	if s.WillAsk() {
		err = s.approve(f)
	} else {
		err = s.confirmRevivals(f)
	}
	if err != nil {
		return err
	}
	if err := f.Sign(s.Keys...); err != nil {
		return err
	}
	return input.WriteNamed(s.flags.Offer, f.Format())
}

// PrintOffer reports that the --offer file was written with the given terms, and says what to do next.
func (s *Session) PrintOffer(t offer.Terms) error {
	d, err := offer.LookUpKeys(client.WithAnnounced(s.Ctx), s.Client, t.Signers)
	if err != nil {
		return err
	}
	signed := keyIDs(s.Keys)
	missing := slices.DeleteFunc(slices.Clone(t.Signers), func(id ledger.Hash) bool {
		return slices.Contains(signed, id)
	})
	r := newReport(s.flags.Offer, t, missing, d)
	cli.ShareReview(s.cmd, r)
	if cli.WantsJSON(s.cmd) {
		return cli.PrintJSON(s.cmd.OutOrStdout(), r)
	}
	r.printProgress(s.cmd.OutOrStdout())
	return nil
}

// BulkRevoke revokes certificates in bulk, and reports how many the log says were revoked. If it asks, it first
// shows what it would revoke.
func (s *Session) BulkRevoke(c ledger.BulkRevocation, parties ...ledger.OrgID) (*cli.Summary, error) {
	if s.WillAsk() {
		cli.PrintLines(s.cmd.ErrOrStderr(), s.WithAnnounced().Losses(&c))
	}
	s.Ask("This disables the %s %s. The revocations cannot be undone.",
		c.Scope, cmp.Or(s.orgName(c), hex.EncodeToString(c.Target)))
	index, err := s.Operate(ledger.OpBulkRevocation, c, parties...)
	if err != nil {
		return nil, err
	}
	e, err := s.Client.Event(s.Ctx, index)
	if err != nil {
		return nil, err
	}
	if len(e.BulkRevocations) != 1 {
		return nil, reason.New(reason.BadCause, "log entry %d is not a bulk revocation", index)
	}
	x := e.BulkRevocations[0]
	summary := cli.Summarise(map[string]any{"log_index": index, "bulk_revocation": x},
		"revoked  %s of %s %s from log index %d on (recorded at log index %d)",
		cli.Count(int(x.Entries), "certificate"), x.Scope, cmp.Or(s.orgName(c), x.Target), x.From, index)
	if c.Scope == ledger.ScopeLineKey {
		summary.Add("This does not reach roles, call rights, activations or CA-issued certificates that a line key has submitted.")
		summary.Add("After a theft, go on with docs/guides/stolen-keys.md.")
	}
	return summary, nil
}

// orgName returns the name of the organisation that c revokes, or "" if it revokes something else.
func (s *Session) orgName(c ledger.BulkRevocation) string {
	if c.Scope != ledger.ScopeOrganisation {
		return ""
	}
	names := s.WithAnnounced()
	_, _ = names.Organisations() // After a failure, the id stands for the name.
	return names.Name(ledger.OrgID(c.Target))
}
