package start

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/node"
	"github.com/quorate-pki/quorate/programs/cli/progress"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/joining"
	"github.com/quorate-pki/quorate/programs/installation/moving"
)

// onlyFlags returns a usage error if a flag is set that is not allowed. In format, %s stands for that flag's name.
func (j *joinFlags) onlyFlags(allowed, format string) (err error) {
	j.Cmd.Flags().Visit(func(f *pflag.Flag) {
		if !slices.Contains(strings.Fields(allowed+" node yes json"), f.Name) {
			err = input.Usage(fmt.Errorf(format, f.Name))
		}
	})
	return err
}

// asMover opens the keys in --signer, and calls work as the owner of a folder that has started alone.
func (j *joinFlags) asMover(work func([]joining.Key) (*cli.Summary, error)) (s *cli.Summary, _ error) {
	var keys []joining.Key
	for _, name := range j.signing.Signers {
		signer, spki, err := input.ReadSigner(name)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(keys, func(k joining.Key) bool { return k.KeyID() == signer.KeyID() }) {
			keys = append(keys, joining.Key{Signer: signer, SPKI: spki})
		}
	}
	node.PrepareProcess()
	err := cli.AsOwner(j.dir, func() (err error) {
		s, err = work(keys)
		return err
	})
	return s, err
}

// applyToMove writes the application of an organisation that has started alone.
func (j *joinFlags) applyToMove(keys []joining.Key) (*cli.Summary, error) {
	const allowed = "confirmed host port remove delay pkcs11 signer quota-day quota-total org vendor operator namespace"
	if err := j.onlyFlags(allowed, "the organisation in this folder moves as it is, so leave out --%s"); err != nil {
		return nil, err
	}
	required, err := j.askLedger()
	if err := cmp.Or(err, cli.Needs(required)); err != nil {
		return nil, err
	}
	cfg := joining.ApplyConfig{Keys: keys, Show: j.showInventory, Log: j.Cmd.ErrOrStderr()}
	if cfg.Config, err = j.config(); err == nil {
		cfg.Seat, err = j.seatOrNil(j.seat.Host != "")
	}
	if err != nil {
		return nil, input.Usage(err)
	}
	created, err := joining.Apply(j.Cmd.Context(), cfg)
	if err != nil {
		return nil, err
	}
	a := created.Application
	r := j.newJoined(a, joining.Unproposed)
	s := cli.Summarise(r, "%s applies to move. Its own ledger keeps running during the vote.", a.Name)
	if a.Organisation == nil && a.Seat == nil {
		r.Stage, r.Application, r.Fingerprint = joining.Registered, "", ""
		return s.Add("It needs no vote, because it is registered already. Run: quorate join %s", quote(j.dir)), nil
	}
	addResilience(s, created)
	addSendSteps(s, r)
	s.Add("To see how far the application has come, run: quorate join %s", quote(j.dir))
	return s.Add("To give up, delete %s.", quote(j.path(installation.MovingDir))), nil
}

func (j *joinFlags) showInventory(inventory *moving.Inventory) {
	w := cli.Notes(j.Cmd)
	for i, lines := range [][]string{inventory.Moves, inventory.Changes, inventory.Stays} {
		if len(lines) > 0 {
			fmt.Fprintln(w, []string{"This moves:", "This changes:", "This stays behind:"}[i])
		}
		for _, line := range lines {
			cli.PrintLine(w, "  %s", line)
		}
	}
	fmt.Fprint(w, "\nEvery member, and everybody who can read their log, can then read all that moves, for ever.\n\n")
}

