package start

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/joining"
)

// joinFlags holds the flags of "quorate join".
type joinFlags struct {
	cli.Remote
	signing                       signing.Flags
	service                       joining.Service
	dir, token                    string
	confirmed, admins, namespaces []string
	form                          bootstrap.OrgForm
	vendor, operator              bool
	quotaDay, quotaTotal          uint64
	seat                          joining.Seat
	delay                         time.Duration
	replica                       bool
	uniting                       bool // the command is "unite"
	channel                       string
	further                       installation.Further
}

// NewJoin returns the command "join".
func NewJoin() *cobra.Command {
	var j joinFlags
	cmd := &cobra.Command{
		Use:   "join DIR [--node URL --confirmed MEMBER=FINGERPRINT... --org NAME [--host NAME] [--vendor] [--operator] [--namespace TYPE:VALUE]...]",
		Short: "Apply to join a running ledger, as a member, a vendor or an operator",
		Long: `Create an organisation's keys and its application in a new folder DIR, and print
the next steps. Ask two members for the trust policy's fingerprint, or the only one. At a terminal, the command asks
for what is missing.

With --host, the organisation applies to become a member, which runs a node and votes. The command then copies the log
and validates it. Without --host, the organisation runs no node, and needs --vendor, --operator or --role.

With --operator, the folder also gets a CA and a service, as from "quorate init". Every certificate names
--service-host for OCSP and CRLs, so choose a name that will last. An operator that is registered already names one of
its admin keys with --admin, and needs no vote for a service.

An organisation that has started alone with "quorate init" runs "quorate unite" instead.

With --replica, the command creates the folder of a replica, which serves the log without being a member and needs no
application. It serves other machines only with --host. See docs/guides/replica.md.

For a further channel, give --channel, --main-node and --main-policy. The command checks the channel's main channel
against that policy, and shows the contract calls so far. See docs/guides/member/channels.md.

Run the command again with DIR alone to see how far the application has come. It shows what the members have decided
since, which a new member must accept. It writes a new application if the old one no longer fits. It never touches the
node's data. After the vote, it registers an operator's service, with DIR/offline/admin.key or the keys in --signer. If
the admins are on other machines, add --offer. See docs/guides/member/members.md and docs/guides/operator/README.md.`,
		Example: `  quorate join partner --node http://ca.corp.example:8440 --confirmed corp=8d3c...e2 \
    --org partner --host ledger.partner.example
  quorate join acme --node http://ca.corp.example:8440 --confirmed corp=8d3c...e2 \
    --org acme --vendor --namespace serial:ACME- --namespace dns:acme.example
  quorate join partner`,
		Args:        cobra.MaximumNArgs(1),
		Annotations: map[string]string{cli.IgnoresContext: "true"},
	}
	j.addLedgerFlags(cmd)
	j.addOrganisationFlags(cmd.Flags())
	j.addSeatFlags(cmd.Flags())
	j.addServiceFlags(cmd)
	return cli.Command(cli.YesFlag(cmd), j.run, cli.ShowSummary)
}

func (j *joinFlags) addLedgerFlags(cmd *cobra.Command) {
	j.Cmd = cmd
	f := cmd.Flags()
	f.StringSliceVar(&j.Nodes, "node", nil, "URL of a member's node, which is not trusted; may be repeated")
	f.StringArrayVar(&j.confirmed, "confirmed", nil,
		"MEMBER=FINGERPRINT, as you got it from that member; give it for two members, or for the only one")
	f.StringVar(&j.channel, "channel", "main", "name of the channel")
	addFurtherFlags(f, &j.further)
	j.ReaderFlag(cmd)
	cli.TokenFlag(cmd, &j.token)
}

