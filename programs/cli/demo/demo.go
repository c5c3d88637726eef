// Package demo holds the commands "demo" and "up", which try Quorate on one machine.
package demo

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// New returns the command "demo".
func New() *cobra.Command {
	var devices, members int
	var keep string
	cmd := &cobra.Command{
		Use:   "demo [--devices 100] [--members 4] [--dir DIR]",
		Short: "Run through the main features on a temporary consortium",
		Long: `Bootstrap a consortium on this machine, publish a factory's devices, and check their receipts offline
and by OCSP. Enrol one device at an operator's CA, and one whose vendor is not in the consortium. Sign a subscriber
in to an app, and revoke the first device. Then continue without one member, wipe and recover that member, and check
every directory. The demo needs nothing but this binary.`,
		Example: "  quorate demo\n  quorate demo --devices 5000 --dir /tmp/q-demo\n  quorate demo --members 1",
	}
	cmd.Flags().IntVar(&devices, "devices", 100, "number of devices to publish")
	cmd.Flags().IntVar(&members, "members", bootstrap.DefaultMembers, "number of members")
	cmd.Flags().StringVar(&keep, "dir", "", "keep the consortium in this directory (default: a temporary one)")
	cmd.AddCommand(newLogin(), newSlicing())
	return cli.Stream(cmd, func(cmd *cobra.Command, _ []string, emit func(stepResult) error) error {
		if devices < 2 || devices > 1_000_000 {
			return input.Usage(fmt.Errorf("--devices %d is out of range: use 2 to 1,000,000", devices))
		}
		if err := checkMembers(cmd, members); err != nil {
			return err
		}
		if keep != "" && bootstrap.RemoveIfEmpty(keep) != nil {
			return input.Usage(fmt.Errorf("%s already exists; the demo needs a new or empty directory", keep))
		}
		return runDemo(cmd, members, func(d *demo) error {
			d.dir = cmp.Or(keep, d.dir)
			d.count = devices
			d.victim = devices / 4
			return d.run(emit)
		})
	}, func(io.Writer, stepResult) error { return nil }) // The progress shows each result.
}

// runDemo calls run with a demo that has a temporary directory, and then stops whatever the demo has started.
func runDemo(cmd *cobra.Command, members int, run func(*demo) error) error {
	tmp, err := os.MkdirTemp("", "quorate-demo-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	d := &demo{
		ctx:  cmd.Context(),
		out:  cli.TextOut(cmd.OutOrStdout(), cli.WantsJSON(cmd)),
		dir:  filepath.Join(tmp, "consortium"),
		size: members,
	}
	err = run(d)
	return errors.Join(err, d.stop())
}

// demo is the state of a running "quorate demo".
type demo struct {
	ctx   context.Context
	out   io.Writer
	dir   string
	count int
	size  int

	consortium *devnet.Consortium
	members    []*member.Member // nil for a stopped member
	services   []*operators.Operator
	client     *client.Client
	items      []client.Item
	found      []*client.Found
	victim     int // index of the device that is enrolled and then revoked
	victimKey  crypto.Signer
	enrolled   *x509.Certificate // its operator certificate
}

// A stepResult is the result of a step.
type stepResult struct {
	Step    string  `json:"step"`
	Result  string  `json:"result"`
	Seconds float64 `json:"seconds"`
	took    time.Duration
}

// A step is one part of a demo. do returns a short description of its result.
type step struct {
	what string
	do   func() (string, error)
}

// perform runs the steps, prints its progress, and passes each result to done.
func (d *demo) perform(steps []step, done func(stepResult) error) error {
	for i, s := range steps {
		fmt.Fprintf(d.out, "[%2d/%d] %s ... ", i+1, len(steps), s.what)
		begin := time.Now()
		result, err := s.do()
		if err != nil {
			fmt.Fprintln(d.out, "FAILED")
			return fmt.Errorf("%s: %w", s.what, err)
		}
		took := time.Since(begin)
		fmt.Fprintf(d.out, "%s (%s)\n", result, took.Round(time.Millisecond))
		if err := done(stepResult{s.what, result, took.Seconds(), took}); err != nil {
			return err
		}
	}
	return nil
}

