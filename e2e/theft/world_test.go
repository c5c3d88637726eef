//go:build e2e

package theft

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"log/slog"
	"math/big"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

// The organisations. Each is a vendor and an operator, and the owner is also one of two to four members.
const (
	owner      = "ca-d"
	partner    = "op-one" // is honest; it roams with the owner and sells devices to it
	accomplice = "other-cells"
)

// A key is a name from which ledgertest derives it. Spaces separate the keys that sign together.
const proposer = "ca-a/governance"

// The owner's limits are small, so that a thief can use them up.
const (
	quota        = 100
	allowanceMiB = 1
)

// beyondTheLog is the index with which a bulk revocation keeps everything.
const beyondTheLog = 999_999_999_999

// door is a contract that only a key with a role from the owner can open.
const door = `load("lib.star", "require_role")
def enter():
    require_role("guard", by = "ca-d")
command(enter)
`

func plmn(org string) string {
	return map[string]string{owner: "001-01", partner: "001-02", accomplice: "001-03"}[org]
}

// A world is a ledger in memory, with what the owner knows.
type world struct {
	t       *testing.T
	rng     *rand.Rand
	c       *ledgertest.Consortium
	facts   state.Facts
	roaming *slicing.Follower // the partner's
	others  []string          // the members apart from the owner

	mu  sync.Mutex // guards log against the partner's requests
	log *ledgertest.Chronicle

	now     time.Time
	delay   time.Duration // of proposals that grant privileges
	counter uint64
	trace   []string
	worked  map[string]bool        // the moves and steps that have taken effect
	names   map[ledger.Hash]string // of the keys, by id
	secret  []string               // the owner's new keys that no transaction has shown yet

	// The owner's current keys. Two of its three admins must sign, and the third is spareAdmin.
	admins, spareAdmin, line, service, ca, token string
	generation                                   int // of the member's keys

	devices []*device           // those that the owner has made
	person  string              // the id of the owner's newest subscriber
	bought  *device             // from the partner
	links   map[slicing.ID]bool // whether each link must be alive
	thief   *thief              // nil unless a key is stolen
}

// A device is named by its first record, from which rekeys lead to the current one.
type device struct {
	vendor, serial string
	first          ledger.Hash
}

func newWorld(t *testing.T, seed uint64, members int, facts state.Facts, worked map[string]bool) *world {
	w := &world{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), c: ledgertest.WithoutGenesis(seed), facts: facts,
		now: ledgertest.Start, worked: worked, names: map[ledger.Hash]string{}, links: map[slicing.ID]bool{},
		admins: "ca-d/admin-1 ca-d/admin-2", spareAdmin: "ca-d/admin-3", generation: 1,
		line: "ca-d/line", service: "ca-d/service", ca: "ca-d/ca",
		others: []string{"ca-a", "ca-b", "ca-c"}[:members-1],
	}
	w.found()
	w.follow()
	for _, org := range []string{owner, partner, accomplice} {
		admins := org + "/admin-1"
		if org == owner {
			admins = w.admins
		}
		w.must(admins, w.registerKey(org, org+"/line", lineRights))
		w.must(admins, w.registerKey(org, org+"/service", serviceRights))
		w.must(admins, w.appoint(org, "slicing", org+"/service", "anchor"))
		w.must(admins, w.registerCA(org, org+"/ca"))
		w.must(org+"/service", w.anchor(org, org+"/ca"))
	}
	if w.rng.IntN(2) == 0 {
		delay := ledger.Millis(time.Minute.Milliseconds())
		w.vote(0, ledger.EncodeBody(ledger.OpParameters, ledger.Parameters{Version: 1, Delay: delay}))
		w.delay = time.Minute
	}
	w.replaceTokenKeys()
	return w
}

