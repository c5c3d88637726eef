package cert

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// changing is one run of "quorate cert revoke", "suspend" or "resume".
type changing struct {
	flags         signing.Flags
	reason, scope string // the values of --reason and --scope

	out    io.Writer
	json   bool
	c      *client.Client
	change ledger.StatusChange // the change for each certificate, without its target
	keys   []ledger.Signer
	s      *signing.Session

	devices     map[string][]client.Item  // the certificates of each argument that names a device
	foreign     []*client.VerifiedHistory // the arguments that name foreign devices, which have no certificates
	deviceScope ledger.Scope              // replaces change.Scope for those arguments

	states     *client.KeyReader
	cas        []client.Authority // read for the first unpublished certificate
	unfinished map[string]error   // by name, why a named device is not stopped after its revocation
	shortfall  string             // caches the message about missing admin signatures
}

// changeOf returns the status change for a certificate that was published as p.
func (x *changing) changeOf(it client.Item, p *verify.Published) (client.StatusChange, error) {
	out := client.StatusChange{StatusChange: x.changeFor(it.Name), Of: p.LogIndex}
	cert, err := profile.Read(it.DER)
	if err != nil {
		return out, fmt.Errorf("%s: %w", it.Name, err)
	}
	out.Target = p.Effects.TargetOf(cert.SPKI)
	if out.Scope == ledger.ScopeCertificate {
		out.LogIndex = &p.LogIndex
	}
	if x.s.Signs(ledger.Sum(cert.SPKI)) {
		out.SPKI = cert.SPKI
	}
	return out, nil
}

// one changes a single certificate, or the activation of its device, and prints the verified status.
func (x *changing) one(ctx context.Context, name string) error {
	der, err := x.onlyCertificate(name)
	if err != nil {
		return err
	}
	it := client.Item{Name: name, DER: der}
	published := new(verify.Published)
	var parties []ledger.OrgID
	if x.change.Scope != ledger.ScopeCustody {
		f, err := findPublished(ctx, x.c, name, der)
		if owner, ok := x.advanceOwner(isUnknown(err)); ok {
			t := cli.NewTally(x.out, x.json)
			if err := x.inAdvance(ctx, t, owner, it); err != nil {
				return err
			}
			return t.End()
		}
		if err != nil {
			return err
		}
		published = f.Published
		if owner := f.Effects.Owner; owner != nil {
			parties = append(parties, *owner)
		}
	}
	change, err := x.changeOf(it, published)
	if err != nil {
		return err
	}
	if x.change.Scope == ledger.ScopeCustody {
		if err := x.targetActivation(ctx, &change, der); err != nil {
			return err
		}
	}
	done, err := x.submit(ctx, change)
	if err != nil {
		return err
	}
	if done[0].Err != nil {
		return done[0].Err
	}
	if x.json {
		t := cli.NewTally(x.out, true)
		if err := x.report(t, cli.ResultOf(it, x.c.Trust()), "", done[0]); err != nil {
			return err
		}
		return t.End()
	}
	already := x.already(done[0])
	if done[0].Code != reason.Accepted && !already {
		cli.PrintLine(x.out, "refused  %s  %s (%d): %s",
			name, done[0].Code, done[0].Code, x.s.Explain(done[0].Code, parties...))
		return cli.Exit(cli.ExitNo)
	}
	status := cli.ShowStatus(nil, done[0].Status.VerifiedStatus)
	if already {
		fmt.Fprintf(x.out, "already %s\n", status.Status)
	}
	status.Print(x.out)
	if published.Profile == ledger.OperatorProfile {
		return nil
	}
	notes := x.checkStopped(ctx, []changedIdentity{{name, change.Target, done[0], change.SPKI != nil}})
	if note := notes[change.Target]; note != "" {
		cli.PrintLine(x.out, "device     %s", note)
	}
	return x.unfinished[name]
}

// A changedIdentity is the result of the change of a device's identity certificate.
type changedIdentity struct {
	name   string
	key    ledger.Hash // the id of its key's record
	done   client.Changed
	bySelf bool // the certificate's own key has signed
}

