package verify_test

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// operationSamples returns arguments for every operation. The samples of an operation that verifiers read must be
// valid, and must together set every field. The others only need the right type.
func operationSamples(der []byte) map[ledger.Op][]any {
	h, proof := ledger.Hash{1}, make([]byte, 64)
	return map[ledger.Op][]any{
		ledger.OpPublish: {&ledger.Publish{Profile: 1, Certificate: der, CA: &h, Attested: true},
			&ledger.Publish{Profile: 1, Commitment: &h}},
		ledger.OpStatus: {&ledger.StatusChange{
			Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: h, LogIndex: new(uint64(1)),
			Reason: ledger.Superseded, Invalidity: new(ledger.Millis(1)), Previous: new(uint64(1)), SPKI: []byte{1},
		}},
		ledger.OpRekey: {&ledger.Rekey{
			Profile: 1, Certificate: der, Target: h, Previous: 1, Alg: -8, Proof: proof, SPKI: []byte{1}, Evidence: &h,
			CA: &h,
		}, &ledger.Rekey{Profile: 1, Certificate: der, Target: h, Previous: 1, Evidence: &h, CA: &h,
			Rework: &ledger.ReworkProof{Batch: ledger.BatchID{1}, Path: []ledger.Hash{h}, Attested: true}}},
		ledger.OpTransfer: {&ledger.Transfer{Target: h, Previous: 1, To: ledger.OrgID{1}, Evidence: &h}},
		ledger.OpActivate: {&ledger.Activate{Target: h, Previous: 1, Attested: &h}},
		ledger.OpRetire:   {&ledger.Retire{Target: h, Previous: 1, Evidence: &h}},
		ledger.OpReturn:   {&ledger.Return{Target: h, Previous: 1, Evidence: &h}},
		ledger.OpIssue: {&ledger.Issue{CA: h, Certificate: der, Evidence: h, Device: &h},
			&ledger.Issue{CA: h, Certificate: der}},
		ledger.OpVote: {&ledger.Vote{
			Proposal: 1, Choice: ledger.Approve, Digest: h,
			Signatures: []ledger.MemberSignature{{Key: h, Signature: proof}},
		}},
		ledger.OpBulkRevocation: {&ledger.BulkRevocation{
			Scope: ledger.ScopeLineKey, Target: h[:], From: 1, Reason: ledger.Superseded,
		}},
		ledger.OpAdvanceStatus: {&ledger.AdvanceStatus{
			Owner: ledger.OrgID{1}, Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: h, Reason: ledger.Superseded,
			Invalidity: new(ledger.Millis(1)),
		}, &ledger.AdvanceStatus{
			Owner: ledger.OrgID{1}, Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: h,
			Listing: &ledger.CRLListing{CAKey: h, Serial: []byte{1}, NotAfter: 1},
		}},

		ledger.OpForeign:            {&ledger.Foreign{}},
		ledger.OpBatch:              {&ledger.Manifest{}},
		ledger.OpRework:             {&ledger.Rework{}},
		ledger.OpKeepStopped:        {&ledger.KeepStopped{}},
		ledger.OpConsortium:         {&ledger.Consortium{}},
		ledger.OpOrganisation:       {&ledger.Organisation{}},
		ledger.OpNamespace:          {&ledger.Namespace{}},
		ledger.OpLineKey:            {&ledger.LineKey{}},
		ledger.OpPropose:            {&ledger.Propose{}},
		ledger.OpWithdraw:           {&ledger.Withdraw{}},
		ledger.OpParameters:         {&ledger.Parameters{}},
		ledger.OpRule:               {&ledger.RuleChange{}},
		ledger.OpOrganisationChange: {&ledger.OrganisationChange{}},
		ledger.OpNamespaceChange:    {&ledger.NamespaceChange{}},
		ledger.OpMemberSet:          {&ledger.MemberSetChange{}},
		ledger.OpReady:              {&ledger.Ready{}},
		ledger.OpCA:                 {&ledger.CA{}},
		ledger.OpCall:               {&ledger.Call{}},
		ledger.OpAppoint:            {&ledger.Appoint{}},
		ledger.OpCallRight:          {&ledger.CallRightChange{}},
		ledger.OpImport:             {&ledger.Import{}},
		ledger.OpRelay:              {&ledger.Relay{}},
		ledger.OpCrashStatement:     {&ledger.CrashStatement{}},
		ledger.OpRelease:            {&ledger.Release{}},
		ledger.OpDeploy:             {&ledger.Deploy{}},
		ledger.OpSource:             {&ledger.Source{}},
	}
}