func (j *joinFlags) addOrganisationFlags(f *pflag.FlagSet) {
	f.StringVar(&j.form.Name, "org", "", "short name of your organisation: lower-case letters, digits and hyphens")
	f.StringVar(&j.form.LegalName, "legal-name", "", "legal name of your organisation; default: --org")
	f.BoolVar(&j.vendor, "vendor", false, "the organisation is a vendor, which makes devices")
	f.BoolVar(&j.operator, "operator", false, "the organisation is an operator, which runs its own service")
	f.StringSliceVar(&j.form.Roles, "role", nil,
		"a further role: regulator, relying-party, or operator without a service")
	f.StringArrayVar(&j.namespaces, "namespace", nil,
		"names to apply for, as serial:PREFIX, dns:SUFFIX, plmn:MCC-MNC, hardware:OID or e164:+PREFIX; may be repeated")
	f.StringSliceVar(&j.form.Profiles, "profile", nil, input.ProfileHelp()+"; default for a vendor: small-cell")
	f.Uint64Var(&j.quotaDay, "quota-day", 0, "certificates per UTC day; default: 100,000")
	f.Uint64Var(&j.quotaTotal, "quota-total", 0, "certificates in total; default: 10,000,000")
	f.StringArrayVar(&j.admins, "admin", nil,
		"public key of an admin, from quorate key new; may be repeated; default: a new key in DIR/offline")
	f.Uint64Var(&j.form.AdminsNeeded, "admins-needed", 1, "number of admins that must sign for the organisation")
}

func (j *joinFlags) addSeatFlags(f *pflag.FlagSet) {
	f.StringVar(&j.seat.Host, "host", "", "DNS name or IP address at which the members reach this machine")
	f.IntVar(&j.seat.Port, "port", 0, "first of ten ports; default: 8440, or the next ten that are free")
	f.BoolVar(&j.replica, "replica", false, "create a replica, which follows the log and applies for nothing")
	f.StringVar(&j.seat.Replaces, "remove", "", "member to remove in the same step, whose place you take")
	f.DurationVar(&j.delay, "delay", 0, "for a ledger's second member: the minimum activation delay of later proposals; default: the founder's, or else 48h")
}

func (j *joinFlags) run(cmd *cobra.Command, args []string) (*cli.Summary, error) {
	if len(args) > 0 {
		j.dir = args[0]
	}
	if err := cli.Prompt(cmd, &j.dir, "Directory to create", "quorate"); err != nil {
		return nil, err
	}
	if j.dir == "" {
		return nil, input.Usage(errors.New("the directory is missing; see quorate join --help"))
	}
	if err := cli.RefuseRoot(cmd, j.dir); err != nil {
		return nil, err
	}
	if j.replica {
		return j.createReplica()
	}
	exists, err := joining.Exists(j.dir)
	if err != nil {
		return nil, input.Usage(err)
	}
	alone, err := joining.StartedAlone(j.dir)
	if err != nil {
		return nil, input.Usage(err)
	}
	moved, err := joining.Moved(j.dir)
	if err != nil {
		return nil, input.Usage(err)
	}
	switch {
	case alone:
		return nil, input.Usage(fmt.Errorf("%s has an installation already; choose another directory or, to take its organisation to another ledger, run: quorate unite %[1]s", j.dir))
	case exists:
		return j.resume()
	case moved:
		return nil, input.Usage(fmt.Errorf("%s has an applicant's keys, but its quorate.json and state have moved; if it runs as a service, run: sudo -u quorate quorate join /var/lib/quorate", j.dir))
	}
	if reader, _ := j.ReaderKey(); j.operator && reader != nil && j.channel != "main" { // config reports a bad key.
		// A service cannot read a private channel.
		j.operator = false
		j.form.Roles = append(j.form.Roles, "operator")
	}
	if err := j.askMissing(); err != nil {
		return nil, err
	}
	cfg, err := j.config()
	if err != nil {
		return nil, input.Usage(err)
	}
	cfg.Service, err = j.serviceOrNil()
	if err != nil {
		return nil, input.Usage(err)
	}
	cfg.Seat, err = j.seatOrNil(j.runsNode())
	if err != nil {
		return nil, input.Usage(err)
	}
	if cfg.Passphrase, err = cli.OfferPassphrase(cmd, j.path(installation.OfflineDir)); err != nil {
		return nil, err
	}
	created, err := joining.Create(cmd.Context(), cfg)
	if cmd.Context().Err() != nil && err != nil {
		return nil, errors.New("interrupted; nothing was created")
	}
	if err != nil {
		return nil, err
	}
	return j.describeCreated(created), nil
}