// found creates the ledger.
func (w *world) found() {
	config, governance := w.c.GenesisConfig(4, ledgertest.Quotas{})
	config.Namespaces, config.LineKeys = nil, nil
	config.Members = slices.Delete(config.Members, len(w.others), 3)
	governance = slices.Delete(governance, len(w.others), 3)
	config.Quorum = uint64(2*len(config.Members)/3 + 1)
	for i := range config.Organisations {
		o := &config.Organisations[i]
		if plmn(o.Name) == "" {
			continue
		}
		o.Roles |= ledger.RoleVendor | ledger.RoleOperator
		o.Profiles, o.QuotaDay, o.QuotaTotal = []uint64{1}, 100_000, 100_000
		if o.Name == owner {
			o.AdminKeys = append(o.AdminKeys, w.c.SPKI("ca-d/admin-2"), w.c.SPKI("ca-d/admin-3"))
			o.AdminM, o.QuotaDay, o.QuotaTotal, o.AllowanceMiB = 2, quota, quota, allowanceMiB
		}
		config.Namespaces = append(config.Namespaces, []ledger.GenesisNamespace{
			{Owner: o.Name, Type: ledger.NamespaceSerial, Value: strings.ToUpper(o.Name) + "-"},
			{Owner: o.Name, Type: ledger.NamespaceDNS, Value: o.Name + ".example"},
			{Owner: o.Name, Type: ledger.NamespacePLMN, Value: strings.Replace(plmn(o.Name), "-", "0", 1)},
		}...)
	}
	config.Contracts = []ledger.GenesisContract{
		{Name: "slicing", Source: []byte(standard.Slicing)},
		{Name: "endpoints", Source: []byte(standard.Endpoints)},
		{Name: "persons", Source: []byte(standard.Persons)},
		{Name: "door", Source: []byte(door)},
	}
	testkit.Check(w.t, w.c.Use(config, governance))
	w.log = ledgertest.NewChronicle(w.c)
}

// follow connects the partner's view of anchors and links to the ledger.
func (w *world) follow() {
	quiet := slog.New(slog.DiscardHandler)
	handler := api.New(api.Config{Channel: "main", Reader: w.log, Epochs: w.log, Logger: quiet})
	node := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		w.mu.Lock()
		defer w.mu.Unlock()
		handler.ServeHTTP(rw, r)
	}))
	w.t.Cleanup(node.Close)
	now := func() time.Time { return w.now }
	c := testkit.Must(client.New(client.Config{Nodes: []string{node.URL}, Policy: w.c.Set.PolicyUntil(0, 0), Now: now}))
	w.roaming = testkit.Must(slicing.OpenFollower(slicing.FollowerConfig{
		Client: c, Store: slicing.Store(w.t.TempDir()), Name: "partner", MaxAge: time.Hour, Log: quiet, Now: now,
	}))
	w.t.Cleanup(func() { testkit.Check(w.t, w.roaming.Close()) })
}

// view returns what the partner sees now.
func (w *world) view() *slicing.View {
	w.mu.Lock()
	members := testkit.Must(w.log.State.Members())
	w.log.Elect(members)
	w.log.Cosign(w.now, members.Names()[:members.Quorum]...)
	w.mu.Unlock()
	testkit.Check(w.t, w.roaming.Update(w.t.Context()))
	return w.roaming.View()
}

func (w *world) note(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf("%6d  ", w.log.State.Size())+fmt.Sprintf(format, args...))
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("breach: %s\n%s", fmt.Sprintf(format, args...), strings.Join(w.trace, "\n"))
}

func (w *world) next() uint64 {
	w.counter++
	return w.counter
}

func (w *world) id(key string) ledger.Hash { return ledger.Sum(w.c.SPKI(key)) }

// newKey generates a key for the owner, the partner or the thief.
func (w *world) newKey(holder string) string {
	key := fmt.Sprintf("%s-%d", holder, w.next())
	w.names[w.id(key)] = key
	if holder == owner {
		w.secret = append(w.secret, key)
	}
	return key
}

// submit executes a block with one transaction, and returns the result of its first operation.
func (w *world) submit(signers string, bodies ...[]byte) ledger.Verdict {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now = w.now.Add(time.Millisecond)
	options := ledgertest.TxOptions{Nonce: w.next()}
	if ledger.Announces(bodies[0], ledger.OpCall) {
		options.Work = contract.MaxCallWork
	}
	if bytes.Equal(bodies[0], junk()) {
		options.Weight = ledger.MaxWeight // It counts against the allowance, so a flood needs few operations.
	}
	raw := w.c.Tx(w.now, options, bodies, strings.Fields(signers)...)
	tx := testkit.Must(ledger.ParseSubmission(raw, ledger.ForLedger))
	// An honest leader orders only what passes this check.
	refusal := testkit.Must(state.CheckTransaction(w.log.State, tx, ledger.MillisOf(w.now), w.facts))
	if refusal != nil {
		return ledger.Verdict{Code: refusal.Code}
	}
	return w.log.Block(w.now, w.facts, raw)[0].Verdicts[0]
}

// must submits an honest operation, after the thief has seen it and reacted. The ledger must accept the operation, or
// refuse it with one of the expected codes.
func (w *world) must(signers string, body []byte, expected ...reason.Code) ledger.Verdict {
	w.t.Helper()
	if w.thief != nil {
		w.thief.reactTo(body)
	}
	v := w.submit(signers, body)
	if v.Code != reason.Accepted && !slices.Contains(expected, v.Code) {
		op, _, _ := ledger.ParseBody(body)
		w.fail("the ledger refuses an honest %s by %s with %s", op, signers, v.Code)
	}
	return v
}

