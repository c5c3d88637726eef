"""Tests of equipment.star."""

load("lib.star", "BAD_FORMAT", "HOUR", "MISSING_ROLE")

REPORT = {"asset": "r1", "version": 1, "lat": 15, "lon": 35, "values": {"celsius": 40}}

def prepare(t):
    """Racks the router r1 in January, and returns its manager, an inspector and a terminal in February."""
    t.deploy(operator = "op")
    manager = t.service_key("op", role = "manager", scope = "North")
    t.call("site", manager, id = "hill", province = "North", box = {"south": 10, "north": 20, "west": 30, "east": 40})
    t.call("template", manager, province = "North", name = "active", types = ["Router"], fields = [{"name": "celsius", "max": 60}])
    rack(t, manager, "r1")
    t.set_time("2030-02-01T00:00:00Z")
    return manager, t.bare_key("op", role = "inspector", scope = "North"), t.device("op", role = "terminal")

def rack(t, manager, id):
    t.call("asset", manager, id = id, site = "hill", type = "Router", vendor = "Acme", model = "R")
    t.call("move", manager, asset = id, to = "stocked")
    t.call("move", manager, asset = id, to = "racked")

def test_invalid_calls_are_refused(t):
    manager, inspector, terminal = prepare(t)
    t.refused(NOT_AN_INSPECTOR, "inspect", t.bare_key("op", role = "inspector", scope = "South"), terminal, REPORT)
    t.refused(NOT_AN_INSPECTOR, "inspect", t.bare_key("rival", role = "inspector", scope = "North"), terminal, REPORT)
    t.refused(NOT_AN_INSPECTOR, "inspect", t.device("op", role = "sensor", scope = "valley"), REPORT)
    t.refused(NO_TERMINAL, "inspect", inspector, REPORT)
    t.refused(NO_TERMINAL, "inspect", inspector, t.device("op", role = "terminal", scope = "South"), REPORT)
    t.refused(INVALID, "inspect", inspector, terminal, dict(REPORT, values = {"celsius": 40, "volts": 999}))
    t.refused(INVALID, "template", manager, province = "North", name = "x", types = [], fields = [{"name": "v", "min": 2, "max": 1}])
    t.refused(OUTSIDE_SITE, "inspect", inspector, terminal, dict(REPORT, lat = 20))
    t.refused(MISSING_FIELD, "inspect", inspector, terminal, dict(REPORT, values = {}))
    t.refused(WRONG_TEMPLATE, "inspect", inspector, terminal, dict(REPORT, version = 2))
    t.refused(MISSING_ROLE, "move", t.service_key("op", role = "manager", scope = "South"), asset = "r1", to = "repair")
    t.call("move", manager, asset = "r1", to = "removed")
    t.refused(BAD_MOVE, "move", manager, asset = "r1", to = "racked")
    t.refused(NOT_RACKED, "inspect", inspector, terminal, REPORT)
    t.revoke(terminal)
    t.fails("revoked", "inspect", inspector, terminal, REPORT)
    t.equal([e["event"] for e in t.query("history", asset = "r1")], ["described", "moved", "moved", "moved"])
    t.equal(t.query("counts", by = "vendor"), [{"name": "Acme", "assets": 1, "states": {"removed": 1}}])

def test_faults_are_reported_and_closed(t):
    manager, _, _ = prepare(t)
    sensor = t.device("op", role = "sensor", scope = "hill")
    t.equal(t.call("inspect", sensor, dict(REPORT, values = {"celsius": 60})), None)
    t.equal(t.call("inspect", sensor, dict(REPORT, values = {"celsius": 61})), 1)
    t.equal(t.call("fault", manager, asset = "r1"), 2)
    t.advance(1000 * HOUR)
    t.call("close", manager, asset = "r1", number = 1)
    t.refused(ALREADY_CLOSED, "close", manager, asset = "r1", number = 1)
    got = t.query("indicators", province = "North", month = "2030-02")
    t.equal([got["faults"], got["closed_rate"], got["mean_repair"]], [2, 5000, 1000 * HOUR])