// checkStopped reads the state of the devices whose certificates the command has revoked. It returns a phrase that
// follows "the device" for the key of each that can still be used, and updates x.unfinished.
func (x *changing) checkStopped(ctx context.Context, changed []changedIdentity) map[ledger.Hash]string {
	if x.change.Action != ledger.Revoke || x.change.Scope == ledger.ScopeCustody {
		return nil
	}
	changed = slices.DeleteFunc(changed, func(c changedIdentity) bool {
		return c.done.Status == nil || c.done.Status.Status != ledger.Revoked
	})
	var queries []client.KeyQuery
	var at uint64
	for _, c := range changed {
		queries = append(queries, client.KeyQuery{Key: c.key, Revoked: true})
		at = max(at, c.done.Status.Size-1)
	}
	states, err := x.states.Read(ctx, queries, at)
	notes := map[ledger.Hash]string{}
	var earlier []changedIdentity // the devices that were stopped before the command
	for i, c := range changed {
		switch {
		case err != nil:
			notes[c.key] = fmt.Sprintf("may have another key or certificate; its state is unavailable: %v", err)
		case !states[i].Stopped():
			notes[c.key] = "is not stopped: it " + describe.NotStopped(&states[i])
		default:
			if states[i].Independent {
				notes[c.key] = describe.Independent
			}
			delete(x.unfinished, c.name) // Its certificates may have been in two transactions.
			if c.done.Code == reason.AlreadyRevoked && !c.bySelf && needsKeeping(&states[i]) {
				earlier = append(earlier, c)
			}
			continue
		}
		if x.devices[c.name] != nil {
			x.unfinished[c.name] = fmt.Errorf("%s %s; run the command again", c.name, notes[c.key])
		}
	}
	x.keepStopped(ctx, earlier)
	return notes
}

// needsKeeping reports whether an earlier approval could bring back the device of a key that is stopped already.
func needsKeeping(s *client.KeyState) bool { return !s.Rekeyed && s.KeepStopped() != nil }

// keepStopped withdraws the earlier approvals to bring stopped devices back, and updates x.unfinished. The signers have
// already agreed to revoke those devices.
func (x *changing) keepStopped(ctx context.Context, devices []changedIdentity) {
	if len(devices) == 0 {
		return
	}
	var bodies [][]byte
	for _, d := range devices {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpKeepStopped, ledger.KeepStopped{Target: d.key}))
	}
	const problem = "an earlier approval can still bring %s back: %w"
	result, err := x.c.Operate(ctx, bodies, ledger.EachAlone, time.Now(), x.keys...)
	for i, d := range devices {
		if err != nil {
			x.unfinished[d.name] = fmt.Errorf(problem, d.name, err)
			continue
		}
		if code := result.Verdicts[i].Code; code != reason.Accepted {
			x.unfinished[d.name] = fmt.Errorf(problem, d.name, reason.New(code, ""))
		}
	}
}

// onlyCertificate returns the certificate of an argument that has exactly one.
func (x *changing) onlyCertificate(name string) ([]byte, error) {
	if items := x.devices[name]; items != nil {
		return items[0].DER, nil
	}
	return input.ReadCertificate(name)
}

// targetActivation points a change at the device's newest activation. It uses the device's current key, whichever of
// its certificates was given.
func (x *changing) targetActivation(ctx context.Context, change *client.StatusChange, der []byte) error {
	history, err := cli.HistoryOfCertificate(ctx, x.c, der)
	if err != nil {
		return err
	}
	if change.Target, err = ledger.ParseHash(history.Keys[len(history.Keys)-1]); err != nil {
		return err
	}
	if len(history.Activations) == 0 {
		return reason.New(reason.NotActivated, "")
	}
	change.Of = history.Activations[len(history.Activations)-1].LogIndex
	return nil
}

// submit signs and submits changes in one transaction.
func (x *changing) submit(ctx context.Context, changes ...client.StatusChange) ([]client.Changed, error) {
	var bodies [][]byte
	for _, c := range changes {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpStatus, c.StatusChange))
	}
	if err := x.s.Approve(bodies, ledger.EachAlone); err != nil {
		return nil, err
	}
	return x.c.Change(ctx, changes, time.Now(), x.keys...)
}