// run runs "quorate demo". It passes the result of each step to emit, and prints a table at the end.
func (d *demo) run(emit func(stepResult) error) error {
	steps := []step{
		{fmt.Sprintf("bootstrap a consortium of %s", cli.Count(d.size, "member")), d.bootstrap},
		{"start it", d.start},
		{fmt.Sprintf("factory: generate keys and certificates for %d small cells", d.count), d.manufacture},
		{"sign half as a batch with the line key; upload it", func() (string, error) {
			return d.publish(0, d.count/2)
		}},
		{"check every receipt offline, using only the trust policy", d.check},
		{"OCSP: ask every member about one device", d.askGood},
		{"transfer it to op-one", d.transfer},
		{"enrol it at op-one's CA by CMP", d.enrol},
		{"enrol a device whose vendor is not in the consortium", d.enrolForeign},
		{"sign a subscriber of op-two in to an app of op-one", d.signIn},
		{"revoke it with two of three admin keys", d.revoke},
		{"OCSP: ask every member again", d.askRevoked},
		{"prove the status of its operator certificate", d.proveEnrolled},
		{"list the revoked devices in the web console", d.listRevoked},
	}
	if d.size > 3 {
		steps = append(steps,
			step{"stop one member", d.stopLast},
			step{"publish the other half without it", func() (string, error) { return d.publish(d.count/2, d.count) }},
			step{"OCSP: ask the remaining members", d.askRevoked},
			step{"wipe that member; recover it from its keys alone", d.rejoin},
			step{"OCSP: ask every member again", d.askRevoked})
	} else {
		steps = append(steps,
			step{"publish the other half", func() (string, error) { return d.publish(d.count/2, d.count) }})
	}
	steps = append(steps,
		step{"stop all members, start them again", d.restart},
		step{"prove the status of a good and a revoked certificate", d.prove},
		step{"stop; check every data directory against the log", d.fsck})
	table := cli.NewTable("STEP", "RESULT", "TIME")
	var sum time.Duration
	err := d.perform(steps, func(r stepResult) error {
		sum += r.took
		table.Add(r.Step, r.Result, r.took.Round(time.Millisecond))
		return emit(r)
	})
	if err != nil {
		return err
	}
	fmt.Fprintln(d.out)
	table.Add("all", "ok", sum.Round(time.Millisecond))
	return table.Print(d.out)
}

// stop stops all services and members that are still running.
func (d *demo) stop() error {
	err := errors.Join(d.stopServices(), member.StopAll(d.members))
	d.members = nil
	return err
}

func (d *demo) bootstrap() (string, error) {
	g, err := bootstrap.ReadGenesisFile("", d.size)
	if err != nil {
		return "", err
	}
	return g.Consortium + "/" + g.Channel, bootstrap.Create(d.dir, g, time.Now())
}

func (d *demo) start() (string, error) {
	c, err := devnet.Open(d.dir, bootstrap.QuietLog())
	if err != nil {
		return "", err
	}
	if d.members, err = c.Start(d.ctx, "127.0.0.1:0"); err != nil {
		return "", err
	}
	d.consortium = c
	return "ready " + d.members[0].URL, d.connect()
}

// connect creates a client for the running members.
func (d *demo) connect() error {
	p, err := input.ReadPolicy(filepath.Join(d.dir, bootstrap.PolicyName))
	if err != nil {
		return err
	}
	running := slices.DeleteFunc(slices.Clone(d.members), func(m *member.Member) bool { return m == nil })
	d.client, err = client.New(client.Config{Nodes: devnet.URLs(running), Policy: p})
	return err
}