// needsEverybody reports whether the quorum is all members, which it is with up to three.
func (w *world) needsEverybody() bool { return len(w.others) < 3 }

// otherKeys returns the governance keys of the other members.
func (w *world) otherKeys() string { return strings.Join(w.others, "/governance ") + "/governance" }

// quorum returns the governance keys of a quorum. It includes the owner's only if it must.
func (w *world) quorum() string {
	if w.needsEverybody() {
		return w.otherKeys() + " " + w.governance()
	}
	return w.otherKeys()
}

// vote has a quorum decide on an operation, and waits until it has taken effect.
func (w *world) vote(delay time.Duration, body []byte) { w.voteBy(w.quorum(), delay, body, nil) }

// voteBy is like vote for the given governance keys, and their signatures on a member set.
func (w *world) voteBy(voters string, delay time.Duration, body []byte, signatures []ledger.MemberSignature) {
	proposal := w.propose(delay, body)
	index := w.must(proposer, proposal).LogIndex
	w.must(voters, ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal: index, Choice: ledger.Approve, Digest: ledger.Sum(proposal), Signatures: signatures,
	}))
	if delay > 0 {
		if w.thief != nil {
			w.thief.reactTo(body)
		}
		w.now = w.now.Add(delay)
		w.submit(proposer, junk()) // A proposal takes effect in the next block.
	}
	if p := w.proposals()[index]; p.State != ledger.ProposalInForce {
		w.fail("an approved proposal is %s: %s", p.State, p.Code)
	}
}

// setState has the members suspend, reactivate or end an organisation.
func (w *world) setState(org string, to ledger.OrgState) {
	var delay time.Duration
	if to == ledger.OrgActive {
		delay = w.delay
	}
	change := ledger.OrganisationChange{Organisation: w.c.Org(org), State: &to}
	w.vote(delay, ledger.EncodeBody(ledger.OpOrganisationChange, change))
}

// records decodes the ledger's records of a kind whose keys have a prefix.
func records[T any](w *world, kind record.Kind, prefix []byte) map[string]T {
	all := map[string]T{}
	for r, err := range w.log.Records(w.t.Context(), kind, prefix, nil) {
		testkit.Check(w.t, err)
		var value T
		testkit.Check(w.t, ledger.Decode(r.Value, &value))
		all[string(r.Key)] = value
	}
	return all
}

func (w *world) organisation(name string) record.Org {
	id := w.c.Org(name)
	return records[record.Org](w, record.KindOrg, id[:])[string(id[:])]
}

func (w *world) proposals() map[uint64]record.Proposal {
	all := map[uint64]record.Proposal{}
	for key, p := range records[record.Proposal](w, record.KindProposal, nil) {
		all[new(big.Int).SetBytes([]byte(key)).Uint64()] = p
	}
	return all
}

// endpoints returns the owner's URLs and token keys.
func (w *world) endpoints() *endpoints.Record {
	key := record.ContractKey("endpoints", []byte(owner))
	stored := records[record.Value](w, record.KindValue, key)[string(key)].Value
	if stored == nil {
		return new(endpoints.Record)
	}
	return testkit.Must(endpoints.Decode(stored))
}

func (w *world) status(index uint64) ledger.Status {
	chunk := testkit.Must(w.log.State.Chunk(index / ledger.ChunkEntries))
	return chunk.Get(index)
}

// current returns the record of a device's current key.
func (w *world) current(d *device) *record.Key {
	k := testkit.Must(w.log.State.Key(d.first))
	for k.Successor != nil {
		k = testkit.Must(w.log.State.Key(*k.Successor))
	}
	return k
}

func (w *world) newDevice(vendor, key string) *device {
	return &device{vendor: vendor, serial: fmt.Sprintf("%s-%d", strings.ToUpper(vendor), w.next()), first: w.id(key)}
}

func (w *world) governance() string {
	return ledgertest.KeyName(owner, ledger.KeyGovernance, w.generation)
}

// The remaining functions return the bodies of operations.

const (
	lineRights    = ledger.RightPublish | ledger.RightSuspend
	serviceRights = ledger.AllRights &^ lineRights
)

// junk is an operation that the ledger always refuses.
func junk() []byte { return ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{}) }

func (w *world) sign(key string, message []byte) (alg int64, signature []byte) {
	signer := w.c.Signer(key)
	return signer.Alg(), testkit.Must(signer.SignCOSE(message))
}

