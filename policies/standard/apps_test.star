"""Tests of apps.star."""

def test_only_the_registering_operator_changes_an_app(t):
    t.organisation("op-one", "operator")
    t.organisation("op-two", "operator")
    one, two = t.service_key("op-one", "identity"), t.service_key("op-two", "identity")
    shop = {"id": "op-one_shop", "name": "Shop", "origin": "https://shop.example", "kind": "server", "sector": "shop.example"}
    t.refused(NOT_AN_OPERATOR, "register", t.service_key("vendor", "identity"), shop)
    t.refused(OTHER_OPERATOR, "register", two, shop)
    t.call("register", one, shop)
    t.equal([app["operator"] for app in t.query("apps")], ["op-one"])
    t.refused(OTHER_OPERATOR, "register", two, shop)
    t.refused(OTHER_OPERATOR, "rotate", two, id = "op-one_shop", rotations = 1)
    t.call("rotate", one, id = "op-one_shop", rotations = 2)
    t.call("rotate", one, id = "op-one_shop", rotations = 1)
    t.call("register", one, dict(shop, name = "New name"))
    t.equal(t.get("app/op-one_shop")["rotations"], 2)
    for changed in [dict(shop, origin = "https://bank.example"), dict(shop, sector = "bank.example"), dict(shop, kind = "native")]:
        t.refused(BAD_APP, "register", one, changed)
    t.refused(OTHER_OPERATOR, "remove", two, id = "op-one_shop")
    t.call("remove", one, id = "op-one_shop")
    t.equal(t.query("apps"), [])
    t.refused(OTHER_OPERATOR, "register", two, shop)
    t.refused(UNKNOWN_APP, "register", one, shop)

def test_an_origin_must_be_well_formed(t):
    t.organisation("op-one", "operator")
    one = t.service_key("op-one", "identity")
    app = {"name": "A", "kind": "server", "sector": "a.example"}
    for id, origin in [("a", "https://a.example:8443"), ("b", "http://localhost:3000")]:
        t.call("register", one, dict(app, id = "op-one_" + id, origin = origin))
    for origin in ["", "http://a.example", "https://a.example/", "https://a@b.example", "https://A.example", "https://a:b", "https://b\u0430nk.example"]:
        t.refused(BAD_APP, "register", one, dict(app, id = "op-one_c", origin = origin))
