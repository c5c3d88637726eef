// Package ledgertest provides fixtures for ledger tests: a consortium with all its keys, device certificates,
// transactions, an in-memory log, a file system with fault injection, and a clock. Package nodetest runs nodes.
package ledgertest

import (
	"cmp"
	"crypto"
	"crypto/ed25519"
	"crypto/mldsa"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// Start is the genesis time of every test consortium.
var Start = time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)

// Consortium is a test consortium. Its keys are derived, so tests are reproducible. All but the members' ML-DSA keys
// are Ed25519. It has these organisations:
//
//   - the members ca-a, ca-b and so on
//   - the vendor acme-cells (serial prefix ACME-, DNS suffix acme-cells.example, two line keys, 2 of 3 admins)
//   - the vendor other-cells (serial prefix OTHER-, one line key, one admin)
//   - the operator op-one
type Consortium struct {
	Seed    uint64
	Genesis []byte
	Channel ledger.Hash
	Set     *ledger.MemberSet       // the genesis member set
	orgs    map[string]ledger.OrgID // registered in genesis

	mu   *sync.Mutex // guards keys, because members start concurrently
	keys map[string]ed25519.PrivateKey
}

// Key returns the key with a name such as "ca-a/block", "acme-cells/line", "acme-cells/admin-1" or "device/ACME-1".
func (c *Consortium) Key(name string) ed25519.PrivateKey {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k, ok := c.keys[name]; ok {
		return k
	}
	seed := sha256.Sum256(fmt.Appendf(nil, "%d/%s", c.Seed, name))
	k := ed25519.NewKeyFromSeed(seed[:])
	c.keys[name] = k
	return k
}

// mldsaKeys caches ML-DSA keys by their seeds. Simulators create thousands of consortia, and each key takes as long to
// derive as ten Ed25519 keys.
var mldsaKeys sync.Map

// MLDSAKey returns the ML-DSA-44 key with a name such as "ca-a/mldsa". It is the same in every test consortium.
func (c *Consortium) MLDSAKey(name string) *mldsa.PrivateKey {
	seed := sha256.Sum256([]byte(name))
	if k, ok := mldsaKeys.Load(seed); ok {
		return k.(*mldsa.PrivateKey)
	}
	k, err := mldsa.NewPrivateKey(mldsa.MLDSA44(), seed[:])
	if err != nil {
		panic(err)
	}
	mldsaKeys.Store(seed, k)
	return k
}

// SPKI returns the SubjectPublicKeyInfo of a named key.
func (c *Consortium) SPKI(name string) []byte {
	if strings.Contains(name, "/"+keyNames[ledger.KeyMLDSA]) {
		return ledger.MLDSA44SPKI(c.MLDSAKey(name).PublicKey().Bytes())
	}
	return ledger.Ed25519SPKI(c.Key(name).Public().(ed25519.PublicKey))
}

// Signer returns a transaction signer for a named key.
func (c *Consortium) Signer(name string) ledger.Signer {
	s, err := ledger.NewSigner(c.Key(name), c.SPKI(name))
	if err != nil {
		panic(err)
	}
	return s
}

// Signers returns a transaction signer for each named key.
func (c *Consortium) Signers(names ...string) (out []ledger.Signer) {
	for _, n := range names {
		out = append(out, c.Signer(n))
	}
	return out
}

// Quotas are the publication quotas of the vendors and their line keys.
type Quotas struct{ Day, Total uint64 }

