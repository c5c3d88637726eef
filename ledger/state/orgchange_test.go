package state_test

import (
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

func orgChange(x *chain, name string, change func(*ledger.OrganisationChange)) []byte {
	c := ledger.OrganisationChange{Organisation: organisation(x.t, x, name)}
	change(&c)
	return ledger.EncodeBody(ledger.OpOrganisationChange, c)
}

// admin returns an admin key with its proof of possession.
func (x *chain) admin(org ledger.OrgID, key string) ledger.Admin {
	s := x.c.Signer(key)
	sig, err := s.SignCOSE(ledger.AdminMessage(org, x.c.SPKI(key)))
	if err != nil {
		x.t.Fatal(err)
	}
	return ledger.Admin{SPKI: x.c.SPKI(key), Alg: s.Alg(), Possession: sig}
}

func (x *chain) existingAdmin(key string) ledger.Admin {
	return ledger.Admin{SPKI: x.c.SPKI(key), Possession: []byte{}}
}

// TestOrganisationChangeDelays changes every field of an organisation in each direction. Removing privileges must not
// be delayed, granting them must be, and a change that does both needs two proposals.
func TestOrganisationChangeDelays(t *testing.T) {
	x := start(t, 4, plenty, func(f *ledger.GenesisConfig) {
		for i := range f.Organisations {
			if o := &f.Organisations[i]; o.Name == "acme-cells" {
				o.Roles, o.Profiles = ledger.RoleVendor|ledger.RoleRegulator, []uint64{1, 2}
			}
			if o := &f.Organisations[i]; o.Name == "other-cells" {
				o.LegacyRSA = true
			}
		}
	})
	x.wantState(x.decide(x.proposal(200, orgChange(x, "op-one",
		func(c *ledger.OrganisationChange) { c.State = ptr(ledger.OrgSuspended) }))), ledger.ProposalInForce)
	x.wantState(x.decide(x.proposal(201, rulesBody(ledger.NewestProtocolVersion, day))), ledger.ProposalInForce)
	const wide, narrow, both, none = 1, 2, 3, 0
	acme := organisation(t, x, "acme-cells")
	for i, c := range []struct {
		name   string
		org    string
		change func(*ledger.OrganisationChange)
		want   int
	}{
		{"legal name", "acme-cells", func(c *ledger.OrganisationChange) { c.LegalName = ptr("Acme Cells Ltd") }, none},
		{"becomes an operator", "acme-cells", func(c *ledger.OrganisationChange) { c.Roles = ptr(uint64(14)) }, wide},
		{"loses the vendor role", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Roles = ptr(uint64(8))
		}, narrow},
		{"operator instead of vendor", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Roles = ptr(uint64(12))
		}, both},
		{"loses the regulator role", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Roles = ptr(uint64(2))
		}, none},
		{"gains the relying-party role", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Roles = ptr(uint64(26))
		}, none},
		{"one profile more", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Profiles = ptr([]uint64{1, 2, 3})
		}, wide},
		{"one profile less", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Profiles = ptr([]uint64{2})
		}, narrow},
		{"no profiles", "acme-cells", func(c *ledger.OrganisationChange) { c.Profiles = ptr([]uint64{}) }, narrow},
		{"another profile", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Profiles = ptr([]uint64{1, 3})
		}, both},
		{"profiles in another order", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Profiles = ptr([]uint64{2, 1})
		}, none},
		{"higher daily quota", "acme-cells", func(c *ledger.OrganisationChange) {
			c.QuotaDay = ptr(uint64(1_000_001))
		}, wide},
		{"lower daily quota", "acme-cells", func(c *ledger.OrganisationChange) { c.QuotaDay = ptr(uint64(0)) }, narrow},
		{"higher total quota", "acme-cells", func(c *ledger.OrganisationChange) {
			c.QuotaTotal = ptr(uint64(1 << 40))
		}, wide},
		{"lower total quota", "acme-cells", func(c *ledger.OrganisationChange) {
			c.QuotaTotal = ptr(uint64(1))
		}, narrow},
		{"higher allowance", "acme-cells", func(c *ledger.OrganisationChange) {
			c.AllowanceMiB = new(uint64(2000))
		}, wide},
		{"lower allowance", "acme-cells", func(c *ledger.OrganisationChange) {
			c.AllowanceMiB = new(uint64(5))
		}, narrow},
		{"legacy keys", "acme-cells", func(c *ledger.OrganisationChange) { c.LegacyRSA = ptr(true) }, wide},
		{"no legacy keys", "other-cells", func(c *ledger.OrganisationChange) { c.LegacyRSA = ptr(false) }, narrow},
		{"suspended", "acme-cells", func(c *ledger.OrganisationChange) { c.State = ptr(ledger.OrgSuspended) }, narrow},
		{"ended", "acme-cells", func(c *ledger.OrganisationChange) { c.State = ptr(ledger.OrgEnded) }, narrow},
		{"active again", "op-one", func(c *ledger.OrganisationChange) { c.State = ptr(ledger.OrgActive) }, wide},
		{"suspended, then ended", "op-one", func(c *ledger.OrganisationChange) {
			c.State = ptr(ledger.OrgEnded)
		}, narrow},
		{"lost its admin keys", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Admins, c.AdminM = []ledger.Admin{x.admin(acme, "acme-cells/admin-9")}, 1
		}, wide},
		{"lost its admin keys, and suspended", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Admins, c.AdminM, c.State = []ledger.Admin{x.admin(acme, "acme-cells/admin-9")}, 1,
				ptr(ledger.OrgSuspended)
		}, both},
	} {
		atOnce, held := reason.Accepted, reason.Accepted
		if c.want&wide != 0 {
			atOnce = reason.DelayTooShort
		}
		if c.want&narrow != 0 {
			held = reason.DelayNotAllowed
		}
		p := x.proposal(byte(i), orgChange(x, c.org, c.change))
		withdraw := func(v ledger.Verdict) {
			if v.Code == 0 {
				x.one(ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: v.LogIndex}), govA)
			}
		}
		t.Run(c.name, func(t *testing.T) {
			v := x.one(ledger.EncodeBody(ledger.OpPropose, p), govA)
			expect(t, v, atOnce)
			withdraw(v)
			p.Delay = day
			v = x.one(ledger.EncodeBody(ledger.OpPropose, p), govA)
			expect(t, v, held)
			withdraw(v)
		})
	}
}