// runsNode reports whether the organisation applies to become a member.
func (j *joinFlags) runsNode() bool {
	return j.seat.Host != "" || !j.vendor && !j.operator && len(j.form.Roles) == 0
}

// askList asks for the values of a list at a terminal, unless it has some.
func (j *joinFlags) askList(list *[]string, question string) error {
	if len(*list) > 0 {
		return nil
	}
	var answer string
	if err := cli.Prompt(j.Cmd, &answer, question, ""); err != nil {
		return err
	}
	*list = strings.Fields(strings.ReplaceAll(answer, ",", " "))
	return nil
}

// askLedger asks for the ledger's URL and fingerprint at a terminal, and returns the values that are required.
func (j *joinFlags) askLedger() (required map[string]string, err error) {
	if err := j.askList(&j.Nodes, "URL of a member's node, such as http://ca.corp.example:8440"); err != nil {
		return nil, err
	}
	err = j.askList(&j.confirmed, "The fingerprint from two members, or from the only one, each as MEMBER=FINGERPRINT")
	if err != nil {
		return nil, err
	}
	return map[string]string{"node": strings.Join(j.Nodes, ""), "confirmed": strings.Join(j.confirmed, "")}, nil
}

// askMissing asks for the required values at a terminal, and returns a usage error if one is still missing.
func (j *joinFlags) askMissing() error {
	required, err := j.askLedger()
	if err != nil {
		return err
	}
	if err := cli.Prompt(j.Cmd, &j.form.Name, "Short name of your organisation", ""); err != nil {
		return err
	}
	required["org"] = j.form.Name
	if j.runsNode() {
		if err := cli.Prompt(j.Cmd, &j.seat.Host, "Name at which the members reach this machine", ""); err != nil {
			return err
		}
		required["host"] = j.seat.Host
	}
	if j.operator {
		j.service.Host = cmp.Or(j.service.Host, j.seat.Host)
		if err := cli.Prompt(j.Cmd, &j.service.Host, "Name at which clients reach your CA", ""); err != nil {
			return err
		}
		required["service-host"] = j.service.Host
	}
	if j.vendor {
		if err := j.askList(&j.namespaces, "Names of your devices, such as serial:ACME- dns:acme.example"); err != nil {
			return err
		}
		required["namespace"] = strings.Join(j.namespaces, "")
	}
	return cli.Needs(required)
}

// config converts the flags, apart from those of the node and the service.
func (j *joinFlags) config() (cfg joining.Config, err error) {
	cfg = joining.Config{
		Dir:          j.dir,
		Ledger:       client.Config{Nodes: j.Nodes, Channel: j.channel},
		Further:      j.further,
		Organisation: j.organisation(),
		NewKey:       cli.NewKey(j.token),
		Accept:       j.acceptTerms,
	}
	if cfg.Fingerprint, cfg.ConfirmedBy, err = trustpolicy.ExpectedFingerprint("", j.confirmed); err != nil {
		return cfg, err
	}
	if cfg.Ledger.Reader, err = j.ReaderKey(); err != nil {
		return cfg, err
	}
	if cfg.Admins, err = readAdmins(j.admins); err != nil {
		return cfg, err
	}
	for _, text := range j.namespaces {
		claim, err := governance.ParseClaim(text)
		if err != nil {
			return cfg, err
		}
		cfg.Namespaces = append(cfg.Namespaces, claim)
	}
	return cfg, nil
}