func (w *world) registerKey(org, key string, rights uint64) []byte {
	l := ledger.LineKey{
		Owner: w.c.Org(org), SPKI: w.c.SPKI(key), Rights: rights, Coverage: ledger.AllNamespaces,
		QuotaDay: ledger.OwnerQuota, QuotaTotal: ledger.OwnerQuota,
	}
	if rights == serviceRights {
		l.Calls = []ledger.CallRight{{Contract: "slicing"}, {Contract: "endpoints"}, {Contract: "door"}}
		l.Roles = []ledger.InitialRole{{Contract: "slicing", Role: "link"}, {Contract: "endpoints", Role: "identity"}}
		l.Calls = append(l.Calls, ledger.CallRight{Contract: "persons"})
		l.Roles = append(l.Roles, ledger.InitialRole{Contract: "persons", Role: "identity"})
	}
	l.Alg, l.Possession = w.sign(key, ledger.PossessionMessage(l.Owner, l.SPKI))
	return ledger.EncodeBody(ledger.OpLineKey, l)
}

func (w *world) registerCA(org, key string) []byte {
	ca := ledger.CA{Owner: w.c.Org(org), Certificate: w.c.Authority(key).DER, Coverage: ledger.AllNamespaces}
	ca.Alg, ca.Possession = w.sign(key, ledger.CAMessage(ca.Owner, ca.Certificate))
	return ledger.EncodeBody(ledger.OpCA, ca)
}

// setAdmins makes the kept and the added keys the owner's admins, of whom two must sign.
func (w *world) setAdmins(kept, added string) []byte {
	change := ledger.OrganisationChange{Organisation: w.c.Org(owner), AdminM: 2}
	for key := range strings.FieldsSeq(kept) {
		change.Admins = append(change.Admins, ledger.Admin{SPKI: w.c.SPKI(key)})
	}
	for key := range strings.FieldsSeq(added) {
		admin := ledger.Admin{SPKI: w.c.SPKI(key)}
		admin.Alg, admin.Possession = w.sign(key, ledger.AdminMessage(change.Organisation, admin.SPKI))
		change.Admins = append(change.Admins, admin)
	}
	return ledger.EncodeBody(ledger.OpOrganisationChange, change)
}

// bulkRevoke revokes a key, a CA or an organisation.
func (w *world) bulkRevoke(scope ledger.Scope, name string, from uint64) []byte {
	key, org := w.id(name), w.c.Org(name)
	revocation := ledger.BulkRevocation{Scope: scope, Target: key[:], From: from, Reason: ledger.PrivilegeWithdrawn}
	if scope == ledger.ScopeOrganisation {
		revocation.Target = org[:]
	}
	return ledger.EncodeBody(ledger.OpBulkRevocation, revocation)
}

func (w *world) propose(delay time.Duration, body []byte) []byte {
	return ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
		Title: fmt.Sprint(w.next()), Bodies: [][]byte{body}, Expires: ledger.MillisOf(w.now.AddDate(0, 1, 0)),
		Delay: ledger.Millis(delay.Milliseconds()),
	})
}

// proposeContract is a proposal that both a member and an organisation's admins may make.
func (w *world) proposeContract() []byte {
	return w.propose(w.delay, ledger.EncodeBody(ledger.OpDeploy, ledger.Deploy{
		Name: fmt.Sprint("door-", w.next()), Version: 1, Parts: []ledger.Hash{ledger.Sum([]byte(door))},
	}))
}

func (w *world) appoint(org, in, key, role string) []byte {
	appointment := ledger.Appoint{Contract: in, Organisation: w.c.Org(org), Key: w.id(key), Role: role}
	return ledger.EncodeBody(ledger.OpAppoint, appointment)
}

func call(name, command string, arguments map[string]any) []byte {
	return ledger.EncodeBody(ledger.OpCall, testkit.Must(client.NewCall(name, command, "", arguments)))
}

// cosigned adds a key's signature to a call that an organisation will submit.
func (w *world) cosigned(body []byte, key, submitter string) []byte {
	_, args, _ := ledger.ParseBody(body)
	c := args.(*ledger.Call)
	c.Business = fmt.Sprint(w.next())
	c.Signed = &ledger.Signed{Submitter: submitter, Expires: ledger.MillisOf(w.now.Add(time.Hour))}
	testkit.Check(w.t, c.Sign(w.c.Channel, w.c.Signer(key), w.c.SPKI(key)))
	return ledger.EncodeBody(ledger.OpCall, c)
}

func (w *world) anchor(org, ca string, above ...any) []byte {
	return call("slicing", "anchor", map[string]any{"plmn": plmn(org), "ca": w.c.Authority(ca).DER, "above": above})
}