func (d *demo) manufacture() (string, error) {
	p, _ := profile.ByName("small-cell")
	for i := range d.count {
		key, err := ca.GenerateKey(profile.P256, rand.Reader)
		if err != nil {
			return "", err
		}
		serial := fmt.Sprintf("ACME-%06d", i+1)
		name, err := ca.DefaultName(serial, "acme-cells.example")
		if err != nil {
			return "", err
		}
		der, err := ca.SelfIssue(ca.SelfIssueConfig{Profile: p, Key: key, Serial: serial, Organisation: "acme-cells",
			DNSNames: []string{name}, NotBefore: time.Now().Truncate(time.Second), Rand: rand.Reader})
		if err != nil {
			return "", err
		}
		if i == d.victim {
			d.victimKey = key
		}
		d.items = append(d.items, client.Item{Name: serial, DER: der})
	}
	return fmt.Sprintf("%d keys, none left its device", d.count), nil
}

func (d *demo) check() (string, error) {
	bytes := 0
	trust := tlog.CachingVerifier(d.client.Trust().Policy())
	for i, f := range d.found {
		if _, err := verify.Receipt(trust, f.Receipt, d.items[i].DER); err != nil {
			return "", err
		}
		bytes += len(f.Receipt)
	}
	return fmt.Sprintf("%d receipts of %d bytes on average", len(d.found), bytes/len(d.found)), nil
}

// cosigners returns the number of members that cosigned a receipt's checkpoint.
func (d *demo) cosigners(receipt []byte) (n int, err error) {
	proof, err := tlog.ParseProof(receipt)
	if err != nil {
		return 0, err
	}
	cp, sigs, err := tlog.ParseNote(proof.Note)
	if err != nil {
		return 0, err
	}
	for _, w := range d.consortium.Set.Policy(0).Witnesses {
		for _, s := range sigs {
			if _, ok := tlog.VerifyCosignature(cp, w.Key, s); ok {
				n++
			}
		}
	}
	return n, nil
}

func (d *demo) victimDER() []byte { return d.items[d.victim].DER }

// ask sends an OCSP request to member i, and verifies the response with that member's responder certificate.
func (d *demo) ask(i int) (*xocsp.Response, error) {
	der := d.victimDER()
	id, err := ocsp.NewCertID(crypto.SHA256, der, der)
	if err != nil {
		return nil, err
	}
	req, err := ocsp.NewRequest(nil, id)
	if err != nil {
		return nil, err
	}
	resp, err := outbound.Named().Post(d.members[i].URL+"/ocsp", "application/ocsp-request", bytes.NewReader(req.Raw))
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		return nil, err
	}
	responders, err := bootstrap.ReadResponders(filepath.Join(d.dir, bootstrap.ResponderName))
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(responders[i])
	if err != nil {
		return nil, err
	}
	return xocsp.ParseResponse(raw, cert)
}

// askAll queries each running member until it returns the OCSP status want. A member that lags by a block still returns
// the previous status.
func (d *demo) askAll(want int, word string) (string, error) {
	n := 0
	for i, m := range d.members {
		if m == nil {
			continue
		}
		if err := d.await(m.Name+" to answer "+word, func() (bool, error) {
			r, err := d.ask(i)
			return err == nil && r.Status == want, err
		}); err != nil {
			return "", err
		}
		n++
	}
	if n == 1 {
		return word, nil
	}
	return fmt.Sprintf("%s, according to all %d", word, n), nil
}

// await polls until done reports true or fails, for at most a minute.
func (d *demo) await(what string, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(d.ctx, time.Minute)
	defer cancel()
	for ; ; time.Sleep(10 * time.Millisecond) {
		ok, err := done()
		if ok {
			return nil
		}
		if err != nil {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}
	}
}

// listRevoked asks a node's console for the revoked devices. The console's index follows the log in the background, so
// listRevoked waits until the index has the revocation.
func (d *demo) listRevoked() (string, error) {
	var page console.Inventory
	if err := d.await("the console to list the revoked device", func() (bool, error) {
		data, _, err := cli.FetchPage(d.ctx, d.client.HTTP(), d.members[0].URL,
			console.InventoryPath(d.client.Name())+"?status=revoked", 1<<20)
		if err != nil {
			return false, err
		}
		return json.Unmarshal(data, &page) == nil && len(page.Devices) > 0, nil
	}); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s, held by %s", page.Devices[0].Serial, page.Devices[0].Holder), nil
}

