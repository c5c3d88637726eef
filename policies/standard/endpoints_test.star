"""Tests of endpoints.star."""

LOGIN = {"id": "login", "type": "OpenIDProvider", "url": "https://op-one.example/oidc"}
KEY = {"kid": "k1", "kty": "OKP", "crv": "Ed25519", "x": "A" * 43}

def test_an_update_changes_only_what_it_names(t):
    one = t.service_key("op-one", "identity")
    t.call("update", one, services = [LOGIN], keys = [KEY])
    t.call("update", t.service_key("op-two", "identity"), keys = [KEY], remove = ["login"])
    t.call("update", one, keys = [dict(KEY, kid = "k2")], remove = ["k1"])
    t.equal(t.get("op-one"), {"services": [LOGIN], "keys": [dict(KEY, kid = "k2")]})
    t.equal([r["organisation"] for r in t.query("organisations")], ["op-one", "op-two"])

    t.call("update", one, services = [LOGIN])
    t.equal(len(t.events()), 3)

def test_bad_input_is_refused(t):
    one = t.service_key("op-one", "identity")
    t.refused(BAD_ID, "update", one, services = [dict(LOGIN, id = "a#b")])
    t.refused(BAD_ID, "update", one, services = [dict(LOGIN, id = "k1")], keys = [KEY])
    for url in ["javascript://x", "https://", "https:///x", "https://user@host", "https://a b"]:
        t.refused(BAD_SERVICE, "update", one, services = [dict(LOGIN, url = url)])
    t.refused(BAD_KEY, "update", one, keys = [dict(KEY, kty = "EC")])
    t.refused(BAD_KEY, "update", one, keys = [dict(KEY, use = "enc")])
    t.fails("do not match", "update", one, keys = [dict(KEY, d = "secret")])

def test_the_largest_record_fits(t):
    one = t.service_key("op-one", "identity")
    services = [{"id": "%064d" % i, "type": "t" * 64, "url": "https://" + "u" * 256} for i in range(MAX_SERVICES)]
    t.call("update", one, services = services)
    t.call("update", one, keys = [{"kid": "k%063d" % i, "kty": "RSA", "e": "AQAB", "n": "n" * 700} for i in range(MAX_KEYS)])
    t.refused(TOO_MANY, "update", one, keys = [KEY])
