package gateway_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// TestLightDecidesLikeFull gives light and full gateways the same histories. A light gateway that has watched them and
// one that meets their result must both agree with the full one.
func TestLightDecidesLikeFull(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	h := newHistory(t)
	// want has a certificate's admission by a rule on profiles and vendors, and then by a rule on holders.
	type expectation struct {
		der  []byte
		want string
	}
	certs, devices := map[string]*expectation{}, map[string]devnettest.Device{}
	add := func(name string, der []byte, want string) { certs[name] = &expectation{der, want} }
	expect := func(name, identity, operator string) { certs[name].want, certs[name+"/op"].want = identity, operator }
	for _, name := range strings.Fields("kept revoked blocklisted suspended paused deactivated transferred returned " +
		"retired rekeyed " +
		"free-revoked free-adopted free-rekeyed free-bulk bulk") {
		d, op := h.enrol("ACME-"+strings.ToUpper(name), strings.HasPrefix(name, "free"))
		devices[name] = d
		add(name, d.DER, "yes yes")
		add(name+"/op", op, "yes yes")
	}
	der := func(name string) []byte { return certs[name].der }
	add("in stock", h.PublishUnproven(t, "acme-cells", "small-cell", "ACME-STOCK", devnettest.NewKey(t).Public(),
		"").Certificates[0].DER, "yes no")
	unproven := h.PublishUnproven(t, "acme-cells", "small-cell", "ACME-UNPROVEN",
		devnettest.NewKey(t).Public(), "op-one")
	add("unproven", unproven.Certificates[0].DER, "yes yes")
	h.activate(der("unproven"), false)
	add("unproven/op", h.issue("ca", "ACME-UNPROVEN", &unproven.Key), "yes yes")
	foreign := &ledger.Foreign{
		Operator: h.id("op-one"), Vendor: "foreign-chips", Serial: "F-1", Profile: 1,
		SPKI: testkit.Must(ca.SPKI(devnettest.NewKey(t).Public())),
	}
	h.Operate(t, ledger.OpForeign, foreign, h.service)
	add("foreign", h.issue("ca", "F-1", new(foreign.ID())), "no yes")
	add("own name", h.issue("ca", "", nil), "no yes")
	add("other CA", h.issue("other", "ACME-KEPT", &h.device(der("kept")).Key), "yes yes")
	add("stranger", selfIssue("ACME-KEPT", devices["kept"].Key), "no no")

	rules := []gateway.Rule{
		{Profiles: []string{"small-cell"}, Vendors: []string{"acme-cells"}},
		{Holders: []string{"op-one"}},
	}
	startAll := func(light bool) (gateways []*running) {
		for _, rule := range rules {
			// Independence from a quorum's bulk revocation takes two answers.
			cfg := h.config(rule, h.Nodes[0], h.Nodes[0])
			cfg.Light = light
			gateways = append(gateways, start(t, cfg))
		}
		return gateways
	}
	full, watching := startAll(false), startAll(true)
	// A light gateway cannot tell whether a revoked activation was followed by a transfer.
	same := strings.NewReplacer("peer-deactivated", "peer-not-allowed")
	compare := func(lights []*running) {
		t.Helper()
		for i, light := range lights {
			h.await(full[i])
			h.await(light)
			var asking sync.WaitGroup
			for name, c := range certs {
				asking.Go(func() {
					want, admitted := same.Replace(full[i].ask(c.der)), strings.Fields(c.want)[i] == "yes"
					got := same.Replace(light.ask(c.der))
					if strings.HasPrefix(want, "200") != admitted || !admitted && strings.HasPrefix(got, "200") {
						t.Errorf("%s by rule %d: the full gateway says %q and the light one %q, want %q",
							name, i, want, got, c.want)
					}
					// An earlier refusal stands for a moment.
					for deadline, tick := time.Now().Add(30*time.Second), time.Tick(20*time.Millisecond); got != want &&
						time.Now().Before(deadline); <-tick {
						got = same.Replace(light.ask(c.der))
					}
					if got != want {
						t.Errorf("%s by rule %d: the light gateway says %q, want %q", name, i, got, want)
					}
				})
			}
			asking.Wait()
		}
	}
	compare(watching)

	step := func(op ledger.Op, name string, signers ...ledger.Signer) {
		d := h.device(der(name))
		// A return has the same fields.
		h.Operate(t, op, ledger.Retire{Target: d.Key, Previous: d.LastEvent}, signers...)
	}
	h.change(der("revoked"), ledger.Revoke, ledger.ScopeCertificate, h.vendor...)
	h.change(der("blocklisted"), ledger.Revoke, ledger.ScopeKey, signerOf(devices["blocklisted"].Key))
	h.change(der("suspended"), ledger.Suspend, ledger.ScopeCertificate, h.vendor...)
	step(ledger.OpRetire, "retired", append(h.vendor, h.operator...)...)
	add("rekeyed/new", h.rekey(devices["rekeyed"]), "yes yes")
	add("free-rekeyed/new", h.rekey(devices["free-rekeyed"]), "yes yes")
	h.change(der("paused"), ledger.Suspend, ledger.ScopeCustody, h.operator...)
	h.change(der("deactivated"), ledger.Revoke, ledger.ScopeCustody, h.operator...)
	h.transfer(der("transferred"), "op-one", "op-two")
	step(ledger.OpReturn, "returned", h.operator...)
	h.change(der("free-revoked"), ledger.Revoke, ledger.ScopeCertificate, h.vendor...)
	h.change(der("free-adopted"), ledger.Revoke, ledger.ScopeCertificate, h.vendor...)
	for _, name := range strings.Fields("revoked blocklisted suspended retired") {
		expect(name, "no no", "no no")
	}
	for _, name := range strings.Fields("paused deactivated transferred returned") {
		expect(name, "yes no", "no no")
	}
	for _, name := range strings.Fields("rekeyed free-revoked free-adopted free-rekeyed") {
		expect(name, "no no", "yes yes")
	}
	compare(watching)

	h.change(der("suspended"), ledger.Resume, ledger.ScopeCertificate, h.vendor...)
	h.change(der("paused"), ledger.Resume, ledger.ScopeCustody, h.operator...)
	h.activate(der("deactivated"), false)
	h.change(der("free-adopted"), ledger.Revoke, ledger.ScopeCustody, h.operator...)
	h.bulkRevoke(devices["free-bulk"].LogIndex, h.vendor...) // It also covers the new keys.
	cutCA := func(name string, signers []ledger.Signer) {
		key := ledger.Sum(testkit.Must(ca.SPKI(ledgertest.WithoutGenesis(0).Key(name).Public())))
		h.Operate(t, ledger.OpBulkRevocation, ledger.BulkRevocation{Scope: ledger.ScopeCA, Target: key[:]}, signers...)
	}
	cutCA("other", h.operator)
	cutCA("ACME-UNPROVEN", h.vendor)
	expect("suspended", "yes yes", "yes yes")
	expect("paused", "yes yes", "yes yes")
	expect("deactivated", "yes yes", "no no")
	expect("free-bulk", "no no", "yes yes")
	for _, name := range strings.Fields("free-adopted bulk rekeyed unproven") {
		expect(name, "no no", "no no")
	}
	certs["rekeyed/new"].want, certs["free-rekeyed/new"].want, certs["other CA"].want = "no no", "no no", "no no"
	compare(watching)

	// The quorum repeats the vendor's bulk revocation, which changes no status.
	h.bulkRevoke(devices["free-bulk"].LogIndex, h.Governors(t)...)
	publication := testkit.Must(h.Client.Devices(t.Context(), []ledger.Hash{foreign.ID()}))[0].Certificates[0].LogIndex
	h.Operate(t, ledger.OpStatus, ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: foreign.ID(), LogIndex: &publication,
	}, h.service)
	expect("free-bulk", "no no", "no no")
	expect("free-rekeyed", "no no", "no no")
	certs["foreign"].want = "no no"
	compare(watching)
	compare(startAll(true))
}