def test_a_supervisor_corrects_false_reports(t):
    manager, inspector, terminal = prepare(t)
    supervisor = t.bare_key("op", role = "supervisor")

    def rated():
        got = t.query("indicators", province = "North", month = "2030-02")
        return [got[name] for name in ["inspected", "inspections", "faults", "closed", "mean_repair"]]

    t.call("inspect", inspector, terminal, dict(REPORT, values = {"celsius": 99}))
    t.refused(NOTHING_TO_CORRECT, "reopen", supervisor, asset = "r1", number = 1)
    t.advance(HOUR)
    t.call("close", manager, asset = "r1", number = 1)
    t.equal(rated(), [1, 1, 1, 1, HOUR])
    for other in [manager, t.bare_key("op", role = "supervisor", scope = "South"), t.bare_key("rival", role = "supervisor")]:
        t.refused(MISSING_ROLE, "dismiss", other, asset = "r1", number = 1)
    t.call("reopen", supervisor, asset = "r1", number = 1)
    t.equal(rated(), [1, 1, 1, 0, 0])
    t.call("dismiss", supervisor, asset = "r1", number = 1)
    t.refused(NOTHING_TO_CORRECT, "dismiss", supervisor, asset = "r1", number = 1)
    t.refused(ALREADY_CLOSED, "close", manager, asset = "r1", number = 1)
    t.call("annul", supervisor, asset = "r1", entry = 4)
    t.refused(NOTHING_TO_CORRECT, "annul", supervisor, asset = "r1", entry = 4)
    t.equal(rated(), [0, 0, 0, 0, 0])
    t.call("inspect", inspector, terminal, REPORT)
    t.equal(rated(), [1, 1, 0, 0, 0])

def test_coverage_counts_each_due_asset_once(t):
    manager, inspector, terminal = prepare(t)
    rack(t, manager, "late")
    t.call("inspect", inspector, terminal, dict(REPORT, asset = "late"))
    t.call("move", manager, asset = "r1", to = "repair")
    t.set_time("2030-03-10T00:00:00Z")
    t.call("move", manager, asset = "r1", to = "racked")
    t.call("inspect", inspector, terminal, REPORT)
    t.set_time("2030-04-10T00:00:00Z")
    t.call("inspect", inspector, terminal, REPORT)
    for month, until, want in [("01", "04", [0, 0]), ("02", "02", [1, 0]), ("02", "04", [1, 1]), ("03", "04", [1, 0]), ("04", "04", [2, 1])]:
        got = t.query("indicators", province = "North", month = "2030-" + month, until = "2030-" + until)
        t.equal([month, until, got["due"], got["inspected"]], [month, until] + want)

def refuses(t, name, arguments, cases):
    """Checks the code and the text of a refusal for each change to the arguments."""
    for changes, code, text in cases:
        t.equal(t.refused(code, name, *(arguments + [changes])), text)

def test_refusals_of_a_description(t):
    manager, _, _ = prepare(t)
    refuses(t, "site", [manager, {"id": "hill", "province": "North"}], [
        ({"province": "Nroth"}, MISSING_ROLE, 'the call needs a signer to which op gave the role manager for "Nroth"'),
        ({"id": ""}, INVALID, "the id is empty"),
        ({"box": {"south": 2, "north": 1, "west": 0, "east": 1}}, INVALID,
         "the latitude [2, 1] does not end after its start"),
        ({"box": {"south": 0, "north": 1, "west": 0, "east": 180000001}}, INVALID,
         "the end of the longitude is 180000001, but must be at most 180000000"),
    ])
    refuses(t, "site", [t.service_key("op", "manager", "South")],
            [({"id": "hill", "province": "South"}, INVALID, 'the site "hill" is in the province "North", not "South"')])
    router, certificate = {"id": "r1", "site": "hill", "type": "Router", "vendor": "Acme",
                           "model": "R"}, t.device("op").certificate
    t.call("asset", manager, router, certificate = certificate)
    refuses(t, "asset", [manager, router], [
        ({"site": "dale"}, UNKNOWN, 'there is no site "dale"'),
        ({"vendor": ""}, INVALID, "the vendor is empty"),
        ({"type": "PDU"}, INVALID, 'the asset\'s type cannot change from "Router" to "PDU"'),
        ({"id": "r2", "certificate": certificate}, INVALID, 'the certificate belongs to the asset "r1"'),
    ])
    refuses(t, "template", [manager, {"province": "North", "name": "x", "types": [], "fields": []}], [
        ({"fields": [{"name": "v"}] * 2}, INVALID, 'the field "v" is listed twice'),
        ({"fields": [{"name": "v", "min": 2, "max": 1}]}, INVALID, 'the field "v" has a min of 2, above its max of 1'),
        ({"types": ["Router"]}, INVALID, 'the template "active" covers the type "Router" already'),
    ])
    refuses(t, "move", [manager, {"asset": "r1"}], [
        ({"to": "gone"}, BAD_MOVE,
         'the state is "gone", but must be one of: purchased, stocked, racked, repair, removed'),
        ({"to": "stocked"}, BAD_MOVE, "an asset cannot go from racked to stocked"),
    ])
    refuses(t, "indicators", [{"province": "North", "month": "2030-02"}], [
        ({"province": "Nroth"}, UNKNOWN, 'no asset is registered in the province "Nroth"'),
        ({"month": "January"}, BAD_FORMAT, '"January" is not a month such as 2030-01'),
        ({"until": "2030-01"}, INVALID, "the last month 2030-01 is before the first month 2030-02"),
    ])

