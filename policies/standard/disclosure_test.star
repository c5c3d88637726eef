"""Tests of disclosure.star."""

load("lib.star", "DAY")

ID = "ab" * 16

def file_request(t):
    t.organisation("regulator", "regulator")
    t.organisation("op-one", "operator")
    t.organisation("op-two", "operator")
    t.put("app/shop", {"operator": "op-one"}, contract = "apps")
    regulator, one, two = t.service_key("regulator", "identity"), t.service_key("op-one", "identity"), t.service_key("op-two", "identity")
    r = {"id": ID, "app": "shop", "reference": "17", "commitment": sha256("a"), "recipient": "age1" + "q" * 58, "expires": t.now() + DAY}
    t.refused(NOT_A_REGULATOR, "request", one, r)
    t.refused(BAD_REQUEST, "request", regulator, dict(r, app = "other"))
    t.call("request", regulator, r)
    t.refused(BAD_REQUEST, "request", regulator, r)
    return regulator, one, two

def test_both_operators_must_approve(t):
    regulator, one, two = file_request(t)
    referral = {"id": ID, "home": "op-two", "person": sha256("p")}
    t.appoint(regulator, "op-two", "disclose", ID)
    t.appoint(regulator, "op-one", "disclose", "cd" * 16)
    t.refused(NOT_APPROVED, "confirm", one, id = ID)
    t.refused(NOT_APPROVED, "refer", one, referral)
    t.refused(NOT_A_PARTY, "refer", two, referral)
    t.refused(NOT_A_PARTY, "disclose", two, id = ID, digest = sha256("r"))

    t.dismiss(regulator, "disclose")
    t.appoint(regulator, "op-one", "disclose", ID)
    t.equal(t.query("spent", key = regulator.key, operator = "op-one"), [])
    t.call("confirm", one, id = ID)
    t.equal(t.query("spent", key = regulator.key, operator = "op-one"), [ID])
    t.call("refer", one, referral)
    t.refused(OTHER_PERSON, "refer", one, dict(referral, person = sha256("q")))
    t.refused(NOT_APPROVED, "confirm", two, id = ID)
    t.refused(NOT_APPROVED, "disclose", two, id = ID, digest = sha256("r"))

    t.appoint(regulator, "op-two", "disclose", ID)
    t.equal(t.query("requests")[0]["approvals"], ["op-one", "op-two"])
    t.call("confirm", two, id = ID)
    t.refused(NOT_A_PARTY, "disclose", one, id = ID, digest = sha256("r"))
    t.call("disclose", two, id = ID, digest = sha256("r"))

    # The app's operator can name itself as the home for a moment, but its result stays in its own name.
    t.call("refer", one, dict(referral, home = "op-one"))
    t.call("disclose", one, id = ID, digest = sha256("forged"))
    t.call("refer", one, referral)
    t.equal([result["operator"] for result in t.get("request/" + ID)["results"]], ["op-two", "op-one"])
    t.advance(DAY)
    t.refused(EXPIRED, "disclose", two, id = ID, digest = sha256("r"))

def test_a_request_ends_with_its_key(t):
    regulator, one, _ = file_request(t)
    t.appoint(regulator, "op-one", "disclose", ID)
    t.call("confirm", one, id = ID)
    t.call("refer", one, id = ID, home = "op-one", person = sha256("p"))
    t.revoke(regulator)
    t.refused(EXPIRED, "disclose", one, id = ID, digest = sha256("r"))