// writeSample returns a write that contains a certificate and replaces the entry at a log index.
func writeSample(der []byte, replaces uint64) *ledger.WriteEntry {
	return &ledger.WriteEntry{Call: 1, Contract: "größe", Key: []byte("k"), Value: der, Previous: replaces, Time: 1}
}

// entrySamples returns an entry of every kind but operations. Each contains the certificate.
func entrySamples(der []byte, revoked uint64) map[ledger.Kind][]byte {
	return map[ledger.Kind][]byte{
		ledger.KindTx:      (&ledger.TxEntry{Envelope: der, Codes: []reason.Code{0}, Writes: []uint16{1}}).Encode(),
		ledger.KindEpoch:   (&ledger.Epoch{Header: ledger.SignedHeader{Header: der}}).Encode(),
		ledger.KindOpening: (&ledger.OpeningEntry{BlockOpening: ledger.BlockOpening{Raw: der}}).Encode(),
		ledger.KindWrite:   writeSample(der, revoked).Encode(),
	}
}

// effectsSample returns effects with every field set. They contain the certificate, and revoke the entry at a log index
// both directly and by a bulk revocation of its owner.
func effectsSample(der []byte, revoked uint64, owner ledger.OrgID) ledger.Effects {
	h := ledger.Hash{1}
	return ledger.Effects{
		Owner: &owner, Evidence: 1, Protection: new(uint64(1)), Possession: 1, Endorser: &h,
		Namespaces: []ledger.OrgID{owner}, Runs: []ledger.Run{{First: revoked, Count: 1, Status: ledger.Revoked}},
		Profile: 1, Device: &h, Time: 1, Batch: &ledger.BatchID{1}, HolderID: &owner, ProtocolVersion: 1,
		Authority: ledger.ByOwner, Members: []uint64{1}, Decision: ledger.Approved,
		BulkRevocations: []ledger.BulkRevocationEffect{{Scope: ledger.ScopeOrganisation, Target: owner[:]}},
		Call: &ledger.CallEffect{
			Version: 1, Submitter: "op-one", Work: 1, Writes: 1, Result: der, Events: []ledger.CallEvent{{Name: "e"}},
		},
		ServiceKey: &h, Unproven: true, Foreign: true, Serial: "ACME-1",
		PrivateNames: []string{"nas"}, ChallengeOnly: true, Advance: &ledger.AdvanceEffect{LogIndex: 1, Time: 1},
		Overruled: true, Unfinished: true,
	}
}

// epochSample returns an epoch with its optional fields set.
func epochSample(e ledger.Epoch) *ledger.Epoch {
	e.Unlogged, e.Keys, e.QuorumRevocations = []ledger.Unlogged{{}}, &ledger.Hash{1}, &ledger.Hash{1}
	e.Continuations = []ledger.Continuation{{Log: ledger.ContinuationGap, Size: 1 << 40}}
	return &e
}

// isCause reports whether an operation can be the cause of a status.
func isCause(args any) bool {
	switch args.(type) {
	case *ledger.BulkRevocation, *ledger.Vote:
		return true
	}
	return ledger.ChangeOf(args) != nil
}

// kinds presents every kind of entry and every operation as a certificate's publication, and as the cause of a
// revocation.
func (s *suite) kinds() {
	der, revoked := s.vectors[0].Cert, s.four.indexOf["ACME-K"]
	for kind, entry := range entrySamples(der, revoked) {
		s.entry(fmt.Sprintf("kind: entry %d as a publication", kind), "not-a-publication", entry)
		s.causeEntry(fmt.Sprintf("kind: entry %d as a cause", kind),
			either(kind == ledger.KindWrite, "revoked", "bad-cause"), entry)
	}
	for op, samples := range operationSamples(der) {
		for i, args := range samples {
			leaf := &ledger.OpEntry{
				Tx:      7,
				Body:    ledger.EncodeBody(op, args),
				Effects: effectsSample(der, revoked, s.four.c.Org("acme-cells")),
			}
			want := "not-a-publication"
			if p := ledger.PublicationOf(args); p != nil {
				want = either(bytes.Equal(p.Certificate, der), "good", "wrong-certificate")
			}
			name := fmt.Sprintf("kind: operation %d, sample %d,", op, i)
			s.entry(name+" as a publication", want, leaf.Encode())
			s.causeEntry(name+" as a cause", either(isCause(args), "revoked", "bad-cause"), leaf.Encode())
		}
	}
	last, err := ledger.ParseEntry(s.four.entries[s.four.size()-1])
	testkit.Check(s.four.t, err)
	s.epoch("epoch: all optional fields", "good", epochSample(*last.Epoch).Encode())
	e := last.Epoch
	s.epoch("epoch: a signed header with a third element", "not-an-epoch",
		ledger.Encode([]any{
			1,
			ledger.KindEpoch,
			map[uint64]any{
				1: [][]byte{e.Header.Header, e.Header.Signature, {}},
				2: e.First,
				3: e.StatusRoot,
				4: e.ProtocolVersion,
				5: e.MemberSet,
				6: []any{},
			},
		}))
	call := func(key uint64, v any) map[uint64]any {
		return withKey(map[uint64]any{1: 1, 2: "op-one", 3: 1}, key, v)
	}
	for name, effects := range map[string]map[uint64]any{
		"unproven is false":         withKey(s.effects(), 27, false),
		"unproven is 1":             withKey(s.effects(), 27, 1),
		"an empty serial":           withKey(s.effects(), 28, ""),
		"a submitter of bytes":      withKey(s.effects(), 22, call(2, []byte("op-one"))),
		"a submitter that is wrong": withKey(s.effects(), 22, call(2, "\xff")),
		"65,536 writes":             withKey(s.effects(), 22, call(4, 1<<16)),
	} {
		s.entry("entry, effects: "+name, "not-a-publication", opEntry(ledgertest.Publish(der), effects))
	}
}

