"""Tests of sealed-values.star."""

load("lib.star", "HOUR", "MISSING_ROLE")

def test_keys_are_registered_and_rotated(t):
    a = t.service_key("a", "identity")
    t.refused(MISSING_ROLE, "rotate", a, public = unhex("01" * 1216))
    a = t.appoint(a, "a", "custodian")
    t.refused(BAD_KEY, "rotate", a, public = unhex("00" * 1215))
    for last in ["010d00", "0010d0"]:
        t.refused(BAD_KEY, "rotate", a, public = unhex("00" * 1149 + last + "00" * 64))
    t.call("rotate", a, public = unhex("000dd0" * 384 + "ff" * 64))
    t.call("rotate", a, public = unhex("01" * 1216))
    t.refused(BAD_KEY, "rotate", a, public = unhex("01" * 1216))
    t.equal(sorted(["replaced" in k for k in t.query("keys", organisation = "a")]), [False, True])

def test_values_are_stored_and_delivered(t):
    a, b, public = t.service_key("a", "identity"), t.service_key("b", "identity"), unhex("01" * 1216)
    part = {"commitment": sha256("x"), "context": "c", "recipients": [{"organisation": "b", "key": sha256(public)}], "parts": 2, "data": b"1"}
    t.refused(OLD_KEY, "store", a, part, index = 0)
    b = t.appoint(b, "b", "custodian")
    t.call("rotate", b, public = public)
    t.call("rotate", b, public = unhex("02" * 1216))
    t.refused(WRONG_PART, "store", a, part, index = 1)
    t.call("store", b, part, index = 0)  # b cannot take a's name for the value.
    t.call("store", a, part, index = 0)
    t.equal(t.query("values"), [])
    t.refused(WRONG_PART, "store", a, dict(part, context = "d"), index = 1)
    t.advance(HOUR)
    t.call("store", a, part, index = 1)
    for index in range(3):
        t.refused(WRONG_PART, "store", a, part, index = index)
    t.refused(OLD_KEY, "store", a, dict(part, commitment = sha256("y")), index = 0)
    t.equal([len(t.query("values", recipient = r)) for r in ["a", "b"]], [0, 1])
