package start

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/node"
	"github.com/quorate-pki/quorate/programs/cli/progress"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/installation/joining"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
)

// applicationFlags are the flags of "quorate unite" that describe an application.
const applicationFlags = "confirmed host port remove delay quota-day quota-total"

// uniteFlags holds the flags of "quorate unite", which are some of those of "quorate join".
type uniteFlags struct {
	joinFlags
	bar     *progress.Bar // nil until the first device has arrived
	context string        // a saved context that this run has pointed at the new ledger
}

// NewUnite returns the command "unite".
func NewUnite() *cobra.Command {
	var u uniteFlags
	u.uniting = true
	u.channel = "main"
	u.Cmd = &cobra.Command{
		Use:   "unite DIR [--node URL --confirmed MEMBER=FINGERPRINT... [--host NAME]]",
		Short: "Take an organisation that has started alone to another ledger",
		Long: `Take the organisation in DIR, a folder from "quorate init", to another ledger with its CA, its devices and
its people. Everything that it has revoked stays revoked. Its own ledger then ends.

The first run writes an application with the organisation's name, roles, namespaces and admins. With --host, it also
applies to become a member. After the vote, stop the daemon and run the command again with DIR alone.

The command prints each stage when it begins: apply, vote, stop, prepare, copy, archive, switch, install and done. You
can give up until copy begins. After a crash or an error, run the command again. See docs/guides/uniting.md.`,
		Example: `  quorate unite acme --node http://ca.corp.example:8440 --confirmed corp=8d3c...e2
  quorate unite acme`,
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{cli.IgnoresContext: "true"},
	}
	f := u.Cmd.Flags()
	f.StringSliceVar(&u.Nodes, "node", nil, "URL of a node of the other ledger, which is not trusted; may be repeated")
	f.StringArrayVar(&u.confirmed, "confirmed", nil,
		"MEMBER=FINGERPRINT, as you got it from that member; give it for two members, or for the only one")
	f.Uint64Var(&u.quotaDay, "quota-day", 0, "certificates per UTC day; default: 100,000 more than uniting needs")
	f.Uint64Var(&u.quotaTotal, "quota-total", 0, "certificates in total; default: 10,000,000 more than uniting needs")
	f.StringVar(&u.seat.Host, "host", "", "DNS name or IP address at which the members reach this machine")
	f.IntVar(&u.seat.Port, "port", 0, "first of ten ports for a member's node; default: that of the present node")
	f.StringVar(&u.seat.Replaces, "remove", "", "member to remove in the same step, whose place you take")
	f.DurationVar(&u.delay, "delay", 0, "for a ledger's second member: the minimum activation delay of later proposals; default: the founder's, or else 48h")
	f.StringArrayVar(&u.signing.Signers, "signer", nil, "admin key, governance key, or key of a CA that is not the service's; may be repeated; default: in DIR/offline")
	cli.TokenFlag(u.Cmd, &u.token)
	return cli.Command(cli.YesFlag(u.Cmd), u.run, cli.ShowSummary)
}

func (u *uniteFlags) run(cmd *cobra.Command, args []string) (*cli.Summary, error) {
	if err := cli.RefuseRoot(cmd, args[0]); err != nil {
		return nil, err
	}
	u.dir = args[0]
	keys, err := u.openKeys()
	if err != nil {
		return nil, err
	}
	resume, err := u.resumeConfig()
	if err != nil {
		return nil, err
	}
	node.PrepareProcess()
	defer u.stopBar()
	result, err := joining.Unite(cmd.Context(), joining.UniteConfig{
		ResumeConfig: resume,
		Application:  u.application,
		Request:      u.request(),
		Keys:         keys,
		Token:        u.token,
		Passphrase:   sync.OnceValues(u.passphrase),
		Begin:        u.begin,
		Show:         u.showInventory,
		Confirm:      u.confirm,
		Redirect:     u.redirect,
		ConfirmLeft:  u.confirmLeft,
		Progress:     u.progress,
		Log:          cmd.ErrOrStderr(),
	})
	if err != nil {
		return nil, err
	}
	switch result.Stage {
	case installation.StageApply:
		return u.describeApplication(result.Created), nil
	case installation.StageVote:
		return u.describeStatus(result.Vote).Add("To continue, run: quorate unite %s", quote(u.dir)), nil
	case installation.StageStop:
		return u.describeStop(result), nil
	}
	return u.describeDone(result)
}