func TestOrganisationChangeRefusals(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.publish(x.c.Device("ACME-1", dns, 0))
	acme := organisation(t, x, "acme-cells")
	with := func(m uint64, admins ...ledger.Admin) func(*ledger.OrganisationChange) {
		return func(c *ledger.OrganisationChange) { c.Admins, c.AdminM = admins, m }
	}
	fresh, unsigned := x.admin(acme, "acme-cells/admin-9"), x.admin(acme, "acme-cells/admin-8")
	unsigned.Possession[5] ^= 1
	for _, c := range []struct {
		name   string
		org    string
		change func(*ledger.OrganisationChange)
		want   reason.Code
	}{
		{"nothing", "acme-cells", func(c *ledger.OrganisationChange) {}, reason.BadBody},
		{"no such state", "acme-cells", func(c *ledger.OrganisationChange) { c.State = ptr(ledger.OrgState(3)) },
			reason.BadBody},
		{"keys without a threshold", "acme-cells", with(0, fresh), reason.BadBody},
		{"a threshold without keys", "acme-cells", with(1), reason.BadBody},
		{"nobody", "acme-cells", func(c *ledger.OrganisationChange) {
			c.Organisation, c.State = ledger.OrgID{1}, ptr(ledger.OrgEnded)
		}, reason.UnknownOrganisation},
		{"no change", "acme-cells", func(c *ledger.OrganisationChange) { c.Roles = ptr(ledger.RoleVendor) },
			reason.NothingChanges},
		{"no roles", "acme-cells", func(c *ledger.OrganisationChange) { c.Roles = ptr(uint64(0)) },
			reason.RegistrationForm},
		{"an unknown role", "acme-cells", func(c *ledger.OrganisationChange) { c.Roles = ptr(uint64(32)) },
			reason.RegistrationForm},
		{"an unknown profile", "acme-cells", func(c *ledger.OrganisationChange) { c.Profiles = ptr([]uint64{77}) },
			reason.UnknownProfile},
		{"a member loses its role", "ca-a", func(c *ledger.OrganisationChange) { c.Roles = ptr(ledger.RoleVendor) },
			reason.MemberRole},
		{"a member ends", "ca-a", func(c *ledger.OrganisationChange) { c.State = ptr(ledger.OrgEnded) },
			reason.MemberRole},
		{"a threshold of two with one key", "acme-cells", with(2, fresh), reason.RegistrationForm},
		{"one key twice", "acme-cells", with(1, fresh, fresh), reason.KeyTaken},
		{"another organisation's key", "acme-cells", with(1, x.admin(acme, "other-cells/admin-1")), reason.KeyTaken},
		{"a line key", "acme-cells", with(1, x.admin(acme, "acme-cells/line")), reason.KeyTaken},
		{"a device's key", "acme-cells", with(1, x.admin(acme, "device/ACME-1")), reason.KeyTaken},
		{"a malformed key", "acme-cells", with(1, ledger.Admin{SPKI: []byte{1}, Possession: []byte{}}),
			reason.RegistrationForm},
		{"a key without proof of possession", "acme-cells", with(1, x.existingAdmin("acme-cells/admin-9")),
			reason.AdminKeyPossession},
		{"a proof by another key", "acme-cells", with(1, unsigned), reason.AdminKeyPossession},
		{"a proof for another organisation", "acme-cells",
			with(1, x.admin(organisation(t, x, "op-one"), "acme-cells/admin-9")), reason.AdminKeyPossession},
		{"a proof for an existing key", "acme-cells", with(1, x.admin(acme, adminOne)), reason.RegistrationForm},
	} {
		t.Run(c.name, func(t *testing.T) {
			expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(1, orgChange(x, c.org, c.change))), govA),
				c.want)
		})
	}
}