func either(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}

func withKey(m map[uint64]any, key uint64, v any) map[uint64]any {
	m[key] = v
	return m
}

// endorsers applies bulk revocations to a certificate from a CA, and to an operator certificate.
func (s *suite) endorsers() {
	w := s.four
	der, index, at := w.certs["ACME-K"], w.indexOf["ACME-K"], w.indexOf["change/1/ACME-K"]
	ca, service, batch := ledger.Hash{1}, ledger.Hash{2}, ledger.BatchID{3}
	issued := ledger.Effects{Evidence: ledger.EvidenceChain, Endorser: &ca, Batch: &batch}
	operator := ledger.Effects{Evidence: ledger.EvidenceChain, Endorser: &ca, ServiceKey: &service}
	for name, c := range map[string]struct {
		want      string
		published ledger.Effects
		scope     ledger.Scope
		target    []byte
	}{
		"its CA":                           {"revoked", issued, ledger.ScopeCA, ca[:]},
		"its batch":                        {"revoked", issued, ledger.ScopeBatch, batch[:]},
		"its CA as a line key":             {"bad-cause", issued, ledger.ScopeLineKey, ca[:]},
		"its service key":                  {"revoked", operator, ledger.ScopeLineKey, service[:]},
		"its operator's CA":                {"revoked", operator, ledger.ScopeCA, ca[:]},
		"its service key as a CA":          {"bad-cause", operator, ledger.ScopeCA, service[:]},
		"its operator's CA as service key": {"bad-cause", operator, ledger.ScopeLineKey, ca[:]},
	} {
		publication := &ledger.OpEntry{Body: ledgertest.Publish(der), Effects: c.published}
		cut := &ledger.OpEntry{
			Body: ledger.EncodeBody(ledger.OpBulkRevocation,
				ledger.BulkRevocation{Scope: c.scope, Target: c.target}),
			Effects: ledger.Effects{BulkRevocations: []ledger.BulkRevocationEffect{{Scope: c.scope, Target: c.target}}},
		}
		other := w.with(map[uint64][]byte{index: publication.Encode(), at: cut.Encode()})
		s.add("bulk revocation of "+name, c.want, func(v *vector) {
			v.Cert, v.Receipt, v.Status = der, other.receiptOf(index, w.size(), der).file(),
				other.statusOf(index, w.size(), at).file()
		})
	}
}