// openKeys opens the keys in --signer.
func (u *uniteFlags) openKeys() ([]joining.Key, error) {
	var keys []joining.Key
	for _, name := range u.signing.Signers {
		signer, spki, err := input.ReadSigner(name)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(keys, func(k joining.Key) bool { return k.KeyID() == signer.KeyID() }) {
			keys = append(keys, joining.Key{Signer: signer, SPKI: spki})
		}
	}
	return keys, nil
}

// application converts the flags of an application, and asks for those that are missing.
func (u *uniteFlags) application() (cfg joining.Config, _ error) {
	required, err := u.askLedger()
	if err != nil {
		return cfg, err
	}
	if err := cli.Needs(required); err != nil {
		return cfg, err
	}
	if cfg, err = u.config(); err != nil {
		return cfg, input.Usage(err)
	}
	if cfg.Seat, err = u.seatOrNil(u.seat.Host != ""); err != nil {
		return cfg, input.Usage(err)
	}
	return cfg, nil
}

// request returns the flags of an application that the owner has given, a line each.
func (u *uniteFlags) request() string {
	var lines strings.Builder
	for name := range strings.FieldsSeq(applicationFlags) {
		if f := u.Cmd.Flag(name); f.Changed {
			fmt.Fprintln(&lines, name, f.Value)
		}
	}
	return lines.String()
}

func (u *uniteFlags) passphrase() ([]byte, error) {
	return cli.OfferPassphrase(u.Cmd, u.path(installation.OfflineDir), u.signing.Signers...)
}

func (u *uniteFlags) begin(stage installation.UnitingStage) {
	texts := map[installation.UnitingStage]string{
		installation.StageApply:   "writing the application",
		installation.StageVote:    "asking what the members have decided",
		installation.StageStop:    "the daemon is still running",
		installation.StagePrepare: "checking the keys, the disks and both ledgers",
		installation.StageCopy:    "submitting everything to the new ledger",
		installation.StageArchive: "saving the old log",
		installation.StageSwitch:  "deleting the old node, and converting a service's database",
		installation.StageInstall: "putting the new files in place",
		installation.StageDone:    "the folder belongs to the new ledger",
	}
	cli.PrintLine(u.Cmd.ErrOrStderr(), "Stage %s: %s.", stage, texts[stage])
}

func (u *uniteFlags) showInventory(inventory *uniting.Inventory) {
	w := cli.Notes(u.Cmd)
	for i, lines := range [][]string{inventory.Copies, inventory.Changes, inventory.Stays} {
		if len(lines) > 0 {
			fmt.Fprintln(w, []string{"This is copied:", "This changes:", "This stays behind:"}[i])
		}
		for _, line := range lines {
			cli.PrintLine(w, "  %s", line)
		}
	}
	fmt.Fprint(w, "\nEvery member, and everybody who can read their log, can then read all that is copied, for ever.\n\n")
}

func (u *uniteFlags) confirm() error {
	return cli.DemandConfirmation(u.Cmd, "This stops the writes to your own ledger for good, and unites it with the other.")
}

// redirect points the saved contexts of the old ledger at the new one.
func (u *uniteFlags) redirect(origin string, nodes []string, policy string) {
	name, err := cli.RedirectContexts(u.Cmd.Context(), origin, nodes, policy)
	w := cli.Notes(u.Cmd)
	fmt.Fprintln(w, "Writes have stopped. This command serves statuses until it ends.")
	cli.PrintLine(w, "Send revocations to the new ledger, with --node %s --policy %s.", nodes[0], quote(policy))
	if err != nil {
		cli.PrintLine(w, "Your contexts are unchanged: %v", err)
	} else if name != "" {
		cli.PrintLine(w, "The context %s now does that.", name)
		u.context = name
	}
}