// organisation returns the registration that the flags ask for, without the role member.
func (j *joinFlags) organisation() bootstrap.OrgForm {
	form := j.form
	given := j.Cmd.Flags().Changed
	form.LegalName = cmp.Or(form.LegalName, form.Name)
	if j.operator {
		form.Roles = append(form.Roles, "operator")
	}
	if j.vendor {
		form.Roles = append(form.Roles, "vendor")
	}
	if j.vendor && !given("profile") {
		form.Profiles = []string{"small-cell"}
	}
	if given("quota-day") {
		form.QuotaDay = &j.quotaDay
	}
	if given("quota-total") {
		form.QuotaTotal = &j.quotaTotal
	}
	return form
}

// seatOrNil returns the node that the flags describe, or nil if the organisation runs none.
func (j *joinFlags) seatOrNil(runsNode bool) (*joining.Seat, error) {
	given := j.Cmd.Flags().Changed
	if !runsNode {
		if slices.Contains(j.form.Roles, "member") {
			return nil, errors.New("a member runs a node; give --host in place of --role member")
		}
		for _, name := range []string{"port", "remove", "delay", "tls-cert", "tls-key"} {
			if given(name) && (name != "port" || !j.operator) {
				return nil, fmt.Errorf("--%s is for a member, which runs a node; add --host", name)
			}
		}
		return nil, nil
	}
	if most := cli.Milliseconds(uint64(ledger.MaxProposalAhead)); j.delay < 0 || j.delay > most {
		return nil, fmt.Errorf("--delay %s is out of range: use 0s to %s", j.delay, most)
	}
	if given("delay") {
		j.seat.Delay = new(ledger.Millis(j.delay.Milliseconds()))
	}
	return &j.seat, nil
}

// readAdmins reads the public keys of an organisation's admins, which must all differ.
func readAdmins(files []string) (admins [][]byte, _ error) {
	for _, file := range files {
		spki, err := input.ReadPublic(file)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(admins, func(other []byte) bool { return bytes.Equal(other, spki) }); i >= 0 {
			return nil, fmt.Errorf("%s and %s are the same key; each admin needs their own", files[i], file)
		}
		admins = append(admins, spki)
	}
	return admins, nil
}

// onlyFlags returns a usage error if a flag is set that is not allowed. In format, %s stands for that flag's name.
func (j *joinFlags) onlyFlags(allowed, format string) (err error) {
	j.Cmd.Flags().Visit(func(f *pflag.Flag) {
		if !slices.Contains(strings.Fields(allowed+" node yes json"), f.Name) {
			err = input.Usage(fmt.Errorf(format, f.Name))
		}
	})
	return err
}

// resumeConfig converts the flags for a folder that has an application.
func (j *joinFlags) resumeConfig() (cfg joining.ResumeConfig, err error) {
	cfg = joining.ResumeConfig{Dir: j.dir, Accept: j.acceptDecisions}
	if len(j.signing.Signers) > 0 {
		cfg.Signer = j.signing.Signers[0]
	}
	if j.Cmd.Flags().Changed("node") { // The environment may name the nodes of another ledger.
		cfg.Nodes = j.Nodes
	}
	cfg.Reader, err = j.ReaderKey()
	return cfg, err
}

// resume brings an existing folder up to date.
func (j *joinFlags) resume() (*cli.Summary, error) {
	err := j.onlyFlags("reader signer offer cosigner valid", "the folder has an application already, which --%s cannot change; name only the folder to continue, or choose another directory")
	if err != nil {
		return nil, err
	}
	cfg, err := j.resumeConfig()
	if err != nil {
		return nil, err
	}
	cfg.Connect = j.connect
	status, err := joining.Resume(j.Cmd.Context(), cfg)
	if err != nil {
		return nil, err
	}
	return j.registerService(j.describeStatus(status), status)
}
