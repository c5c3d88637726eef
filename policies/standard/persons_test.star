"""Tests of persons.star."""

def test_porting_needs_both_operators(t):
    for name in ["op-one", "op-two", "op-three"]:
        t.organisation(name, "operator")
    one, two, id = t.service_key("op-one", "identity"), t.service_key("op-two", "identity"), "ab" * 16
    release = {"id": id, "version": 1, "to": "op-two", "expires": t.now() + 60}
    arrival = {"id": id, "version": 2, "commitment": sha256("b")}
    t.call("enrol", one, id = id, commitment = sha256("a"))
    t.refused(NOT_RELEASED, "port_in", two, arrival)
    t.refused(OTHER_OPERATOR, "port_out", two, release)
    t.call("port_out", one, release)
    t.refused(NOT_RELEASED, "port_in", t.service_key("op-three", "identity"), arrival)
    t.call("suspend", one, id = id)
    t.refused(CHANGED, "port_in", two, arrival)
    t.call("resume", one, id = id)
    t.advance(60)
    t.refused(NOT_RELEASED, "port_in", two, arrival)
    t.call("port_out", one, dict(release, expires = t.now() + 60))
    t.call("port_in", two, arrival)
    t.refused(OTHER_OPERATOR, "update", one, dict(arrival, version = 3))

def test_only_the_home_operator_changes_a_person(t):
    t.organisation("op-one", "operator")
    t.organisation("op-two", "operator")
    one, two, id = t.service_key("op-one", "identity"), t.service_key("op-two", "identity"), "ab" * 16
    t.refused(NOT_AN_OPERATOR, "enrol", t.service_key("vendor", "identity"), id = id, commitment = sha256("a"))
    t.refused(BAD_PERSON, "enrol", one, id = "alice", commitment = sha256("a"))
    t.call("enrol", one, id = id, commitment = sha256("a"))
    t.refused(ID_TAKEN, "enrol", two, id = id, commitment = sha256("b"))
    t.refused(OTHER_OPERATOR, "update", two, id = id, version = 2, commitment = sha256("b"))
    for name in ["suspend", "resume", "erase"]:
        t.refused(OTHER_OPERATOR, name, two, id = id)
    t.call("update", one, id = id, version = 2, commitment = sha256("b"))
    t.refused(CHANGED, "update", one, id = id, version = 2, commitment = sha256("c"))

def test_erasure_is_final(t):
    t.organisation("op-one", "operator")
    one, id = t.service_key("op-one", "identity"), "ab" * 16
    t.call("enrol", one, id = id, commitment = sha256("a"))
    t.call("erase", one, id = id)
    t.equal(t.get("person/" + id), {"operator": "op-one", "status": "erased", "version": 1, "commitment": b""})
    t.refused(UNKNOWN_PERSON, "resume", one, id = id)
    t.refused(ID_TAKEN, "enrol", one, id = id, commitment = sha256("a"))

def test_a_release_ends_after_a_day_or_with_its_key(t):
    t.organisation("op-one", "operator")
    t.organisation("op-two", "operator")
    one, two, id = t.service_key("op-one", "identity"), t.service_key("op-two", "identity"), "ab" * 16
    release = {"id": id, "version": 1, "to": "op-two", "expires": 99999999999}
    arrival = {"id": id, "version": 2, "commitment": sha256("b")}
    t.call("enrol", one, id = id, commitment = sha256("a"))
    t.call("port_out", one, release)
    t.advance(86400)
    t.refused(NOT_RELEASED, "port_in", two, arrival)
    t.call("port_out", one, release)
    t.revoke(one)
    t.refused(NOT_RELEASED, "port_in", two, arrival)
    t.call("port_out", t.service_key("op-one", "identity"), release)
    t.call("port_in", two, arrival)