func (u *uniteFlags) progress(done, total int) {
	if u.bar == nil {
		u.bar = progress.New(cli.Notes(u.Cmd), total)
	}
	u.bar.Add(done - u.bar.Done())
}

func (u *uniteFlags) stopBar() {
	if u.bar != nil {
		u.bar.Stop()
	}
}

func (u *uniteFlags) confirmLeft(n int) error {
	u.stopBar()
	if n == 0 {
		return nil
	}
	return cli.Confirm(u.Cmd, "%s lists %s that would stay behind. This switches without them. Otherwise, remove the causes and run the command again.",
		u.path(joining.LeftFile), cli.Count(n, "item"))
}

func (u *uniteFlags) describeApplication(created *joining.Created) *cli.Summary {
	a := created.Application
	r := u.newJoined(a, joining.Unproposed)
	s := cli.Summarise(r, "%s applies to unite. Its own ledger keeps running during the vote.", a.Name)
	if a.Organisation == nil && a.Seat == nil {
		r.Stage = joining.Registered
		r.Application = ""
		r.Fingerprint = ""
		return s.Add("It needs no vote, because it is registered already. Run: quorate unite %s", quote(u.dir))
	}
	addResilience(s, created)
	addSendSteps(s, r)
	s.Add("To see how far the application has come, run: quorate unite %s", quote(u.dir))
	return s.Add("Until the stage copy begins, you can give up by deleting %s.", quote(u.path(installation.UnitingDir)))
}

func (u *uniteFlags) describeStop(result *joining.UniteResult) *cli.Summary {
	s := cli.Summarise(&joined{Uniting: result.Stage}, "The members have approved the application.")
	if result.Record == nil {
		s.Add("First submit the batches that wait, and take a backup.")
	}
	return s.Add("Stop the daemon, and run:").Add("").Add("  quorate unite %s", quote(u.dir))
}

func (u *uniteFlags) describeDone(result *joining.UniteResult) (*cli.Summary, error) {
	hasDaemon, err := disk.Exists(u.path(installation.ConfigName))
	if err != nil {
		return nil, err
	}
	left, err := os.Stat(u.path(joining.LeftFile))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	r := &joined{Uniting: result.Stage, Context: u.context}
	s := cli.Summarise(r, "%s has united.", u.dir)
	if result.Record != nil {
		s.Add("Writes stopped for %s.", time.Since(result.Record.Begun).Round(100*time.Millisecond))
	}
	if left != nil && left.Size() > 0 {
		s.Add("%s lists what has stayed behind.", u.path(joining.LeftFile))
	}
	s.Add("Old receipts verify with %s. No backup includes that directory, so copy it yourself.",
		u.path(joining.ArchivePolicy))
	if len(result.LineKeys) > 0 {
		s.Add("The lots' new receipts are in %s.", u.path(installation.ReceiptsDir))
		s.Add("The old line keys are void. Give your factories these: %s", strings.Join(result.LineKeys, " "))
	}
	s.Add("Give %s to everybody who uses your trust policy. A gateway sees no new revocation until it restarts with that file and the new nodes.",
		u.path(installation.PolicyFile))
	if u.context == "" {
		s.Add("If a context still has the old ledger, give it that policy and the new nodes with quorate context add.")
	}
	s.Add("Ask a member of the new ledger to take a backup now. Keep all your older backups until it has done so.")
	if !hasDaemon {
		return s.Add("There is no daemon to run any more."), nil
	}
	r.Config = u.path(installation.ConfigName)
	s.Add("Start the daemon now, and take a new backup:")
	return s.Add("").Add("  quorate serve --config %s", quote(r.Config)), nil
}