// list changes certificates in batches as it reads them, so that a list of any length takes bounded memory.
func (x *changing) list(ctx context.Context, names []string, in io.Reader, skipped io.Writer) error {
	if x.change.Scope == ledger.ScopeCustody {
		return input.Usage(errors.New("--scope custody takes only one certificate"))
	}
	items, err := x.certificates(names, in, skipped)
	if err != nil {
		return err
	}
	t := cli.NewTally(x.out, x.json)
	if err := cli.Batched(items, func(items []client.Item) error { return x.batch(ctx, t, items) }); err != nil {
		return err
	}
	exit := t.End()
	if len(x.unfinished) == 0 {
		return exit
	}
	var unfinished []error
	for _, name := range slices.Sorted(maps.Keys(x.unfinished)) {
		unfinished = append(unfinished, x.unfinished[name])
	}
	return errors.Join(unfinished...)
}

func (x *changing) batch(ctx context.Context, t *cli.Tally, items []client.Item) error {
	ders, at := cli.Distinct(items)
	places, err := x.c.LookupAgain(ctx, ders, checkFresh)
	if err != nil {
		return err
	}
	var changes []client.StatusChange
	done := map[uint64]client.Changed{}
	keys := map[uint64]ledger.Hash{} // without operator certificates
	for i, p := range places {
		if p.Found == nil {
			continue
		}
		change, err := x.changeOf(client.Item{Name: items[slices.Index(at, i)].Name, DER: ders[i]}, p.Found.Published)
		if err != nil {
			return err
		}
		changes = append(changes, change)
		if p.Found.Profile != ledger.OperatorProfile {
			keys[p.Found.LogIndex] = change.Target
		}
	}
	if len(changes) > 1 && slices.ContainsFunc(changes, func(c client.StatusChange) bool { return c.SPKI != nil }) {
		return input.Usage(errors.New("a --signer is the key of one of the certificates, and can sign only for that one; change it in a separate command"))
	}
	if len(changes) > 0 {
		all, err := x.submit(ctx, changes...)
		if err != nil {
			return err
		}
		for i, change := range changes {
			done[change.Of] = all[i]
		}
	}
	var identities []changedIdentity
	for i, it := range items {
		if f := places[at[i]].Found; f != nil && f.Profile != ledger.OperatorProfile {
			bySelf := changes[0].SPKI != nil // Such a change is the only one.
			identities = append(identities, changedIdentity{it.Name, keys[f.LogIndex], done[f.LogIndex], bySelf})
		}
	}
	notes := x.checkStopped(ctx, identities)
	var unpublished []client.Item
	owner, inAdvance := x.advanceOwner(len(changes) < len(places))
	for i, it := range items {
		p := places[at[i]]
		j := cli.ResultOf(it, x.c.Trust())
		if inAdvance && p.Unknown() {
			unpublished = append(unpublished, it)
		} else if p.Found == nil {
			err = t.Missing(j, p)
		} else {
			j.Published = cli.ShowPublished(p.Found.Published)
			err = x.report(t, j, notes[keys[p.Found.LogIndex]], done[p.Found.LogIndex])
		}
		if err != nil {
			return err
		}
	}
	return x.inAdvance(ctx, t, owner, unpublished...)
}

// already reports whether a change was refused only because the certificate has the requested status. That counts as
// success, so that an interrupted command can be run again.
func (x *changing) already(done client.Changed) bool {
	return done.Status != nil && done.Status.Status == x.change.Action.Status() &&
		slices.Contains([]reason.Code{reason.AlreadyRevoked, reason.AlreadySuspended, reason.NotSuspended}, done.Code)
}

// report prints the result for one certificate of a list. note is what checkStopped says about its device.
func (x *changing) report(t *cli.Tally, j *cli.CertificateResult, note string, done client.Changed) error {
	if done.Err != nil {
		return t.Verdict(j, done.Err)
	}
	j.SetResult(done.Code, "")
	if done.Status != nil {
		j.Status = cli.ShowStatus(nil, done.Status.VerifiedStatus)
	}
	if note != "" {
		j.Detail = "its device " + note
	}
	switch {
	case done.Code == reason.Accepted:
		return t.Report(j, j.Status.Status, cli.ExitYes)
	case x.already(done):
		return t.Report(j, "already "+j.Status.Status, cli.ExitYes)
	default:
		if x.shortfall == "" {
			x.shortfall = x.s.Shortfall(done.Code)
		}
		if done.Code == reason.NotAuthorised {
			j.Detail = x.shortfall
		}
		return t.Report(j, done.Code.String(), cli.ExitNo)
	}
}