// GenesisConfig returns the genesis description and the members' governance signers. A test can edit the description
// before it calls Use.
func (c *Consortium) GenesisConfig(members int, q Quotas) (*ledger.GenesisConfig, []ledger.Signer) {
	f := &ledger.GenesisConfig{
		Consortium:      "test.example",
		Channel:         "main",
		ProtocolVersion: ledger.NewestProtocolVersion,
		Quorum:          uint64(2*members/3 + 1),
		Time:            ledger.MillisOf(Start),
	}
	binary.BigEndian.PutUint64(f.Nonce[:], c.Seed)
	org := func(name string, roles uint64, admins int, m uint64) {
		o := ledger.Organisation{Name: name, LegalName: name, Roles: roles, AdminM: m, Profiles: []uint64{}}
		if roles == ledger.RoleVendor {
			o.Profiles, o.QuotaDay, o.QuotaTotal = []uint64{1}, q.Day, q.Total
		}
		for i := range admins {
			o.AdminKeys = append(o.AdminKeys, c.SPKI(fmt.Sprintf("%s/admin-%d", name, i+1)))
		}
		f.Organisations = append(f.Organisations, o)
	}
	line := func(owner, key string) {
		f.LineKeys = append(f.LineKeys, ledger.GenesisLineKey{
			Owner:  owner,
			Signer: c.Signer(key),
			LineKey: ledger.LineKey{
				SPKI:       c.SPKI(key),
				Profiles:   []uint64{1},
				Rights:     ledger.RightPublish | ledger.RightSuspend,
				QuotaDay:   q.Day,
				QuotaTotal: q.Total,
			},
		})
	}
	var gov []ledger.Signer
	for i := range members {
		name := "ca-" + string(rune('a'+i))
		org(name, ledger.RoleMember, 1, 1)
		m := ledger.GenesisMember{Name: name, Keys: map[uint64][]byte{}}
		for p, k := range keyNames {
			m.Keys[p] = c.SPKI(name + "/" + k)
		}
		f.Members = append(f.Members, m)
		gov = append(gov, c.Signer(name+"/governance"))
	}
	org("acme-cells", ledger.RoleVendor, 3, 2)
	org("other-cells", ledger.RoleVendor, 1, 1)
	org("op-one", ledger.RoleOperator, 1, 1)
	f.Namespaces = []ledger.GenesisNamespace{
		{Owner: "acme-cells", Type: ledger.NamespaceSerial, Value: "ACME-"},
		{Owner: "acme-cells", Type: ledger.NamespaceDNS, Value: "acme-cells.example"},
		{Owner: "other-cells", Type: ledger.NamespaceSerial, Value: "OTHER-"},
		{Owner: "other-cells", Type: ledger.NamespaceDNS, Value: "other-cells.example"},
	}
	line("acme-cells", "acme-cells/line")
	line("acme-cells", "acme-cells/line-2")
	line("other-cells", "other-cells/line")
	return f, gov
}

// WithoutGenesis returns a consortium that has keys but no genesis block.
func WithoutGenesis(seed uint64) *Consortium {
	return &Consortium{Seed: seed, mu: new(sync.Mutex), keys: map[string]ed25519.PrivateKey{}}
}

// Bootstrap creates a consortium with large quotas.
func Bootstrap(seed uint64, members int) *Consortium {
	c := WithoutGenesis(seed)
	f, gov := c.GenesisConfig(members, Quotas{Day: 1_000_000, Total: 100_000_000})
	if err := c.Use(f, gov); err != nil {
		panic(err)
	}
	return c
}

// Use creates the consortium's genesis block from f.
func (c *Consortium) Use(f *ledger.GenesisConfig, gov []ledger.Signer) error {
	raw, err := ledger.BuildGenesis(*f, gov, c.Key("ca-a/block"))
	if err != nil {
		return err
	}
	b, err := ledger.ParseBlock(raw)
	if err != nil {
		return err
	}
	c.Genesis, c.Channel = raw, b.Txs[0].ID
	_, args, err := ledger.ParseBody(b.Txs[0].Bodies[0])
	if err != nil {
		return err
	}
	c.orgs = map[string]ledger.OrgID{}
	for i, o := range f.Organisations {
		c.orgs[o.Name] = ledger.RecordID(ledger.GenesisSeed(f.Nonce), uint16(1+i))
	}
	founds := args.(*ledger.Consortium)
	c.Set, err = ledger.ParseMemberSet(founds.MemberSet)
	return err
}

// Org returns the ID of an organisation that was registered in genesis.
func (c *Consortium) Org(name string) ledger.OrgID { return c.orgs[name] }

// Device returns a self-signed certificate for the key "device/<serial>". Each variant gives a different certificate
// for the same device and key.
func (c *Consortium) Device(serial, suffix string, variant int) []byte {
	return c.DeviceKey(serial, suffix, "device/"+serial, variant)
}

// DeviceKey is like Device, but uses the named key.
func (c *Consortium) DeviceKey(serial, suffix, key string, variant int) []byte {
	name, err := ca.DefaultName(serial, suffix)
	if err != nil {
		panic(err)
	}
	p, _ := profile.ByID(1)
	var k crypto.Signer = c.Key(key)
	der, err := ca.SelfIssue(ca.SelfIssueConfig{Profile: p, Key: k, Serial: serial, DNSNames: []string{name},
		NotBefore: Start.Add(-time.Duration(variant) * time.Hour), Rand: newStream(c.Seed, key, variant)})
	if err != nil {
		panic(err)
	}
	return der
}

// stream is an endless, deterministic source of pseudorandom bytes.
type stream struct {
	state [32]byte
	left  []byte
}