// advances presents a status in advance as the cause of a revocation.
func (s *suite) advances() {
	w := s.four
	der, index := w.certs["ACME-K"], w.indexOf["ACME-K"]
	before, after := index-1, w.indexOf["change/1/ACME-K"]
	for name, c := range map[string]struct {
		want      string
		at, named uint64 // its log index, and the one in the publication's effects
		action    ledger.Action
		scope     ledger.Scope
	}{
		"a certificate":           {"revoked", before, before, ledger.Revoke, ledger.ScopeCertificate},
		"a key":                   {"revoked", before, before, ledger.Revoke, ledger.ScopeKey},
		"an activation":           {"bad-cause", before, before, ledger.Revoke, ledger.ScopeCustody},
		"a suspension":            {"cause-status-mismatch", before, before, ledger.Suspend, ledger.ScopeKey},
		"a resumption":            {"bad-cause", before, before, ledger.Resume, ledger.ScopeKey},
		"after the publication":   {"bad-cause", after, after, ledger.Revoke, ledger.ScopeKey},
		"the receipt has another": {"bad-cause", before, before - 1, ledger.Revoke, ledger.ScopeKey},
		"the receipt has none":    {"bad-cause", before, 0, ledger.Revoke, ledger.ScopeKey},
	} {
		publication := &ledger.OpEntry{Body: ledgertest.Publish(der)}
		if c.named != 0 {
			publication.Effects.Advance = &ledger.AdvanceEffect{LogIndex: c.named}
		}
		advance := &ledger.OpEntry{
			Body: ledger.EncodeBody(ledger.OpAdvanceStatus, ledger.AdvanceStatus{Action: c.action, Scope: c.scope}),
		}
		other := w.with(map[uint64][]byte{index: publication.Encode(), c.at: advance.Encode()})
		s.add("status in advance: "+name, c.want, func(v *vector) {
			v.Cert, v.Receipt, v.Status = der, other.receiptOf(index, w.size(), der).file(),
				other.statusOf(index, w.size(), c.at).file()
		})
	}
}

// writes presents invalid writes as the cause of a status.
func (s *suite) writes() {
	w := s.four
	index, at := w.indexOf["ACME-K"], w.indexOf["change/1/ACME-K"]
	longKey := writeSample(nil, index)
	longKey.Key = make([]byte, contract.MaxKey+1)
	s.causeEntry("write: a deletion", "revoked", writeSample(nil, index).Encode())
	for name, entry := range map[string][]byte{
		"replaces nothing":       writeSample(nil, 0).Encode(),
		"replaces another entry": writeSample(nil, index+1).Encode(),
		"a key over the limit":   longKey.Encode(),
		"a value over the limit": writeSample(make([]byte, contract.MaxValue+1), index).Encode(),
		"version 2":              append([]byte{0x83, 2}, writeSample(nil, index).Encode()[2:]...),
	} {
		s.causeEntry("write: "+name, "bad-cause", entry)
	}
	good := w.indexOf["ACME-A"]
	other := w.with(map[uint64][]byte{at: writeSample(nil, good).Encode()})
	s.add("write: replaces an entry that is good", "cause-status-mismatch", func(v *vector) {
		v.Status = other.statusOf(good, w.size(), at).file()
	})
}

// TestEveryKindHasAVector fails when the ledger gains a kind of entry, an operation or a field that verifiers read,
// until the samples above have it. TestIndependentVerifiers then shows whether the other verifiers must change.
func TestEveryKindHasAVector(t *testing.T) {
	der := []byte{1}
	entries, operations := entrySamples(der, 1), operationSamples(der)
	for n := range uint64(256) {
		_, err := ledger.ParseEntry(ledger.Encode([]any{1, n, map[uint64]any{}}))
		known := err == nil || !strings.Contains(err.Error(), "unknown entry kind")
		if kind := ledger.Kind(n); known && kind != ledger.KindOp && entries[kind] == nil {
			t.Errorf("entrySamples has no entry of kind %d", n)
		}
	}
	for _, op := range ledger.Operations() {
		if len(operations[op]) == 0 {
			t.Errorf("operationSamples has no sample of the operation %s", op)
		}
	}
	for _, samples := range operations {
		if ledger.PublicationOf(samples[0]) != nil || isCause(samples[0]) {
			wantEveryField(t, samples...)
		}
	}
	effects := effectsSample(der, 1, ledger.OrgID{1})
	required := ledger.Epoch{
		Header: ledger.SignedHeader{Header: der}, First: 1, StatusRoot: ledger.Hash{1}, ProtocolVersion: 1,
		MemberSet: ledger.Hash{1},
	}
	wantEveryField(t, epochSample(required))
	wantEveryField(t, &effects)
	wantEveryField(t, effects.Call)
	wantEveryField(t, operations[ledger.OpAdvanceStatus]...)
	wantEveryField(t, writeSample(der, 1))
}

// wantEveryField checks that each field is set in at least one of the samples, which point to structs of one type.
func wantEveryField(t *testing.T, samples ...any) {
	t.Helper()
	typ := reflect.TypeOf(samples[0]).Elem()
	for i := range typ.NumField() {
		set := false
		for _, sample := range samples {
			set = set || !reflect.ValueOf(sample).Elem().Field(i).IsZero()
		}
		if !set {
			t.Errorf("no sample sets %s.%s", typ.Name(), typ.Field(i).Name)
		}
	}
}
