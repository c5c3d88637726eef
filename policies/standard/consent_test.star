"""Tests of consent.star."""

load("lib.star", "MISSING_ROLE")

def operators(t):
    t.organisation("op-one", "operator")
    t.organisation("op-two", "operator")
    t.organisation("bank")
    return t.service_key("op-one", "identity"), t.service_key("op-two", "identity")

def terms(t, n):
    return {"id": "%032x" % n, "operator": "op-one", "recipients": ["bank"], "scope": "location", "purpose": "credit",
            "start": t.now(), "end": t.now() + 100}

def allowed(t, n, recipient = "bank", scope = "location", purpose = "credit"):
    return t.query("allows", id = "%032x" % n, recipient = recipient, scope = scope, purpose = purpose)

def test_a_withdrawn_consent_cannot_be_given_again(t):
    one, two = operators(t)
    consent = {"id": "ab" * 16, "commitment": sha256("terms")}
    t.refused(NOT_AN_OPERATOR, "give", t.service_key("bank", "identity"), consent)
    t.call("give", one, consent)
    t.refused(NOT_YOURS, "withdraw", two, id = consent["id"])
    t.call("withdraw", one, id = consent["id"])
    t.true(t.get("receipt/" + consent["id"])["withdrawn"], "the consent is withdrawn")
    t.refused(ID_TAKEN, "give", one, consent)

def test_a_grant_allows_only_its_terms(t):
    one, two = operators(t)
    alice = t.bare_key("op-one", "person")
    t.refused(MISSING_ROLE, "grant", one, terms(t, 1))
    t.refused(MISSING_ROLE, "grant", one, t.bare_key("bank", "person"), terms(t, 1), operator = "bank")
    t.call("grant", two, alice, terms(t, 1))
    t.call("grant", two, alice, terms(t, 2))
    t.refused(ID_TAKEN, "grant", two, alice, terms(t, 1))
    t.equal([allowed(t, 1), allowed(t, 1, recipient = "op-two"), allowed(t, 1, scope = "calls"), allowed(t, 1, purpose = "ads")],
            [True, False, False, False])
    t.refused(NOT_YOURS, "withdraw_grant", two, t.bare_key("op-one", "person"), id = "%032x" % 1)
    t.call("withdraw_grant", two, alice, id = "%032x" % 1)
    t.equal([allowed(t, 1), allowed(t, 2)], [False, True])
    t.advance(100)
    t.equal(allowed(t, 2), False)

def test_a_pseudonym_consents_at_only_one_provider(t):
    one, two = operators(t)
    alice = t.bare_key("op-one", "person")
    t.call("grant", two, alice, terms(t, 1))
    t.refused(OTHER_PROVIDER, "grant", one, alice, terms(t, 2))
    t.call("withdraw_grants", one, pseudonym = alice.key)
    t.refused(OTHER_PROVIDER, "grant", one, alice, terms(t, 2))
    t.call("grant", one, t.bare_key("op-one", "person"), terms(t, 2))

def test_a_rival_cannot_revive_a_pseudonym(t):
    one, two = operators(t)
    alice = t.bare_key("op-one", "person")
    t.call("grant", two, alice, terms(t, 1))
    t.dismiss(alice, "person")
    t.appoint(alice, "op-two", "person")
    t.refused(MISSING_ROLE, "grant", two, alice, terms(t, 2))
    t.refused(MISSING_ROLE, "grant", two, alice, terms(t, 2), operator = "op-two")

def test_the_operator_withdraws_all_of_the_largest_grants(t):
    one, two = operators(t)
    alice = t.bare_key("op-one", "person")
    names = ["%032d" % i for i in range(8)]
    for name in names:
        t.organisation(name)
    for n in range(MAX_GRANTS):
        t.call("grant", two, alice, dict(terms(t, n), recipients = names, scope = "s" * 128, purpose = "p" * 128, sealed = sha256("")))
    t.refused(TOO_MANY_GRANTS, "grant", two, alice, terms(t, MAX_GRANTS))
    t.call("withdraw_grants", two, pseudonym = alice.key)
    t.equal(allowed(t, 0, names[0], "s" * 128, "p" * 128), True)
    t.call("withdraw_grants", one, pseudonym = alice.key)
    t.true(all([t.get("grant/%032x" % n)["withdrawn"] for n in range(MAX_GRANTS)]), "all grants are withdrawn")

def test_a_refusal_names_the_value(t):
    one, _ = operators(t)
    alice = t.bare_key("op-one", "person")
    for change, code, text in [
        ({"id": "AT1"}, BAD_CONSENT, 'the id "AT1" must have 32 lower-case hexadecimal digits'),
        ({"recipients": ["bnak"]}, BAD_CONSENT, 'the recipient "bnak" is not a registered organisation'),
        ({"operator": "op-two"}, MISSING_ROLE,
         'one pseudonym that "op-two" appointed on this channel must sign, but 0 did'),
    ]:
        t.equal(t.refused(code, "grant", one, alice, terms(t, 1), change), text)
    t.equal(t.refused(UNKNOWN_CONSENT, "withdraw_grant", one, id = "AT1"), 'there is no grant "AT1"')
