package state_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// This file has the part of a random history that concerns batches, operators, contracts and the main channel.

// witnessSource is a contract that writes down what it sees of a key, so that a difference reaches the log.
const witnessSource = `
def look(key, der):
    device = pki.device(key)
    certified = pki.certificate(der)
    roles = pki.roles(key, "sensor", "op-one") + pki.roles(key, "sensor", "op-two")
    count = state.get("count", 0)
    state.put("count", count + 1)
    state.put("seen", [device and device.good, certified and certified.good, len(roles)])
    require(device or count % 3, 1, "this refusal must undo the writes")

command(look, key = bytes, der = bytes)
`

func look(key ledger.Hash, der []byte) []byte {
	arguments := testkit.Must(contract.EncodeValue(map[string]any{"key": key[:], "der": append([]byte{}, der...)}))
	return ledger.EncodeBody(ledger.OpCall, ledger.Call{Contract: "witness", Command: "look", Arguments: arguments})
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func (h *history) get(kind record.Kind, key []byte) ([]byte, error) {
	return h.store.Get(state.Key(kind, key))
}

// sign returns a transaction that declares enough work. signers has the names of keys, separated by spaces.
func (h *history) sign(signers string, bodies ...[]byte) []byte {
	o := ledgertest.TxOptions{Nonce: h.rng.Uint64(), Mode: ledger.Mode(h.rng.IntN(2))}
	o.Work = ledger.ProposalWork(bodies)
	if ledger.Announces(bodies[0], ledger.OpCall) {
		o.Work = 100_000
	}
	if !h.young() && h.rng.IntN(4) == 0 {
		o.Before = h.head.Size() - h.rng.Uint64N(200) // The transaction has waited as an offer.
	}
	tx := h.c.Tx(h.now, o, bodies, strings.Fields(signers)...)
	h.others = append(h.others, tx)
	return tx
}

// serviceTx returns a random transaction of an operator or an uploader. It names the same devices as tx does.
func (h *history) serviceTx() []byte {
	operator := pick(h.rng, "op-one", "op-two")
	admin, service := operator+"/admin-1", operator+"/service"
	serial := fmt.Sprintf("ACME-%d", len(h.past)/25+h.rng.IntN(20))
	key, der := ledger.Sum(h.c.SPKI("device/"+serial)), h.c.Device(serial, dns, 0)
	chip := fmt.Sprintf("ACME-%d", len(h.past)/100*4+h.rng.IntN(2)*2)
	foreign := h.operators.foreign(operator, chip, chip)
	switch h.rng.IntN(13) {
	case 0:
		second := ledgertest.Publish(h.c.Device(chip, dns, h.rng.IntN(3)))
		bodies := signedBatch(h, batchLine, currentLot(h), ledgertest.Publish(der), second)
		return h.sign(pick(h.rng, uploader, batchLine, service), bodies...)
	case 1:
		return h.sign(service, h.operators.request(operator, "", serial, nil),
			h.operators.forDevice(operator, serial, key, serial))
	case 2, 3:
		return h.sign(service, ledger.EncodeBody(ledger.OpForeign, foreign),
			h.operators.forDevice(operator, chip, foreign.ID(), pick(h.rng, chip, serial)))
	case 4:
		return h.sign(pick(h.rng, admin, service), changeForeign(foreign, randomChange(h)))
	case 5:
		return h.sign(pick(h.rng, admin, service), sensorRole(h, operator, key, h.rng.IntN(3) == 0))
	case 6:
		if h.young() {
			return h.sign(two, witnessRight(h, "op-two", false)) // The first tour needs op-one's right.
		}
		return h.sign(admin, witnessRight(h, operator, h.rng.IntN(4) == 0))
	case 7:
		if h.rng.IntN(4) == 0 {
			removal := ledger.Import{Organisation: h.orgs[operator], Certificate: der}
			return h.sign(service, ledger.EncodeBody(ledger.OpImport, removal))
		}
		return h.sign(service, importOf(h, operator, serial))
	case 8:
		if !h.young() {
			submitToMain(h, h.change(serial, randomChange(h)), acmeAdmins...)
			return h.sign(pick(h.rng, "ca-b/block", service), newestRelay(h))
		}
	case 9:
		if !h.young() {
			return randomBulkRevocation(h)
		}
	case 10:
		return h.sign(pick(h.rng, acme, quorum),
			ledger.EncodeBody(ledger.OpKeepStopped, ledger.KeepStopped{Target: key}))
	}
	return h.sign(service, look(key, der), look(pick(h.rng, key, foreign.ID()), nil))
}

// randomBulkRevocation mostly revokes a batch. Otherwise it hits op-two, and leaves op-one to go on.
func randomBulkRevocation(h *history) []byte {
	from := uint64(h.rng.IntN(len(h.all)))
	switch h.rng.IntN(24) {
	case 0:
		return h.sign(two, revokeLineKey(h.chain, "op-two/service", from, ledger.Superseded))
	case 1:
		return h.sign(two, revokeCA(h.chain, "op-two/ca", from))
	case 2:
		return h.sign(quorum, revokeOrganisation(h.chain, "op-two", from, ledger.Cessation))
	}
	m := ledger.Manifest{LineKey: h.c.Signer(batchLine).KeyID(), Nonce: [16]byte{currentLot(h) - 2}}
	return h.sign(pick(h.rng, acme, quorum), revokeBatch(m.Batch()))
}

// randomChange returns a random change of a key, without its target.
func randomChange(h *history) ledger.StatusChange {
	return pick(h.rng, onKey(ledger.Suspend, onHold), onKey(ledger.Resume, offHold),
		onKey(ledger.Revoke, ledger.Cessation), onKey(ledger.Revoke, ledger.KeyCompromise))
}

// currentLot returns the nonce of one of the current batches.
func currentLot(h *history) byte { return byte(len(h.past)/60 + h.rng.IntN(3)) }

// signedBatch returns a manifest that a line key has signed, followed by its publications.
func signedBatch(h *history, line string, nonce byte, publications ...[]byte) [][]byte {
	var digests []ledger.Hash
	for _, body := range publications {
		digests = append(digests, ledger.Sum(body))
	}
	m := &ledger.Manifest{Nonce: [16]byte{nonce}}
	testkit.Check(h.t, m.Sign(h.c.Signer(line), digests))
	return slices.Insert(publications, 0, ledger.EncodeBody(ledger.OpBatch, m))
}

// reworkSteps returns the two operations that replace the key k with that of a certificate.
func reworkSteps(h *history, line string, k *record.Key, der []byte) (approval, rekey []byte) {
	a, r := h.operators.reworkOf(k, ledgertest.Publish(der))
	a.LineKey, a.Nonce = h.c.Signer(line).KeyID(), [16]byte{1 + currentLot(h)}
	a.Before = h.head.Size()
	r.Rework.Batch = a.Batch()
	return approve(a), encodeStep(r)
}

func witnessRight(h *history, operator string, remove bool) []byte {
	return ledger.EncodeBody(ledger.OpCallRight, ledger.CallRightChange{
		Key: h.c.Signer(operator + "/service").KeyID(), Right: ledger.CallRight{Contract: "witness"}, Remove: remove,
	})
}

func sensorRole(h *history, operator string, key ledger.Hash, withdraw bool) []byte {
	return ledger.EncodeBody(ledger.OpAppoint, ledger.Appoint{
		Contract: "witness", Organisation: h.orgs[operator], Key: key, Role: "sensor", Withdraw: withdraw,
	})
}

// submitToMain submits an operation to the main channel, whose members then cosign. It returns the verdict's log index.
func submitToMain(h *history, body []byte, signers ...string) uint64 {
	at := max(ledger.MillisOf(h.now), h.main.State.Channel().Time+1).Time()
	tx := h.main.C.Tx(at, ledgertest.TxOptions{Nonce: h.rng.Uint64()}, [][]byte{body}, signers...)
	results := h.main.Block(at, facts, tx)
	h.main.Cosign(at, h.main.C.Set.Names()...)
	return results[0].Verdicts[0].LogIndex
}

// importOf publishes a device on the main channel, and returns its import. It has the same key on both channels.
func importOf(h *history, operator, serial string) []byte {
	der := h.c.Device(serial, dns, 0)
	index := submitToMain(h, ledgertest.Publish(der), batchLine)
	return ledger.EncodeBody(ledger.OpImport, ledger.Import{
		Organisation: h.orgs[operator], Certificate: der, Receipt: testkit.Must(h.main.Receipt(h.t.Context(), index)),
	})
}

// newestRelay returns the operation that relays the main channel's newest statuses.
func newestRelay(h *history) []byte {
	return ledger.EncodeBody(ledger.OpRelay, ledger.Relay{Status: testkit.Must(h.main.Status(h.t.Context(), 0)).Proof})
}