def test_refusals_of_an_inspection(t):
    manager, inspector, terminal = prepare(t)
    refuses(t, "inspect", [terminal],
            [(REPORT, NOT_AN_INSPECTOR, 'neither an inspector of "North" nor a sensor of "hill" has signed')])
    refuses(t, "inspect", [inspector], [(REPORT, NO_TERMINAL, 'no terminal for "North" has signed')])
    refuses(t, "inspect", [inspector, terminal, REPORT], [
        ({"seal": b"xy"}, INVALID, "the seal has 2 bytes, but must have 32"),
        ({"lat": 20}, OUTSIDE_SITE, "the latitude is 20, but must be at most 19"),
        ({"lon": 29}, OUTSIDE_SITE, "the longitude is 29, but must be at least 30"),
        ({"version": 2}, WRONG_TEMPLATE, 'the template "active" has the version 1, not 2'),
        ({"values": 4}, INVALID, "the values must be a record, not 4"),
        ({"values": {"volts": 1}}, INVALID, 'the template has no field "volts"'),
        ({"values": {}}, MISSING_FIELD, 'the report lacks the field "celsius"'),
        ({"values": {"celsius": "hot"}}, INVALID, 'the field "celsius" needs an integer, not "hot"'),
    ])
    supervisor, fault = t.bare_key("op", "supervisor"), {"asset": "r1", "number": 1}
    t.call("inspect", inspector, terminal, REPORT, values = {"celsius": 99})
    t.call("annul", supervisor, asset = "r1", entry = 4)
    refuses(t, "annul", [supervisor, {"asset": "r1"}], [
        ({"entry": 9}, NOTHING_TO_CORRECT, 'the asset "r1" has no entry 9'),
        ({"entry": 2}, NOTHING_TO_CORRECT, "entry 2 is the event moved, not an inspection"),
        ({"entry": 4}, NOTHING_TO_CORRECT, "entry 4 is annulled already"),
    ])
    refuses(t, "reopen", [manager], [(fault, MISSING_ROLE, 'no supervisor that op appointed for "North" has signed')])
    refuses(t, "reopen", [supervisor], [(fault, NOTHING_TO_CORRECT, "fault 1 is still open")])
    t.call("close", manager, fault)
    refuses(t, "close", [manager], [(fault, ALREADY_CLOSED, "fault 1 is closed already")])
    t.call("dismiss", supervisor, fault)
    refuses(t, "close", [manager], [(fault, ALREADY_CLOSED, "fault 1 is dismissed")])
    t.call("site", manager, id = "hill", province = "North")
    refuses(t, "inspect", [inspector, terminal],
            [(REPORT, OUTSIDE_SITE, 'the site "hill" has no box; set one with the command site')])
    t.call("move", manager, asset = "r1", to = "repair")
    refuses(t, "inspect", [inspector, terminal],
            [(REPORT, NOT_RACKED, 'the asset "r1" is in the state repair, not racked')])

def test_only_a_supervisor_relabels_an_asset_that_counts(t):
    manager, _, _ = prepare(t)
    base = {"site": "hill", "type": "Router", "vendor": "Acme", "model": "R"}
    for id in ["faulty", "removed", "spare"]:
        t.call("asset", manager, base, id = id, batch = "early")
    t.call("fault", manager, asset = "faulty")
    for to in ["stocked", "racked", "removed"]:
        t.call("move", manager, asset = "removed", to = to)
    for change in [{"vendor": "Other"}, {"model": "S"}, {"batch": "innocent"}, {"made": 1}]:
        t.call("asset", manager, base, change, id = "spare")
        for id in ["faulty", "removed", "r1"]:  # r1 has no fault, but its service would dilute a bad batch
            t.refused(MISSING_ROLE, "asset", manager, base, change, id = id)
    refuses(t, "asset", [manager, dict(base, id = "faulty")], [
        ({"batch": ""}, MISSING_ROLE,
         'the asset "faulty" has left the stock or has a fault, so a supervisor must cosign batch=""'),
        ({"batch": "x" * 101}, INVALID, "the batch has 101 bytes, but may have at most 100"),
        ({"name": "x" * 101}, INVALID, "the name has 101 bytes, but may have at most 100"),
    ])
    t.call("asset", manager, base, id = "r1", name = "renamed", batch = "", made = 0)
    t.call("asset", manager, t.bare_key("op", "supervisor"), base, id = "faulty", batch = "late")
    t.equal(t.query("record", kind = "asset", id = "faulty")["batch"], "late")