// move continues the move of an organisation that has started alone.
func (j *joinFlags) move(keys []joining.Key) (*cli.Summary, error) {
	resume, err := j.resumeConfig("pkcs11")
	if err != nil {
		return nil, err
	}
	var bar *progress.Bar
	var redirected string
	stopBar := func() {
		if bar != nil {
			bar.Stop()
		}
	}
	defer stopBar()
	status, err := joining.Move(j.Cmd.Context(), joining.MoveConfig{
		ResumeConfig: resume, Keys: keys, NewKey: cli.NewKey(j.token), Log: j.Cmd.ErrOrStderr(),
		Passphrase: sync.OnceValues(func() ([]byte, error) {
			return cli.OfferPassphrase(j.Cmd, j.path(installation.OfflineDir))
		}),
		Confirm: func(inventory *moving.Inventory) error {
			j.showInventory(inventory)
			return cli.DemandConfirmation(j.Cmd, "This stops the writes to your own ledger for good, and moves it.")
		},
		Redirect: func(origin string, nodes []string, policy string) { redirected = j.redirect(origin, nodes, policy) },
		ConfirmLeft: func(n int) error {
			if stopBar(); n == 0 {
				return nil
			}
			return cli.Confirm(j.Cmd, "%s lists %s that would stay behind. This switches without them. Otherwise, remove the causes and run the command again.",
				j.path(joining.LeftFile), cli.Count(n, "item"))
		},
		Progress: func(done, total int) {
			if bar == nil {
				bar = progress.New(cli.Notes(j.Cmd), total)
			}
			bar.Add(done - bar.Done())
		},
	})
	if err != nil {
		return nil, err
	}
	return j.describeMove(status, redirected), nil
}

// redirect points the saved contexts of the old ledger at the new one, and returns the name of one of them, or "".
func (j *joinFlags) redirect(origin string, nodes []string, policy string) string {
	name, err := cli.RedirectContexts(j.Cmd.Context(), origin, nodes, policy)
	w := cli.Notes(j.Cmd)
	if fmt.Fprintln(w, "Writes have stopped. This command serves statuses until it ends."); err != nil {
		cli.PrintLine(w, "Your contexts are unchanged: %v", err)
	}
	cli.PrintLine(w, "Send revocations to the new ledger, with --node %s --policy %s.", nodes[0], quote(policy))
	if name != "" {
		cli.PrintLine(w, "The context %s now does that.", name)
	}
	return name
}

// describeMove says how far a move has come, and what the owner does next.
func (j *joinFlags) describeMove(status *joining.MoveStatus, context string) *cli.Summary {
	switch {
	case status.DaemonRuns:
		s := cli.Summarise(&joined{Stage: joining.Approved}, "The members have approved the move.")
		if status.Status != nil { // The move has not begun.
			s.Add("First submit the batches that wait, and take a backup.")
		}
		return s.Add("Stop the daemon, and run:").Add("").Add("  quorate join %s", quote(j.dir))
	case !status.Done:
		return j.describeStatus(status.Status)
	}
	r := &joined{Stage: joining.Switched, Context: context, Config: j.path(installation.ConfigName)}
	s := cli.Summarise(r, "%s has moved. Writes stopped for %s.", j.dir, status.Stopped.Round(100*time.Millisecond))
	if info, err := os.Stat(j.path(joining.LeftFile)); err == nil && info.Size() > 0 {
		s.Add("%s lists what has stayed behind.", j.path(joining.LeftFile))
	}
	s.Add("Old receipts verify with %s.", j.path(joining.ArchivePolicy))
	if len(status.LineKeys) > 0 {
		s.Add("The lots' new receipts are in %s.", j.path(installation.ReceiptsDir))
		s.Add("The old line keys are void. Give your factories these: %s", strings.Join(status.LineKeys, " "))
	}
	policy := j.path(installation.PolicyFile)
	if s.Add("Give %s to everybody who uses your trust policy.", policy); context == "" {
		s.Add("If a context still has the old ledger, give it that policy and --node %s with quorate context add.",
			status.Nodes[0])
	}
	if _, err := os.Stat(r.Config); err != nil {
		r.Config = ""
		return s.Add("There is no daemon to run any more.")
	}
	s.Add("Start the daemon now, and take a new backup:")
	return s.Add("").Add("  quorate serve --config %s", quote(r.Config))
}
