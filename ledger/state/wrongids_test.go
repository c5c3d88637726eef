package state_test

import (
	"bytes"
	"maps"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// A specimen is something that an operation can name.
type specimen struct {
	id    ledger.Hash
	index uint64 // of the log entry that created it
	key   string // the name of its key, or of a key that belongs to it
}

// A zoo is a chain with one specimen of each kind.
type zoo struct {
	*operatorChain
	specimens map[string]specimen
}

func startZoo(t *testing.T) *zoo {
	doors := ledger.GenesisContract{Name: "doors", Source: []byte("def enter():\n    pass\n")}
	z := &zoo{operatorChain: startRivals(t, doors), specimens: map[string]specimen{}}
	add := func(kind, key string, index uint64) {
		z.specimens[kind] = specimen{ledger.Sum(z.c.SPKI(key)), index, key}
	}
	device := func(kind, serial string) { add(kind, "device/"+serial, z.publish(z.c.Device(serial, dns, 0))) }
	for _, key := range []string{"nobody", "acme-cells/line", serviceOne, one, govA, "ca-a/block", "op-one/ca"} {
		add(key, key, 1)
	}
	z.specimens["CA"] = specimen{ledger.Sum(z.cas["op-one"].DER), z.head.Size() - 1, "op-one/ca"}

	add("operator certificate", "device/operator", z.mustIssue("ACME-1", "operator"))
	add("rekeyed device", "device/ACME-1", z.identity)
	add("new key", "device/next", z.mustStep(z.rekey("ACME-1", "next"), "ACME-1", "device/ACME-1", "acme-cells/line"))
	device("device", "ACME-2")
	device("held device", "ACME-6")
	z.mustStep(&ledger.Transfer{To: z.org("op-one")}, "ACME-6", acme, one)
	device("retired device", "ACME-3")
	z.mustStep(&ledger.Retire{}, "ACME-3", acme)
	device("blocklisted device", "ACME-4")
	z.wantAccepted(z.change("ACME-4", onKey(ledger.Revoke, ledger.KeyCompromise)), acme)
	add("key revoked in advance", "device/early",
		z.wantAccepted(keyInAdvance(z.operatorChain, "op-one", "device/early", ledger.KeyCompromise), one))

	add("unproven key", "device/7", z.unproven(victim(), "7"))
	activation := z.deploy(victim(), "7", "op-one")[0]
	z.specimens["unproven record"] = specimen{z.unprovenID(victim(), "7"), activation, "device/7"}
	foreign := z.foreign("op-one", "OUT-1", "out")
	index := z.publishForeign(reason.Accepted, foreign, serviceOne)
	z.issueForeign(reason.Accepted, "op-one", foreign, "OUT-1")
	add("foreign key", "device/out", index)
	z.specimens["foreign record"] = specimen{foreign.ID(), index, "device/out"}

	m := &ledger.Manifest{}
	slice := z.slice(m, "acme-cells/line", "ACME-5")
	if code := uploadSlice(z.chain, slice, "acme-cells/line"); code != reason.Accepted {
		t.Fatalf("uploading a batch: %s", code)
	}
	batch := specimen{index: z.last("ACME-5") - 1, key: "acme-cells/line"}
	copy(batch.id[:], new(m.Batch())[:])
	z.specimens["batch"] = batch
	_, namespaces := z.ids()
	for kind, id := range map[string]ledger.OrgID{"organisation": z.org("op-one"), "namespace": namespaces["ACME-"]} {
		z.specimens[kind] = specimen{id: ledger.Hash(append(id[:], make([]byte, 16)...)), key: "nobody"}
	}
	return z
}

// changesNaming returns the status changes that name a specimen, also together with log indexes of other kinds.
func changesNaming(z *zoo, s specimen) (bodies [][]byte) {
	for _, c := range []ledger.StatusChange{
		{Action: ledger.Revoke, Reason: ledger.KeyCompromise}, {Action: ledger.Revoke, Reason: ledger.Cessation},
		{Action: ledger.Suspend, Reason: ledger.CertificateHold}, {Action: ledger.Resume, Reason: ledger.RemoveFromCRL},
	} {
		c.Target, c.SPKI = s.id, z.c.SPKI(s.key)
		for _, c.Scope = range []ledger.Scope{ledger.ScopeKey, ledger.ScopeCustody} {
			bodies = append(bodies, ledgertest.Change(c))
		}
		indexes := []uint64{s.index}
		if c.Reason == ledger.KeyCompromise {
			activation := z.specimens["unproven record"].index
			indexes = append(indexes, 0, z.identity, z.issued[0], z.issued[1], activation, 1<<63)
		}
		for _, index := range indexes {
			c.Scope, c.LogIndex = ledger.ScopeCertificate, &index
			bodies = append(bodies, ledgertest.Change(c))
		}
	}
	return bodies
}

// operationsNaming returns the other operations that can name a specimen, with the specimen in each place for an id.
func operationsNaming(z *zoo, s specimen) (bodies [][]byte) {
	add := func(op ledger.Op, args any) { bodies = append(bodies, ledger.EncodeBody(op, args)) }
	previous, operator, short := s.index, z.org("op-one"), ledger.OrgID(s.id[:])
	if k := testkit.Must(z.head.Key(s.id)); k != nil {
		previous = k.LastEvent()
	}
	for _, to := range []ledger.OrgID{z.org("op-two"), short} {
		add(ledger.OpTransfer, ledger.Transfer{Target: s.id, Previous: previous, To: to})
	}
	add(ledger.OpActivate, ledger.Activate{Target: s.id, Previous: previous, Attested: &ledger.Hash{1}})
	add(ledger.OpReturn, ledger.Return{Target: s.id, Previous: previous})
	add(ledger.OpRetire, ledger.Retire{Target: s.id, Previous: previous})
	rekey := byOwnerAlone(z.rekey("next", "third"))
	rekey.Target, rekey.Previous = s.id, previous
	rekey.Alg, rekey.Proof = z.c.Prove(rekey, "third", z.org("acme-cells"))
	add(ledger.OpRekey, rekey)
	rekey.CA = &s.id
	add(ledger.OpRekey, rekey)

	_, args, _ := ledger.ParseBody(z.certified(victim(), "8"))
	args.(*ledger.Publish).CA = &s.id
	add(ledger.OpPublish, args)
	add(ledger.OpIssue, ledger.Issue{CA: s.id, Certificate: certificateIn(z.request("op-one", "", "fresh", nil))})
	foreign := z.foreign("op-one", "OUT-2", "")
	foreign.SPKI = z.c.SPKI(s.key)
	add(ledger.OpForeign, foreign)
	add(ledger.OpRework, ledger.Rework{LineKey: s.id, Root: s.id, Before: s.index})
	add(ledger.OpBatch, ledger.Manifest{LineKey: s.id, Alg: ledger.AlgEdDSA, Signature: make([]byte, 64)})
	for scope, size := range map[ledger.Scope]int{
		ledger.ScopeBatch: 20, ledger.ScopeLineKey: 32, ledger.ScopeCA: 32, ledger.ScopeOrganisation: 16,
	} {
		add(ledger.OpBulkRevocation, ledger.BulkRevocation{Scope: scope, Target: s.id[:size], Reason: ledger.Cessation})
	}
	for _, withdraw := range []bool{false, true} {
		add(ledger.OpAppoint, ledger.Appoint{
			Contract: "doors", Organisation: operator, Key: s.id, Role: "sensor", Withdraw: withdraw,
		})
		add(ledger.OpCallRight, ledger.CallRightChange{
			Key: s.id, Right: ledger.CallRight{Contract: "doors"}, Remove: withdraw,
		})
	}
	add(ledger.OpAppoint, ledger.Appoint{Contract: "doors", Organisation: short, Key: s.id, Role: "sensor"})
	add(ledger.OpWithdraw, ledger.Withdraw{Proposal: s.index})
	add(ledger.OpOrganisationChange, ledger.OrganisationChange{Organisation: short, LegalName: new("Renamed")})
	add(ledger.OpLineKey, lineOf(z.chain, z.org("acme-cells"), s.key, short))
	add(ledger.OpCA, z.registration(operator, z.cas["op-two"].DER, "op-two/ca", short))
	return append(bodies, vote(s.index, s.id, ledger.Approve), end(short), newDNS(short, "new.example"),
		ledger.EncodeBody(ledger.OpRelease, ledger.Release{Organisation: short}),
		z.forDevice("op-one", "OUT-1", s.id, "fresh"), z.forDevice("op-one", "ACME-1", s.id, "fresh"),
		inAdvance(operator, ledger.ScopeKey, s.id, onHold), inAdvance(operator, ledger.ScopeCertificate, s.id, onHold))
}

// certificateAt returns the certificate that a log entry publishes, or nil.
func certificateAt(z *zoo, index uint64) []byte {
	if entry := testkit.Must(ledger.ParseEntry(z.all[index])); entry.Op != nil {
		_, args, _ := ledger.ParseBody(entry.Op.Body)
		if issue, ok := args.(*ledger.Issue); ok {
			return issue.Certificate
		} else if p := ledger.PublicationOf(args); p != nil {
			return p.Certificate
		}
	}
	return nil
}

// survives executes one operation without making its block final, and reports whether the ledger accepted it.
func survives(z *zoo, t *testing.T, body []byte, signers string) (accepted bool) {
	op, args, _ := ledger.ParseBody(body)
	defer func() {
		if p := recover(); p != nil {
			t.Fatalf("%s %+v by %s panics: %v\n%s", op, args, signers, p, debug.Stack())
		}
	}()
	x, err := state.Execute(z.head, z.next(z.tx([][]byte{body}, strings.Fields(signers)...)), facts)
	if err != nil {
		t.Fatalf("%s %+v by %s stops the execution: %v", op, args, signers, err)
	}
	if len(x.Results) == 0 || x.Results[0].Verdicts[0].Code != reason.Accepted {
		return false
	}
	folded, err := state.Fold(z.head, x.Entries)
	if err != nil || !maps.EqualFunc(folded.Writes(), x.State.Writes(), bytes.Equal) {
		t.Fatalf("the entries of %s %+v by %s lead to another state (error: %v)", op, args, signers, err)
	}
	return true
}

// TestIDsOfTheWrongKind names every kind of record in every operation that takes an id, as every kind of signer. All
// ids are hashes, so the sender chooses which record a rule finds. A rule may refuse that, but a panic or an error
// would stop every member.
func TestIDsOfTheWrongKind(t *testing.T) {
	testtier.Slow(t)
	z, accepted := startZoo(t), map[ledger.Op]int{}
	for kind, s := range z.specimens {
		t.Run(kind, func(t *testing.T) {
			others := operationsNaming(z, s)
			for _, body := range append(changesNaming(z, s), others...) {
				for _, signers := range []string{
					acme, "acme-cells/line", one, serviceOne, acme + " " + one + " " + two, quorum, s.key,
				} {
					if op, _, _ := ledger.ParseBody(body); survives(z, t, body, signers) {
						accepted[op]++
					}
				}
			}
			for _, body := range others {
				survives(z, t, ledger.EncodeBody(ledger.OpPropose, z.proposal(1, body)), govA)
			}
			for _, organisation := range []string{"acme-cells", "op-one", "nobody"} {
				testkit.Check(t, state.AskHost(z.head, "doors", organisation, s.id, certificateAt(z, s.index)))
			}
		})
	}
	// An operation that is always refused would have tested only its first check.
	for _, op := range []ledger.Op{
		ledger.OpStatus, ledger.OpAdvanceStatus, ledger.OpTransfer, ledger.OpReturn, ledger.OpRetire, ledger.OpRekey,
		ledger.OpIssue, ledger.OpForeign, ledger.OpBulkRevocation, ledger.OpAppoint, ledger.OpLineKey,
		ledger.OpActivate, ledger.OpCallRight, ledger.OpRework,
	} {
		if accepted[op] == 0 {
			t.Errorf("no operation %s was accepted", op)
		}
	}
}