// TestOrganisationStates checks that a suspended organisation can revoke but not publish or register, and that ending
// one is permanent.
func TestOrganisationStates(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index := x.publish(x.c.Device("ACME-1", dns, 0))
	x.publish(x.c.Device("ACME-2", dns, 0))
	state := func(nonce byte, s ledger.OrgState) {
		t.Helper()
		body := orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) { c.State = &s })
		x.wantState(x.decide(x.proposal(nonce, body)), ledger.ProposalInForce)
		x.reload()
	}
	state(1, ledger.OrgSuspended)
	acme := organisation(t, x, "acme-cells")
	line := ledger.EncodeBody(ledger.OpLineKey, lineOf(x, acme, "acme-cells/line-9", x.namespaces("acme-cells")...))
	keys := orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) {
		c.Admins, c.AdminM = []ledger.Admin{x.existingAdmin(adminOne)}, 1
	})
	expect(t, x.device("ACME-3", "acme-cells/line"), reason.OrganisationState)
	expect(t, x.one(line, adminOne, adminTwo), reason.OrganisationState)
	expect(t, x.one(keys, adminOne, adminTwo), reason.OrganisationState)
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Revoke, ledger.Cessation)), adminOne, adminTwo),
		reason.Accepted)
	expect(t, x.one(x.change("ACME-2", on(x.certificateStatus("ACME-2").LogIndex, ledger.Suspend, 6)),
		"acme-cells/line"), reason.Accepted)
	state(2, ledger.OrgActive)
	expect(t, x.device("ACME-3", "acme-cells/line"), reason.Accepted)
	state(3, ledger.OrgEnded)
	expect(t, x.device("ACME-4", "acme-cells/line"), reason.OrganisationState)
	expect(t, x.one(keys, adminOne, adminTwo), reason.OrganisationEnded)
	again := x.proposal(4, orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) {
		c.State = ptr(ledger.OrgActive)
	}))
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, again), govA), reason.OrganisationEnded)
	names := x.proposal(5, newDNS(acme, "more.example"))
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, names), govA), reason.RegistrationForm)
	expect(t, x.one(x.change("ACME-3", on(x.certificateStatus("ACME-3").LogIndex, ledger.Revoke, 0)), adminOne,
		adminTwo), reason.Accepted)
}

