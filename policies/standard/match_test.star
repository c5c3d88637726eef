"""Tests of match.star."""

def test_counts_only_grow(t):
    t.organisation("op-one", "operator")
    t.organisation("op-two", "operator")
    one = t.service_key("op-one", "identity")
    t.refused(NOT_AN_OPERATOR, "join", t.service_key("vendor", "identity"), url = "https://a", root = b"root", key = sha256("key"))
    t.refused(BAD_MEMBER, "join", one, url = "http://a", root = b"root", key = sha256("key"))
    t.refused(BAD_COUNT, "count", one, day = "2030-01-01", peer = "nobody", sent = 1, answered = 0)
    t.call("count", one, day = "2030-01-01", peer = "op-two", sent = 5, answered = 1)
    t.call("count", one, day = "2030-01-01", peer = "op-two", sent = 3, answered = 2)
    t.equal(t.query("counts"), [{"day": "2030-01-01", "operator": "op-one", "peer": "op-two", "sent": 5, "answered": 2}])
