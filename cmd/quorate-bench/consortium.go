package main

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

// bench is a temporary consortium for a benchmark, preloaded with certificates.
type bench struct {
	members, preload int
	filled           func(ders [][]byte) error // if not nil, receives each block of preloaded certificates
	generated        func(device)              // if not nil, receives each new device, concurrently
	kind             profile.KeyKind           // of the devices' keys; the default is P-256
	// runs the consoles, which would index the preloaded log during another measurement
	console   bool
	tolerated []reason.Code // verdicts that are no failure

	syncDelay time.Duration // from --sync-delay
	// slowsServers says that the benchmark starts its servers with startOnDisk, so its own process needs no delay.
	slowsServers bool

	ctx    context.Context
	dir    string
	log    io.Writer // receives progress messages
	serial int       // serial number of the newest device
	begun  time.Time

	consortium *devnet.Consortium
	channel    ledger.Hash
	running    []*member.Member
	clients    []*client.Client // one per member
	signer     ledger.Signer
}

func (b *bench) logf(format string, args ...any) {
	fmt.Fprintf(b.log, "%6.1fs  %s\n", time.Since(b.begun).Seconds(), fmt.Sprintf(format, args...))
}

// path returns the path of a file in the benchmark's directory.
func (b *bench) path(elem ...string) string { return filepath.Join(b.dir, filepath.Join(elem...)) }

// urls returns the URLs of the running members.
func (b *bench) urls() (urls []string) {
	for _, m := range b.running {
		urls = append(urls, m.URL)
	}
	return urls
}

// adminKeys returns two admin keys of each organisation.
func (b *bench) adminKeys(orgs ...string) ([]ledger.Signer, error) {
	var files []string
	for _, org := range orgs {
		files = append(files, b.path("consortium", "orgs", org, "admin-1.key"),
			b.path("consortium", "orgs", org, "admin-2.key"))
	}
	return input.ReadSigners(files)
}

// create writes the keys and the genesis block of a consortium whose quotas no benchmark reaches.
func (b *bench) create() error {
	g, err := bootstrap.ReadGenesisFile("", b.members)
	if err != nil {
		return err
	}
	for i := range g.Organisations {
		o := &g.Organisations[i]
		if o.AllowanceMiB = 1 << 20; o.LineKeys > 0 {
			o.QuotaDay, o.QuotaTotal = new(uint64(1e9)), new(uint64(1e9))
		}
	}
	return bootstrap.Create(b.path("consortium"), g, time.Now())
}

// open reads what create has written.
func (b *bench) open() (err error) {
	dir := b.path("consortium")
	if b.signer, _, err = input.ReadSigner(filepath.Join(dir, "orgs", "acme-cells", "line.key")); err != nil {
		return err
	}
	if b.consortium, err = devnet.Open(dir, bootstrap.QuietLog()); err != nil {
		return err
	}
	b.consortium.NoConsole = !b.console
	genesis, err := ledger.ParseBlock(b.consortium.GenesisBlock)
	if err != nil {
		return err
	}
	b.channel = genesis.Txs[0].ID
	return nil
}

// establish creates, preloads and starts the consortium.
func (b *bench) establish() (err error) {
	if err := b.create(); err != nil {
		return err
	}
	if err := b.open(); err != nil {
		return err
	}
	if err := b.fill(); err != nil {
		return fmt.Errorf("preloading certificates: %w", err)
	}
	b.logf("starting %s", cli.Count(b.members, "member"))
	if b.running, err = b.consortium.Start(b.ctx, "127.0.0.1:0"); err != nil {
		return err
	}
	if err := b.connect(); err != nil {
		return errors.Join(err, member.StopAll(b.running))
	}
	return nil
}

// connect creates a client for each running member.
func (b *bench) connect() error {
	for _, m := range b.running {
		c, err := client.New(client.Config{Nodes: []string{m.URL}, Policy: b.consortium.Set.Policy(0)})
		if err != nil {
			return err
		}
		b.clients = append(b.clients, c)
	}
	return nil
}

// A device is a small cell's identity.
type device struct {
	der []byte
	key crypto.Signer
}

// newDevice generates a key and the certificate of the small cell with a number.
func newDevice(kind profile.KeyKind, number int, notBefore time.Time) (d device, err error) {
	if d.key, err = ca.GenerateKey(kind, rand.Reader); err != nil {
		return d, err
	}
	p, _ := profile.ByName("small-cell")
	serial := fmt.Sprintf("ACME-%08d", number)
	d.der, err = ca.SelfIssue(ca.SelfIssueConfig{Profile: p, Key: d.key, Serial: serial, Organisation: "acme-cells",
		DNSNames: []string{strings.ToLower(serial) + ".acme-cells.example"}, NotBefore: notBefore, Rand: rand.Reader})
	return d, err
}

// devices issues n device certificates, using all cores.
func (b *bench) devices(n int) ([][]byte, error) {
	ders := make([][]byte, n)
	_, err := onAllCores(n, func(i int) error {
		d, err := newDevice(cmp.Or(b.kind, profile.P256), b.serial+i+1, b.begun.Truncate(time.Second))
		if ders[i] = d.der; err == nil && b.generated != nil {
			b.generated(d)
		}
		return err
	})
	b.serial += n
	return ders, err
}