// TestReplaceAdminKeys checks that admins can change their organisation's admin keys, and that a removed key can never
// sign again.
func TestReplaceAdminKeys(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index := x.publish(x.c.Device("ACME-1", dns, 0))
	acme := organisation(t, x, "acme-cells")
	keys := func(m uint64, admins ...ledger.Admin) []byte {
		return orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) { c.Admins, c.AdminM = admins, m })
	}
	next := keys(1, x.existingAdmin(adminTwo), x.admin(acme, "acme-cells/admin-9"))
	expect(t, x.one(next, adminOne), reason.NotAuthorised)
	expect(t, x.one(next, "other-cells/admin-1"), reason.NotAuthorised)
	expect(t, x.one(next, govA, govB, govC), reason.NotAuthorised) // members need a proposal
	more := orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) { c.QuotaDay = ptr(uint64(1 << 40)) })
	expect(t, x.one(more, adminOne, adminTwo), reason.ByVoteOnly)
	nobody := ledger.OrganisationChange{
		Organisation: ledger.OrgID{1}, Admins: []ledger.Admin{x.existingAdmin(adminTwo)}, AdminM: 1,
	}
	expect(t, x.one(ledger.EncodeBody(ledger.OpOrganisationChange, nobody), adminOne, adminTwo),
		reason.UnknownOrganisation)
	expect(t, x.one(keys(1, x.existingAdmin("acme-cells/admin-9")), adminOne, adminTwo), reason.AdminKeyPossession)
	expect(t, x.one(next, adminOne, adminTwo), reason.Accepted)
	x.reload()
	// One of two keys is enough now, and the removed key is unknown.
	e := x.block(x.tx([][]byte{next}, adminOne))
	if len(e.Results) != 0 || e.Refused[0].Why.Code != reason.NotAuthenticated {
		t.Errorf("signed by the removed key: %+v", e.Refused)
	}
	expect(t, x.one(keys(1, x.existingAdmin(adminTwo), x.existingAdmin("acme-cells/admin-9")), "acme-cells/admin-9"),
		reason.NothingChanges)
	expect(t, x.one(keys(1, x.existingAdmin("acme-cells/admin-9"), x.admin(acme, adminOne)), adminTwo), reason.KeyTaken)
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Suspend, 6)), "acme-cells/admin-9"), reason.Accepted)
	// If all keys are lost, the members replace them, and no earlier key can sign.
	recovery := x.proposal(1, keys(1, x.admin(acme, "acme-cells/admin-10")))
	x.wantState(x.decide(recovery), ledger.ProposalInForce)
	x.reload()
	for _, gone := range []string{adminTwo, "acme-cells/admin-9"} {
		if e := x.block(x.tx([][]byte{next}, gone)); len(e.Results) != 0 {
			t.Errorf("%s still signs", gone)
		}
	}
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Resume, 8)), "acme-cells/admin-10"), reason.Accepted)
}

// TestChangeThatComesToGrantPrivileges checks that a change fails without a delay if it removed privileges when it was
// proposed but grants them when it is decided.
func TestChangeThatComesToGrantPrivileges(t *testing.T) {
	x := start(t, 4, ledgertest.Quotas{Day: 100, Total: 100}, nil)
	x.wantState(x.decide(x.proposal(9, rulesBody(ledger.NewestProtocolVersion, day))), ledger.ProposalInForce)
	quota := func(nonce byte, n uint64) *ledger.Propose {
		return x.proposal(nonce, orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) { c.QuotaTotal = &n }))
	}
	index, digest := x.propose(quota(1, 50), govA)
	x.wantState(x.decide(quota(2, 10)), ledger.ProposalInForce)
	for _, who := range []string{govA, govB, govC} {
		expect(t, x.one(vote(index, digest, ledger.Approve), who), reason.Accepted)
	}
	if p := x.wantState(index, ledger.ProposalFailed); p.Code != reason.DelayTooShort {
		t.Errorf("failed for %s", p.Code)
	}
	if o, _ := x.granted(organisation(t, x, "acme-cells")); o.QuotaTotal != 10 {
		t.Errorf("the quota is %d", o.QuotaTotal)
	}
}

// TestSuspendedOrganisation checks that a suspended organisation cannot register keys or CAs and cannot resume
// certificates. It can still remove privileges.
func TestSuspendedOrganisation(t *testing.T) {
	x := start(t, 4, plenty, nil)
	acme := x.org("acme-cells")
	admins := []string{adminOne, adminTwo}
	index := x.device("ACME-1", "acme-cells/line").LogIndex
	ca := caBody(x.registration(acme, x.caOf("acme-ca", 1, nil), "acme-ca"))
	change := func(a ledger.Action, why uint64) []byte {
		return x.change("ACME-1", ledger.StatusChange{
			Action: a, Scope: ledger.ScopeCertificate, LogIndex: &index, Reason: why,
		})
	}
	expect(t, x.one(change(ledger.Suspend, ledger.CertificateHold), admins...), reason.Accepted)
	x.wantState(x.decide(x.proposal(1, stateOf(x, "acme-cells", ledger.OrgSuspended))), ledger.ProposalInForce)
	expect(t, x.one(ca, admins...), reason.OrganisationState)
	expect(t, x.one(change(ledger.Resume, ledger.RemoveFromCRL), admins...), reason.OrganisationState)
	expect(t, x.one(change(ledger.Revoke, ledger.Superseded), admins...), reason.Accepted)
	x.wantState(x.decide(x.proposal(2, stateOf(x, "acme-cells", ledger.OrgActive))), ledger.ProposalInForce)
	expect(t, x.one(ca, admins...), reason.Accepted)
}

