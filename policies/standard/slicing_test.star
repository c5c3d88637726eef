"""Tests of slicing.star."""

load("lib.star", "MISSING_ROLE")

def operators(t, name):
    for i in (1, 2, 3):
        t.own("op-%d" % i, "plmn", "001-0%d" % i)
    return [t.service_key("op-%d" % i, role = name) for i in (1, 2, 3)]

FIRST, SECOND = sha256("first"), sha256("second")
PLMNS = {"visited": "001-01", "home": "001-02"}

def test_only_the_owner_registers_an_anchor(t):
    a, b, _ = operators(t, "anchor")
    t.refused(MISSING_ROLE, "anchor", b, plmn = "001-01", ca = b"ca")
    t.refused(MISSING_ROLE, "anchor", t.service_key("op-1", role = "link"), plmn = "001-01", ca = b"ca")
    t.refused(BAD_PLMN, "anchor", a, plmn = "00101", ca = b"ca")
    t.call("anchor", a, plmn = "001-01", ca = b"ca")
    t.call("anchor", a, plmn = "001-01", ca = b"next", above = [b"root"])
    t.refused(MISSING_ROLE, "withdraw", b, plmn = "001-01", ca = b"ca")
    t.call("withdraw", a, plmn = "001-01", ca = b"ca")
    t.refused(UNKNOWN_ANCHOR, "withdraw", a, plmn = "001-01", ca = b"ca")
    t.equal([x["ca"] for x in t.query("anchors")], [sha256("next")])

def test_both_sides_sign_a_link(t):
    a, b, c = operators(t, "link")
    appointed_by_a = t.service_key("op-2")
    t.appoint(appointed_by_a, by = "op-1", role = "link")
    for other in (c, appointed_by_a, t.device("op-2", role = "link")):
        t.refused(MISSING_ROLE, "link", a, other, PLMNS, id = FIRST)
    t.refused(BAD_LINK, "link", a, id = FIRST, visited = "001-01", home = "001-001")
    t.call("link", a, b, PLMNS, id = FIRST)
    t.refused(MISSING_ROLE, "end", c, id = FIRST)
    t.call("end", b, id = FIRST)
    t.refused(LINK_EXISTS, "link", a, b, PLMNS, id = FIRST)
    t.refused(LINK_ENDED, "resume", b, id = FIRST)
    t.equal(t.query("links", plmn = "001-03"), [])

def test_each_side_lifts_only_its_own_suspension(t):
    a, b, _ = operators(t, "link")
    t.call("link", a, b, PLMNS, id = FIRST)
    t.call("suspend", a, id = FIRST)
    since = t.now()
    t.refused(NOT_SUSPENDED, "resume", b, id = FIRST)
    t.advance(60)
    t.call("suspend", b, id = FIRST)
    t.call("resume", a, id = FIRST)
    t.equal(t.get("link/" + FIRST.hex())["stopped"], since)
    t.call("resume", b, id = FIRST)
    t.equal(t.get("link/" + FIRST.hex())["stopped"], 0)

def test_a_replacement_keeps_parties_and_suspensions(t):
    a, b, c = operators(t, "link")
    t.call("link", a, b, PLMNS, id = FIRST)
    t.refused(BAD_LINK, "link", a, c, id = SECOND, visited = "001-01", home = "001-03", replaces = FIRST)
    t.call("suspend", a, id = FIRST)
    t.call("link", b, a, PLMNS, id = SECOND, replaces = FIRST)
    t.true(t.get("link/" + FIRST.hex())["ended"], "the old link has ended")
    t.equal(t.get("link/" + SECOND.hex())["suspended_by"], ["op-1"])