// link is a new link that a key signs for the owner, and that the other side must submit.
func (w *world) link(key, other string) (slicing.ID, []byte) {
	id := ledger.Sum(fmt.Append(nil, w.next()))
	body := call("slicing", "link", map[string]any{"id": id[:], "visited": plmn(owner), "home": plmn(other)})
	return slicing.ID(id), w.cosigned(body, key, other)
}

func changeLink(command string, id slicing.ID) []byte {
	return call("slicing", command, map[string]any{"id": id[:]})
}

func enrol(person string) []byte {
	return call("persons", "enrol", map[string]any{"id": person, "commitment": make([]byte, 32)})
}

func portOut(person, to string) []byte {
	return call("persons", "port_out", map[string]any{"id": person, "version": 1, "to": to, "expires": int64(1 << 40)})
}

func portIn(person string) []byte {
	return call("persons", "port_in", map[string]any{"id": person, "version": 2, "commitment": make([]byte, 32)})
}

func jwk(id, key string) any {
	return map[string]any{"kid": id, "kty": "OKP", "crv": "Ed25519", "x": key}
}

func (w *world) selfIssued(d *device, key string) []byte {
	return w.c.DeviceKey(d.serial, d.vendor+".example", key, 0)
}

func (w *world) caIssued(d *device, key, ca string) []byte {
	return w.c.Issue(w.c.Authority(ca), int64(w.next()), d.serial, d.vendor+".example", key)
}

// issue publishes an operator certificate for one of an organisation's own names.
func (w *world) issue(org, ca, key string) []byte {
	authority := w.c.Authority(ca)
	der := authority.Sign(&x509.Certificate{
		SerialNumber: big.NewInt(int64(w.next())), Subject: pkix.Name{Organization: []string{org}},
		NotBefore: w.now, NotAfter: w.now.AddDate(0, 1, 0), DNSNames: []string{"www." + org + ".example"},
		KeyUsage: x509.KeyUsageDigitalSignature,
	}, w.c.Key(key).Public())
	return ledger.EncodeBody(ledger.OpIssue, ledger.Issue{CA: ledger.Sum(authority.DER), Certificate: der})
}

func (w *world) foreign(org, key string) []byte {
	return ledger.EncodeBody(ledger.OpForeign, ledger.Foreign{
		Operator: w.c.Org(org), Vendor: "foreign-cells", Serial: fmt.Sprintf("%.4x", w.id(key)),
		Profile: 1, SPKI: w.c.SPKI(key),
	})
}

// rekey gives a device a new key. old is the current key if that signs. ca is empty for a self-issued certificate.
func (w *world) rekey(d *device, key, old, ca string) []byte {
	k := w.current(d)
	step := &ledger.Rekey{Profile: 1, Target: k.ID, Previous: k.LastEvent(), Evidence: &ledger.Hash{1}}
	step.Certificate = w.selfIssued(d, key)
	if ca != "" {
		step.Certificate, step.CA = w.caIssued(d, key, ca), new(ledger.Sum(w.c.Authority(ca).DER))
	}
	if old != "" {
		step.SPKI = w.c.SPKI(old)
	}
	step.Alg, step.Proof = w.sign(key, ledger.ProofMessage(w.c.Channel, k.Owner, step))
	return ledger.EncodeBody(ledger.OpRekey, step)
}

func (w *world) transfer(d *device, to string) []byte {
	k := w.current(d)
	return ledger.EncodeBody(ledger.OpTransfer, ledger.Transfer{Target: k.ID, Previous: k.LastEvent(), To: w.c.Org(to)})
}

func (w *world) activate(d *device) []byte {
	k := w.current(d)
	step := ledger.Activate{Target: k.ID, Previous: k.LastEvent(), Attested: &ledger.Hash{1}, Independent: true}
	return ledger.EncodeBody(ledger.OpActivate, step)
}

// change changes the status of a device's key, of its first certificate or of its activation.
func (w *world) change(d *device, action ledger.Action, scope ledger.Scope) ledger.StatusChange {
	k := w.current(d)
	c := ledger.StatusChange{Action: action, Scope: scope, Target: k.ID, Reason: ledger.Cessation}
	switch {
	case action == ledger.Suspend:
		c.Reason = ledger.CertificateHold
	case action == ledger.Resume:
		c.Reason = ledger.RemoveFromCRL
	case scope == ledger.ScopeKey:
		c.Reason = ledger.KeyCompromise
	}
	if scope == ledger.ScopeCertificate {
		c.LogIndex = &k.Certificates[0].LogIndex
	}
	return c
}