// TestCAOfEndedNamespace checks that a CA cannot endorse names in a namespace that its owner has lost.
func TestCAOfEndedNamespace(t *testing.T) {
	x := start(t, 4, plenty, nil)
	orgs, namespaces := x.ids()
	ns := namespaces["acme-cells.example"]
	end := ledger.EncodeBody(ledger.OpNamespaceChange, ledger.NamespaceChange{
		Namespace: ns, Action: ledger.EndNamespace,
	})
	x.wantState(x.decide(x.proposal(1, end)), ledger.ProposalInForce)
	expect(t, x.one(caBody(x.registration(orgs["acme-cells"], x.caOf("acme-ca", 1, nil), "acme-ca", ns)), adminOne,
		adminTwo), reason.UnknownNamespace)
}

// TestRegisteredKeyLimit checks that admins can register only a limited number of keys, because every member keeps them
// in memory permanently.
func TestRegisteredKeyLimit(t *testing.T) {
	x := start(t, 4, plenty, nil)
	acme := x.org("acme-cells")
	admins := []string{adminOne, adminTwo}
	ns := x.namespaces("acme-cells")
	line := func(i int) []byte {
		return ledger.EncodeBody(ledger.OpLineKey, lineOf(x, acme, "acme-cells/flood-"+string(rune('a'+i)), ns...))
	}
	taken, refused := 0, 0
	for i := 0; i < 2048 && refused == 0; {
		var bodies [][]byte
		for range 64 {
			bodies = append(bodies, line(i))
			i++
		}
		for _, v := range x.block(x.tx(bodies, admins...)).Results[0].Verdicts {
			switch v.Code {
			case reason.Accepted:
				taken++
			case reason.TooManyKeys:
				refused++
			default:
				t.Fatal(v.Code)
			}
		}
	}
	if refused == 0 {
		t.Fatalf("%d line keys of one organisation were accepted", taken)
	}
	c := orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) {
		c.Admins, c.AdminM = []ledger.Admin{x.existingAdmin(adminOne), x.admin(acme, "acme-cells/admin-9")}, 2
	})
	expect(t, x.one(c, admins...), reason.TooManyKeys)
	x.reload()
	expect(t, x.one(line(5000), admins...), reason.TooManyKeys)
	// The members can still replace lost admin keys after the limit is reached.
	x.wantState(x.decide(x.proposal(1, c)), ledger.ProposalInForce)
	expect(t, x.one(line(5000), adminOne, "acme-cells/admin-9"), reason.Accepted)
}

// TestCALimitAfterTheft checks that a thief's CAs do not count towards the limit once the members have replaced the
// admin keys.
func TestCALimitAfterTheft(t *testing.T) {
	testtier.Slow(t)
	x := start(t, 4, plenty, nil)
	acme := x.org("acme-cells")
	register := func(n int, signers ...string) ledger.Verdict {
		key := fmt.Sprintf("acme-ca-%d", n)
		return x.one(caBody(x.registration(acme, x.caOf(key, 1, nil), key, x.namespaces("acme-cells")[0])), signers...)
	}
	for n := range ledger.MaxCAs {
		expect(t, register(n, adminOne, adminTwo), reason.Accepted)
	}
	expect(t, register(ledger.MaxCAs, adminOne, adminTwo), reason.TooManyCAs)
	x.wantState(x.decide(x.proposal(1, orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) {
		c.Admins, c.AdminM = []ledger.Admin{x.admin(acme, "acme-cells/admin-9")}, 1
	}))), ledger.ProposalInForce)
	x.reload()
	expect(t, register(ledger.MaxCAs, "acme-cells/admin-9"), reason.Accepted)
}
