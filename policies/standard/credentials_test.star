"""Tests of credentials.star."""

def test_an_old_list_cannot_replace_a_newer_one(t):
    t.organisation("op-one", "operator")
    one, key, url = t.service_key("op-one", "identity"), unhex("04" * 65), "http://op-one.example/status"
    t.refused(NOT_AN_OPERATOR, "publish", t.service_key("vendor", "identity"), version = 1, keys = key, url = url, digest = sha256("a"))
    t.refused(BAD_ISSUER, "publish", one, version = 1, keys = key, url = "file:///etc", digest = sha256("a"))
    t.call("publish", one, version = 1, keys = key, url = url, digest = sha256("a"))
    t.refused(CHANGED, "publish", one, version = 1, keys = key, url = url, digest = sha256("b"))
    t.equal(t.get("op-one")["digest"], sha256("a"))
