package state_test

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

const (
	serviceOne = "op-one/service"
	serviceTwo = "op-two/service"
)

// services gives op-one and op-two a DNS namespace, quotas and a service key each. change, if not nil, edits op-one's
// key.
func services(change func(*ledger.LineKey)) func(*ledger.GenesisConfig) {
	return func(f *ledger.GenesisConfig) {
		operators(f)
		c := ledgertest.WithoutGenesis(7)
		for i := range f.Organisations {
			o := &f.Organisations[i]
			if o.Roles != ledger.RoleOperator {
				continue
			}
			o.QuotaDay, o.QuotaTotal = 10_000, 100_000
			key := ledger.LineKey{
				SPKI: c.SPKI(o.Name + "/service"), Rights: ledger.ServiceRights(o.Roles), QuotaDay: 10_000,
				QuotaTotal: 100_000,
			}
			if o.Name == "op-one" && change != nil {
				change(&key)
			}
			f.Namespaces = append(f.Namespaces, ledger.GenesisNamespace{
				Owner: o.Name, Type: ledger.NamespaceDNS, Value: o.Name + ".example",
			})
			f.LineKeys = append(f.LineKeys, ledger.GenesisLineKey{
				Owner: o.Name, Signer: c.Signer(o.Name + "/service"), LineKey: key,
			})
		}
	}
}

// attested is an activation of the device that has a key, without a proof.
func (x *chain) attested(key string) *ledger.Activate {
	return &ledger.Activate{
		Target: ledger.Sum(x.c.SPKI("device/" + key)), Previous: x.last(key), Attested: &ledger.Hash{1},
	}
}

func TestServiceKeyAcceptsAndActivates(t *testing.T) {
	for _, c := range []struct {
		name             string
		key              func(*ledger.LineKey)
		revoked          bool
		signer           string
		accept, activate reason.Code
	}{
		{"all rights", nil, false, serviceOne, reason.Accepted, reason.Accepted},
		{"may only accept", func(l *ledger.LineKey) { l.Rights = ledger.RightAccept }, false, serviceOne,
			reason.Accepted, reason.RightMissing},
		{"may only activate", func(l *ledger.LineKey) { l.Rights = ledger.RightActivate }, false, serviceOne,
			reason.RightMissing, reason.Accepted},
		{"expired", func(l *ledger.LineKey) { l.Expires = timeOfBlock(1) }, false, serviceOne, reason.LineKeyNotActive,
			reason.LineKeyNotActive},
		{"revoked", nil, true, serviceOne, reason.ServiceKeyRevoked, reason.ServiceKeyRevoked},
		{"of another operator", nil, false, serviceTwo, reason.RecipientNotSigned, reason.NotTheHolder},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := start(t, 4, plenty, services(c.key))
			x.publish(x.c.Device("ACME-1", dns, 0))
			if c.revoked {
				x.one(revokeLineKey(x, serviceOne, 0, ledger.PrivilegeWithdrawn), one)
			}
			if v := x.step(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, c.signer); v.Code != c.accept {
				t.Fatalf("accepting: %s, want %s", v.Code, c.accept)
			}
			if c.accept != reason.Accepted {
				x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, one)
			}
			if v := x.step(x.activation("ACME-1", "op-one"), "ACME-1", c.signer); v.Code != c.activate {
				t.Errorf("activating: %s, want %s", v.Code, c.activate)
			}
		})
	}
}

func TestServiceKeyIsNoAdmin(t *testing.T) {
	x := start(t, 4, plenty, services(nil))
	x.publish(x.c.Device("ACME-1", dns, 0))
	x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, serviceOne)
	x.mustStep(x.attested("ACME-1"), "ACME-1", serviceOne)
	endUse := x.change("ACME-1", ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCustody, Reason: ledger.Cessation,
	})
	expect := func(what string, v ledger.Verdict, want reason.Code) {
		t.Helper()
		if v.Code != want {
			t.Errorf("%s: %s, want %s", what, v.Code, want)
		}
	}
	expect("publishing", x.one(ledgertest.Publish(x.c.Device("ACME-2", dns, 0)), serviceOne), reason.NotAPublisher)
	expect("returning", x.step(&ledger.Return{}, "ACME-1", serviceOne), reason.NotTheHolder)
	expect("transferring", x.step(&ledger.Transfer{To: x.org("op-two")}, "ACME-1", serviceOne, serviceTwo),
		reason.NotTheHolder)
	expect("revoking the activation", x.one(endUse, serviceOne), reason.NotAuthorised)
	expect("the admins revoke the activation", x.one(endUse, one), reason.Accepted)
	expect("undoing that", x.step(x.attested("ACME-1"), "ACME-1", serviceOne), reason.ActivationRevoked)
	expect("the admins activate again", x.step(x.attested("ACME-1"), "ACME-1", one), reason.Accepted)
}

// The operator's service activates a device that its vendor has brought back with a new key. It must not thereby undo
// a decision of the operator's admins, whatever the vendor and the device have done in between.
func TestVendorCannotLiftTheHoldersDecision(t *testing.T) {
	decisions := map[string]ledger.StatusChange{
		"good":      {},
		"suspended": {Action: ledger.Suspend, Scope: ledger.ScopeCustody, Reason: ledger.CertificateHold},
		"revoked":   {Action: ledger.Revoke, Scope: ledger.ScopeCustody, Reason: ledger.Cessation},
	}
	detours := map[string]ledger.StatusChange{
		"none":        {},
		"blocklisted": onKey(ledger.Revoke, ledger.Superseded),
		"compromised": onKey(ledger.Revoke, ledger.KeyCompromise),
		"suspended":   onKey(ledger.Suspend, ledger.CertificateHold),
	}
	for status, decision := range decisions {
		for name, detour := range detours {
			t.Run(status+" activation, detour "+name, func(t *testing.T) {
				x := start(t, 1, plenty, services(nil))
				x.publish(x.c.Device("ACME-1", dns, 0))
				x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, serviceOne)
				x.mustStep(x.attested("ACME-1"), "ACME-1", serviceOne)
				if status != "good" {
					expect(t, x.one(x.change("ACME-1", decision), one), reason.Accepted)
				}
				if name != "none" {
					expect(t, x.one(x.change("ACME-1", detour), strings.Fields(acme)...), reason.Accepted)
				}
				x.mustStep(byOwnerAlone(x.rekey("ACME-1", "ACME-1b")), "ACME-1", acme)
				x.reload()
				if status == "good" {
					x.mustStep(x.attested("ACME-1b"), "ACME-1b", serviceOne)
					return
				}
				expect(t, x.step(x.attested("ACME-1b"), "ACME-1b", serviceOne), reason.ActivationRevoked)
				x.mustStep(x.attested("ACME-1b"), "ACME-1b", one)
			})
		}
	}
}
