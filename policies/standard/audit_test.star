"""Tests of audit.star."""

load("lib.star", "DAY", "MISSING_ROLE")

def head(start, size):
    return {"chain": "A", "from": start, "size": size, "hash": sha256("x"), "time": 1}

def add(t, key, previous, heads, retention = 40 * DAY):
    t.call("anchor", key, trail = "main", previous = previous, number = previous + 1, heads = heads, retention = retention)

def refused(t, code, key, previous, number, heads = [], retention = 40 * DAY, trail = "main"):
    t.refused(code, "anchor", key, trail = trail, previous = previous, number = number, heads = heads, retention = retention)

def test_a_trail_only_moves_forward(t):
    one = t.service_key("op-one", "identity")
    add(t, one, 0, [head(0, 5)])
    refused(t, NOT_NEWEST, one, 0, 1)
    refused(t, BACKWARDS, one, 1, 1)
    refused(t, BACKWARDS, one, 1, MAX_INTEGER - 1)
    refused(t, BACKWARDS, one, 1, 2, [head(4, 6)])
    refused(t, BAD_ANCHOR, one, 1, 2, retention = DAY)
    add(t, one, 1, [head(5, 6)], 30 * DAY)
    t.equal(t.get("op-one/main")["keep_until"], t.now() + 30 * DAY)
    t.equal(t.get("op-one/main")["earlier_until"], t.now() + 40 * DAY)
    t.call("anchor", one, trail = "main", previous = 2, number = 3, heads = [head(0, 3)], retention = 40 * DAY, restored_to = 0)
    add(t, one, 3, [])
    t.equal(t.get("op-one/main")["accepted"], 3)

def test_a_trail_belongs_to_one_organisation(t):
    add(t, t.service_key("op-one", "identity"), 0, [head(0, 5)])
    two = t.service_key("op-two", "identity")
    refused(t, MISSING_ROLE, t.service_key("op-one"), 1, 2)
    refused(t, BAD_ANCHOR, two, 1, 2, trail = "../op-one/main")
    refused(t, NOT_NEWEST, two, 1, 2)
    add(t, two, 0, [])
    t.equal([r["number"] for r in t.query("trails")], [1, 1])