// publications returns n new certificates and the transactions that publish them.
func (b *bench) publications(n int) (ders, txs [][]byte, err error) {
	if ders, err = b.devices(n); err == nil {
		txs, err = b.transactions(ders)
	}
	return ders, txs, err
}

// publish publishes n new certificates on every member, and returns them with their log indexes.
func (b *bench) publish(n int) (ders [][]byte, indexes []uint64, err error) {
	ders, txs, err := b.publications(n)
	if err != nil {
		return nil, nil, err
	}
	var res ledger.Result
	for _, raw := range txs {
		if res, err = b.submit(0, raw); err != nil {
			return nil, nil, err
		}
		for _, v := range res.Verdicts {
			indexes = append(indexes, v.LogIndex)
		}
	}
	return ders, indexes, b.awaitHeight(res.Height)
}

// operate submits operations in order, and waits until every member has them.
func (b *bench) operate(signers []ledger.Signer, bodies ...[]byte) error {
	var res ledger.Result
	for some := range slices.Chunk(bodies, ledger.MaxOperations/4) {
		raw, err := b.signed(some, signers...)
		if err == nil {
			res, err = b.submit(0, raw)
		}
		if err != nil {
			return err
		}
	}
	return b.awaitHeight(res.Height)
}

// transfer moves newly published devices from acme-cells to op-one, whose id is to.
func (b *bench) transfer(ders [][]byte, indexes []uint64, to ledger.OrgID) error {
	admins, err := b.adminKeys("acme-cells", "op-one")
	if err != nil {
		return err
	}
	var bodies [][]byte
	for i, der := range ders {
		bodies = append(bodies,
			ledger.EncodeBody(ledger.OpTransfer, ledger.Transfer{Target: keyOf(der), Previous: indexes[i], To: to}))
	}
	return b.operate(admins, bodies...)
}

// keyOf returns the key id of a certificate that the benchmark has generated.
func keyOf(der []byte) ledger.Hash {
	cert, _ := profile.Parse(der)
	return ledger.Sum(cert.SPKI)
}

// transactions returns transactions that publish the certificates, batched as "quorate cert submit" does.
func (b *bench) transactions(ders [][]byte) (out [][]byte, err error) {
	var items []client.Item
	for _, der := range ders {
		items = append(items, client.Item{DER: der})
	}
	for _, batch := range client.Batches(items) {
		raw, err := b.transaction(ders[:len(batch)])
		if err != nil {
			return nil, err
		}
		out, ders = append(out, raw), ders[len(batch):]
	}
	return out, nil
}

// transaction returns one transaction that publishes the certificates.
func (b *bench) transaction(ders [][]byte) ([]byte, error) {
	var bodies [][]byte
	for _, der := range ders {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: der}))
	}
	return b.signed(bodies, b.signer)
}

// signed returns a signed transaction with the given operation bodies.
func (b *bench) signed(bodies [][]byte, signers ...ledger.Signer) ([]byte, error) {
	return b.signedWork(0, bodies, signers...)
}

// signedWork makes a transaction that declares a work limit for each of its calls.
func (b *bench) signedWork(work uint64, bodies [][]byte, signers ...ledger.Signer) ([]byte, error) {
	tx := ledger.Tx{Channel: b.channel, Work: work, Expires: ledger.MillisOf(time.Now().Add(time.Hour))}
	rand.Read(tx.Nonce[:])
	s, err := ledger.SignTx(tx, bodies, ledger.ForLedger, signers...)
	if err != nil {
		return nil, err
	}
	return s.Encode(), nil
}

// submit sends a transaction to a member, and retries while the member is busy. It fails unless every operation is
// accepted.
func (b *bench) submit(at int, raw []byte) (ledger.Result, error) {
	return b.submitExpecting(reason.Accepted, at, raw)
}

// submitExpecting is like submit, but demands the given verdict for each operation.
func (b *bench) submitExpecting(want reason.Code, at int, raw []byte) (ledger.Result, error) {
	return b.submitWith(b.clients[at%len(b.clients)], want, raw)
}

// submitWith is like submitExpecting, with the given client.
func (b *bench) submitWith(c *client.Client, want reason.Code, raw []byte) (res ledger.Result, _ error) {
	err := poll(b.ctx, 10*time.Millisecond, func() (done bool, err error) {
		res, err = c.Submit(b.ctx, raw)
		if errors.Is(err, ledger.ErrBusy) {
			return false, nil
		}
		return true, err
	})
	for _, v := range res.Verdicts {
		if v.Code != want && !slices.Contains(b.tolerated, v.Code) {
			return res, fmt.Errorf("the verdict on an operation is %s, not %s", v.Code, want)
		}
	}
	return res, err
}

// awaitHeight waits until the given height is final on every member.
func (b *bench) awaitHeight(height uint64) error {
	return poll(b.ctx, time.Millisecond, func() (bool, error) {
		for _, m := range b.running {
			if h, err := m.Node.Head(b.ctx); err != nil || h.Height < height {
				return false, err
			}
		}
		return true, nil
	})
}