func (d *demo) askGood() (string, error) { return d.askAll(xocsp.Good, "good") }

func (d *demo) askRevoked() (string, error) { return d.askAll(xocsp.Revoked, "revoked") }

// stopLast stops the last member.
func (d *demo) stopLast() (string, error) {
	last := len(d.members) - 1
	m := d.members[last]
	d.members[last] = nil
	if err := m.Stop(); err != nil {
		return "", err
	}
	if err := d.connect(); err != nil {
		return "", err
	}
	return m.Name + " is stopped", nil
}

// rejoin wipes the stopped member's directory and starts it again.
func (d *demo) rejoin() (string, error) {
	last := len(d.members) - 1
	name := d.consortium.Set.Members[last].Name
	if err := os.RemoveAll(bootstrap.MemberPath(d.dir, name, bootstrap.NodeDataDir)); err != nil {
		return "", err
	}
	head, err := d.client.Head(d.ctx)
	if err != nil {
		return "", err
	}
	if d.members[last], err = d.consortium.Rejoin(d.ctx, name, "127.0.0.1:0"); err != nil {
		return "", err
	}
	if err := d.await(name+" to catch up", func() (bool, error) {
		own, err := d.members[last].Node.Head(d.ctx)
		return err == nil && own.Height >= head.Height, err
	}); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s is at height %d again", name, head.Height), d.connect()
}

func (d *demo) revoke() (string, error) {
	signers, err := d.admins("acme-cells")
	if err != nil {
		return "", err
	}
	cert, err := profile.Parse(d.victimDER())
	if err != nil {
		return "", err
	}
	index := d.found[d.victim].LogIndex
	change := ledger.StatusChange{
		Action:   ledger.Revoke,
		Scope:    ledger.ScopeCertificate,
		Target:   ledger.Sum(cert.SPKI),
		LogIndex: &index,
		Reason:   ledger.KeyCompromise,
	}
	done, err := d.client.Change(d.ctx, []client.StatusChange{{StatusChange: change, Of: index}},
		time.Now(), signers...)
	if err != nil {
		return "", err
	}
	if done[0].Code != reason.Accepted {
		return "", fmt.Errorf("refused: %s", done[0].Code)
	}
	if done[0].Err != nil {
		return "", done[0].Err
	}
	return fmt.Sprintf("%s, proved by log entry %d", done[0].Status.Status, done[0].Status.Cause.Index), nil
}

func (d *demo) restart() (string, error) {
	if err := d.stop(); err != nil {
		return "", err
	}
	return d.start()
}

func (d *demo) prove() (string, error) {
	for i, f := range []*client.Found{d.found[len(d.found)-1], d.found[d.victim]} {
		st, err := d.client.VerifiedStatus(d.ctx, f.LogIndex)
		if err != nil {
			return "", err
		}
		if want := []ledger.Status{ledger.Good, ledger.Revoked}[i]; st.Status != want {
			return "", fmt.Errorf("the certificate at log index %d is %s", f.LogIndex, st.Status)
		}
	}
	return "good and revoked, both proved", nil
}

func (d *demo) fsck() (string, error) {
	if err := d.stop(); err != nil {
		return "", err
	}
	var size uint64
	for _, name := range d.consortium.Set.Names() {
		c, err := member.ReadConfig(bootstrap.MemberPath(d.dir, name, bootstrap.ConfigName))
		if err != nil {
			return "", err
		}
		findings, sum, err := recovery.CheckData(c)
		if err != nil {
			return "", err
		}
		size = max(size, sum.Size)
		if fsck.Differs(findings) {
			return "", fmt.Errorf("%s: %v", name, findings)
		}
	}
	return fmt.Sprintf("nothing differs, %d log entries", size), nil
}