func newStream(seed uint64, name string, variant int) *stream {
	return &stream{state: sha256.Sum256(fmt.Appendf(nil, "%d|%s|%d", seed, name, variant))}
}

func (s *stream) Read(p []byte) (int, error) {
	for n := range p {
		if len(s.left) == 0 {
			s.state = sha256.Sum256(s.state[:])
			s.left = append([]byte{}, s.state[:]...)
		}
		p[n], s.left = s.left[0], s.left[1:]
	}
	return len(p), nil
}

// TxOptions are the optional settings of a transaction.
type TxOptions struct {
	Mode    ledger.Mode
	Nonce   uint64
	Channel *ledger.Hash // default: the consortium's
	Expires time.Time    // default: an hour after now
	Purpose ledger.Purpose
	Work    uint64 // the work limit of each operation; default: what the proposals need
	Weight  uint64 // the declared signature weight; default: what the operations need
	Before  uint64 // see ledger.Tx
}

// Tx returns an encoded transaction, signed by the named keys.
func (c *Consortium) Tx(now time.Time, o TxOptions, bodies [][]byte, signers ...string) []byte {
	tx := ledger.Tx{
		Channel: c.Channel,
		Expires: ledger.MillisOf(now.Add(time.Hour)),
		Mode:    o.Mode,
		Work:    cmp.Or(o.Work, ledger.ProposalWork(bodies)),
	}
	tx.Weight = o.Weight
	tx.Before = o.Before
	binary.BigEndian.PutUint64(tx.Nonce[:], o.Nonce)
	if o.Channel != nil {
		tx.Channel = *o.Channel
	}
	if !o.Expires.IsZero() {
		tx.Expires = ledger.MillisOf(o.Expires)
	}
	if o.Purpose == "" {
		o.Purpose = ledger.ForLedger
	}
	s, err := ledger.SignTx(tx, bodies, o.Purpose, c.Signers(signers...)...)
	if err != nil {
		panic(err)
	}
	return s.Encode()
}

// Publish returns the operation body that publishes a certificate under the small-cell profile.
func Publish(der []byte) []byte {
	return ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: der})
}

// Prove returns a device's proof of possession for a lifecycle operation by an organisation.
func (c *Consortium) Prove(step ledger.LifecycleStep, device string, org ledger.OrgID) (alg int64, sig []byte) {
	s := c.Signer("device/" + device)
	sig, err := s.SignCOSE(ledger.ProofMessage(c.Channel, org, step))
	if err != nil {
		panic(err)
	}
	return s.Alg(), sig
}

// Change returns the operation body of a status change.
func Change(c ledger.StatusChange) []byte { return ledger.EncodeBody(ledger.OpStatus, c) }

// Block builds the block that follows the given channel record. The member ca-a proposes and signs it.
func (c *Consortium) Block(
	on record.Channel, now time.Time, view uint64, txs ...[]byte,
) (*ledger.Block, []byte, error) {
	return c.BlockBy("ca-a", nil, on, now, view, txs...)
}

// BlockBy is like Block, but the named member proposes it with its first block key. If opening is not nil, the block
// begins that log.
func (c *Consortium) BlockBy(
	member string, opening *ledger.SignedOpening, on record.Channel, now time.Time, view uint64, txs ...[]byte,
) (*ledger.Block, []byte, error) {
	return c.BlockOf(member+"/block", opening, on, now, view, txs...)
}

// BlockOf is like BlockBy, but uses the named block key.
func (c *Consortium) BlockOf(
	key string, opening *ledger.SignedOpening, on record.Channel, now time.Time, view uint64, txs ...[]byte,
) (*ledger.Block, []byte, error) {
	var in []*ledger.Parsed
	for _, raw := range txs {
		p, err := ledger.ParseSubmission(raw, ledger.ForLedger)
		if err != nil {
			return nil, nil, err
		}
		in = append(in, p)
	}
	log, opens := on.Log, []byte(nil)
	if opening != nil {
		o, err := opening.Decode()
		if err != nil {
			return nil, nil, err
		}
		log, opens = o.Log, opening.Encode()
	}
	h := &ledger.Header{
		Version:  ledger.HeaderVersion,
		Channel:  on.Channel,
		Log:      log,
		Height:   on.Height + 1,
		View:     view,
		Previous: on.Header,
		Payload:  ledger.PayloadHash(opens, in),
		Time:     max(ledger.MillisOf(now), on.Time+1),
		Proposer: ledger.Sum(c.SPKI(key)),
	}
	raw := ledger.EncodeBlock(ledger.SignHeader(h, c.Key(key)), opens, in)
	b, err := ledger.ParseBlock(raw)
	return b, raw, err
}
