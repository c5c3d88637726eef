"""Records an operator's equipment and its inspections, and rates each province.

The operator appoints all signers: a "manager" and an "inspector" with a province as the scope, a "sensor" device with a
site as the scope, and "terminal" devices with a province or no scope. Headquarters, by default the operator itself,
appoints each "supervisor", who corrects false records. Positions are in millionths of a degree.
"""

load("lib.star", "MISSING_ROLE", "basis_points", "contains", "date", "div_round", "month_interval", "require_role")
load("lib.star", "signers_with")
load("lib.star", "require_certificate", "require_choice", "require_hash", "require_id", "require_interval")
load("lib.star", "require_range", "require_text")

PARAMETERS = parameters(operator = str, headquarters = optional(str))

UNKNOWN = 1
INVALID = 2
NOT_AN_INSPECTOR = 3
NO_TERMINAL = 4
OUTSIDE_SITE = 5
MISSING_FIELD = 6
BAD_MOVE = 7
NOT_RACKED = 8
WRONG_TEMPLATE = 9
ALREADY_CLOSED = 10
NOTHING_TO_CORRECT = 11

KINDS = ["site", "asset", "template", "fault", "service"]
MAX_NAME = 100  # bytes

MOVES = {
    "purchased": ["stocked", "removed"],
    "stocked": ["racked", "removed"],
    "racked": ["repair", "removed"],
    "repair": ["racked", "removed"],
    "removed": [],
}

def record(kind, id):
    """Returns a "site", an "asset", a "template" (the id is PROVINCE/NAME) or a "fault" (the id is ASSET/NUMBER)."""
    require_choice(INVALID, "the kind", kind, KINDS)
    return require(state.get(kind + "/" + id), UNKNOWN, "there is no %s %r" % (kind, id))

def require_manager(province):
    require_role("manager", scope = province, by = PARAMETERS.operator)

def in_province(name, by, province):
    """Returns the signers that have a role for a province, or for all provinces."""
    return signers_with(name, scope = province, by = by) + signers_with(name, scope = "", by = by)

def headquarters():
    return PARAMETERS.headquarters or PARAMETERS.operator

def supervisors(a):
    """Returns the signers that supervise an asset."""
    return in_province("supervisor", headquarters(), a["province"])

def supervised(asset):
    a = record("asset", asset)
    require(supervisors(a), MISSING_ROLE,
            "no supervisor that %s appointed for %r has signed" % (headquarters(), a["province"]))
    return a

def check_seal(seal):
    if seal != None:
        require_hash(INVALID, "the seal", seal)

def add(counters, name, n):
    counters[name] = counters.get(name, 0) + n

def month_number(time):
    year, month, _ = date(time)
    return 12 * year + month - 1

# The commands keep totals for each province and month, so that no query has to go through the assets.

def month_key(kind, province, month):
    return "%s/%s/%06d" % (kind, province, month)

def add_totals(kind, province, month, changes):
    key = month_key(kind, province, month)
    totals = state.get(key, {})
    for name, n in changes.items():
        add(totals, name, n)
    state.put(key, totals)

def count(asset, old, new):
    """Moves an asset from one state to another in the counts. Either state may be None."""
    for by in ["province", "type", "vendor"]:
        key = "count/%s/%s" % (by, asset[by])
        states = state.get(key, {})
        add(states, old, -1)
        add(states, new, 1)
        state.put(key, {name: n for name, n in states.items() if name and n} or None)

def log(asset, entry):
    """Adds an entry to an asset's history, and stores the asset."""
    asset["entries"] += 1
    entry["time"] = now()
    state.put("history/%s/%08d" % (asset["id"], asset["entries"]), entry)
    state.put("asset/" + asset["id"], asset)

def site(id, province, box = None):
    """Creates a site or changes its box. Nothing can be inspected at a site without a box."""
    require_manager(province)
    require_id(INVALID, "the province", province, MAX_NAME)
    require_text(INVALID, "the id", id, MAX_NAME)
    old = state.get("site/" + id, {"province": province})
    require(old["province"] == province, INVALID,
            "the site %r is in the province %r, not %r" % (id, old["province"], province))
    if box:
        require_interval(INVALID, "the latitude", [box["south"], box["north"]], -90000000, 90000000)
        require_interval(INVALID, "the longitude", [box["west"], box["east"]], -180000000, 180000000)
    state.put("site/" + id, {"id": id, "province": province, "box": box})

def check_origin(a, origin):
    """Refuses to let a manager alone move an asset's faults, or its time in service, to another group of the rates."""
    if a["state"] in ["purchased", "stocked"] and not a["faults"]:
        return
    for field, value in origin.items():
        if value != None and (value or None) != (a.get(field) or None):
            require(supervisors(a), MISSING_ROLE,
                    "the asset %r has left the stock or has a fault, so a supervisor must cosign %s=%r" %
                    (a["id"], field, value))

def asset(id, site, type, vendor, model, name = "", certificate = None, batch = None, made = None):
    """Registers a purchased asset, or changes one. Its province and type are fixed. The certificate is its own device's.

    batch is the vendor's production batch, and made is the time of manufacture. Both stay as they are if left out.
    Once the asset has left the stock or has a fault, a change to these, the vendor or the model needs a supervisor.
    """
    province = record("site", site)["province"]
    require_manager(province)
    require_id(INVALID, "the id", id, MAX_NAME)
    for field, text in [("the type", type), ("the vendor", vendor), ("the model", model)]:
        require_text(INVALID, field, text, MAX_NAME)
    for field, text in [("the name", name), ("the batch", batch)]:
        if text:
            require_text(INVALID, field, text, MAX_NAME)
    a = state.get("asset/" + id)
    if a:
        for field, value in [("province", province), ("type", type)]:
            require(a[field] == value, INVALID, "the asset's %s cannot change from %r to %r" % (field, a[field], value))
        check_origin(a, {"vendor": vendor, "model": model, "batch": batch, "made": made})
        count(a, a["state"], None)
    else:
        a = {"id": id, "province": province, "type": type, "state": "purchased", "device": None, "entries": 0, "faults": 0, "owed": []}
    if certificate != None:
        device = require_certificate(INVALID, certificate)
        key = "device/" + device.id.hex()
        holder = state.get("asset/" + state.get(key, id), a)
        taken = holder["id"] != id and holder["device"] == device.id and holder["state"] != "removed"
        require(not taken, INVALID, "the certificate belongs to the asset %r" % holder["id"])
        state.put(key, id)
        a["device"] = device.id
    require(made == None or contains([0, now() + 1], made), INVALID, "the time of manufacture %s is not in the past" % made)
    described = {"site": site, "vendor": vendor, "model": model, "name": name}
    described.update({field: value for field, value in [("batch", batch), ("made", made)] if value != None})
    a.update(described, described = a["entries"] + 1)
    count(a, None, a["state"])
    log(a, dict(described, event = "described", device = a["device"]))

def template(province, name, types, fields):
    """Publishes the next version of a template and returns its number. A field is required; min and max are inclusive."""
    require_manager(province)
    require_id(INVALID, "the name", name, MAX_NAME)
    seen = {}
    for f in fields:
        require_text(INVALID, "a field's name", f["name"], MAX_NAME)
        require(f["name"] not in seen, INVALID, "the field %r is listed twice" % f["name"])
        seen[f["name"]] = True
        if "min" in f and "max" in f:
            require(f["min"] <= f["max"], INVALID,
                    "the field %r has a min of %d, above its max of %d" % (f["name"], f["min"], f["max"]))
    covers = {t: n for t, n in state.get("covers/" + province, {}).items() if n != name}
    for t in types:
        require(covers.setdefault(t, name) == name, INVALID,
                "the template %r covers the type %r already" % (covers[t], t))
    key = "template/%s/%s" % (province, name)
    version = state.get(key, {"version": 0})["version"] + 1
    state.put(key, {"province": province, "name": name, "version": version, "types": types, "fields": fields})
    state.put("covers/" + province, covers)
    state.put(month_key("covered", province, month_number(now())), covers.keys())
    return version

def move(asset, to):
    """Changes an asset's state: purchased > stocked > racked <> repair, and any > removed."""
    a = record("asset", asset)
    require_manager(a["province"])
    require_choice(BAD_MOVE, "the state", to, MOVES.keys())
    require(to in MOVES[a["state"]], BAD_MOVE, "an asset cannot go from %s to %s" % (a["state"], to))

    # "owed" lists the spans [first, end) of the months since the last inspection that began with the asset racked.
    month = month_number(now())
    if to == "racked":
        a["owed"].append([month + 1, None])
        add_totals("racked", a["province"], month, {a["type"]: 1})
    elif a["state"] == "racked":
        first = a["owed"].pop()[0]
        if first <= month:
            a["owed"].append([first, month + 1])
        add_totals("racked", a["province"], month, {a["type"]: -1})
    if "racked" in [to, a["state"]]:
        number = a["entries"] + 1
        state.put("service/%s/%08d" % (asset, number), {"asset": asset, "number": number, "racked": to == "racked", "time": now()})
    count(a, a["state"], to)
    a["state"] = to
    log(a, {"event": "moved", "state": to})
    emit("moved", asset = asset, state = to)

def witnesses(a):
    """Returns the keys of the site's sensor, or of an inspector and a terminal."""
    by = PARAMETERS.operator
    for s in signers_with("sensor", scope = a["site"], by = by):
        if s.device:
            return [s.key]
    persons = [s.key for s in signers_with("inspector", scope = a["province"], by = by) if s.kind == "key"]
    require(persons, NOT_AN_INSPECTOR,
            "neither an inspector of %r nor a sensor of %r has signed" % (a["province"], a["site"]))
    terminals = [s.key for s in in_province("terminal", by, a["province"]) if s.device]
    require(terminals, NO_TERMINAL, "no terminal for %r has signed" % a["province"])
    return [persons[0], terminals[0]]

def out_of_range(fields, values):
    """Returns the names of the fields whose values are out of range."""
    require(type(values) == "dict", INVALID, "the values must be a record, not %r" % (values,))
    known = [field["name"] for field in fields]
    for name in values:
        require(name in known, INVALID, "the template has no field %r" % name)
    names = []
    for field in fields:
        value = values.get(field["name"])
        require(value != None, MISSING_FIELD, "the report lacks the field %r" % field["name"])
        if "min" in field or "max" in field:
            require(type(value) == "int", INVALID, "the field %r needs an integer, not %r" % (field["name"], value))
            if value < field.get("min", value) or value > field.get("max", value):
                names.append(field["name"])
    return names

def inspection_totals(a, cosigned, paid, n):
    changes = {"first %d %d %s" % (first, end, a["type"]): n for first, end in paid}
    return dict(changes, inspections = n, cosigned = n * int(cosigned))

def inspect(asset, version, lat, lon, values, seal = None):
    """Records an inspection by the current version of the asset's template. The seal commits to photos, tracks and notes.

    The asset's own device may cosign as proof of presence. If a value is out of range, the result is a new fault's number.
    """
    a = record("asset", asset)
    by = witnesses(a)
    check_seal(seal)
    require(a["state"] == "racked", NOT_RACKED, "the asset %r is in the state %s, not racked" % (asset, a["state"]))
    box = require(record("site", a["site"])["box"], OUTSIDE_SITE,
                  "the site %r has no box; set one with the command site" % a["site"])
    require_range(OUTSIDE_SITE, "the latitude", lat, box["south"], box["north"] - 1)
    require_range(OUTSIDE_SITE, "the longitude", lon, box["west"], box["east"] - 1)
    name = require(state.get("covers/" + a["province"], {}).get(a["type"]), WRONG_TEMPLATE,
                   "no template of %r covers the type %r" % (a["province"], a["type"]))
    form = record("template", a["province"] + "/" + name)
    require(form["version"] == version, WRONG_TEMPLATE,
            "the template %r has the version %d, not %d" % (name, form["version"], version))
    wrong = out_of_range(form["fields"], values)
    cosigned = any([s.device.id == a["device"] for s in signers() if s.device])

    # For a period that starts in one of the owed months, this is the first inspection of an asset that was racked.
    month = month_number(now())
    paid = [[first, end or month + 1] for first, end in a["owed"] if first <= month]
    changes = inspection_totals(a, cosigned, paid, 1)
    a["owed"] = [[month + 1, None]]
    add_totals("work", a["province"], month, changes)
    number = open_fault(a, wrong, None) if wrong else None
    log(a, {"event": "inspected", "by": by, "version": version, "at": [lat, lon], "values": values, "seal": seal, "cosigned": cosigned, "fault": number, "paid": paid})
    return number

def open_fault(a, fields, seal):
    a["faults"] += 1
    number = a["faults"]
    state.put("fault/%s/%d" % (a["id"], number), {"asset": a["id"], "number": number, "fields": fields, "seal": seal, "opened": now(), "closed": None, "dismissed": False})
    add_totals("work", a["province"], month_number(now()), {"faults": 1})
    emit("fault", asset = a["id"], number = number)
    return number

def fault(asset, seal = None):
    """Opens a fault and returns its number. The seal commits to a note."""
    a = record("asset", asset)
    require_manager(a["province"])
    check_seal(seal)
    number = open_fault(a, [], seal)
    log(a, {"event": "fault", "fault": number})
    return number

def close(asset, number):
    """Closes a fault."""
    a = record("asset", asset)
    require_manager(a["province"])
    f = record("fault", "%s/%d" % (asset, number))
    require(not f["dismissed"], ALREADY_CLOSED, "fault %d is dismissed" % number)
    require(f["closed"] == None, ALREADY_CLOSED, "fault %d is closed already" % number)
    f["closed"] = now()
    state.put("fault/%s/%d" % (asset, number), f)
    add_totals("work", a["province"], month_number(f["opened"]), {"closed": 1, "repair": now() - f["opened"]})
    log(a, {"event": "closed", "fault": number})
    emit("closed", asset = asset, number = number)

def annul(asset, entry):
    """Takes a false inspection out of the indicators. The entry is its position in the asset's history, counted from 1."""
    a = supervised(asset)
    key = "history/%s/%08d" % (asset, entry)
    e = require(state.get(key), NOTHING_TO_CORRECT, "the asset %r has no entry %d" % (asset, entry))
    require(e["event"] == "inspected", NOTHING_TO_CORRECT,
            "entry %d is the event %s, not an inspection" % (entry, e["event"]))
    require(not e.get("annulled"), NOTHING_TO_CORRECT, "entry %d is annulled already" % entry)
    state.put(key, dict(e, annulled = True))
    add_totals("work", a["province"], month_number(e["time"]), inspection_totals(a, e["cosigned"], e["paid"], -1))
    a["owed"] = e["paid"] + a["owed"]
    log(a, {"event": "annulled", "entry": entry})

def correct_fault(asset, number, dismiss):
    a = supervised(asset)
    f = record("fault", "%s/%d" % (asset, number))
    require(not f["dismissed"], NOTHING_TO_CORRECT, "fault %d is dismissed" % number)
    require(dismiss or f["closed"] != None, NOTHING_TO_CORRECT, "fault %d is still open" % number)
    changes = {"faults": -int(dismiss)}
    if f["closed"] != None:
        changes.update(closed = -1, repair = f["opened"] - f["closed"])
    add_totals("work", a["province"], month_number(f["opened"]), changes)
    state.put("fault/%s/%d" % (asset, number), dict(f, closed = None, dismissed = dismiss))
    log(a, {"event": "dismissed" if dismiss else "reopened", "fault": number})

def reopen(asset, number):
    """Reopens a fault that was closed without a repair."""
    correct_fault(asset, number, False)

def dismiss(asset, number):
    """Takes a false fault out of the indicators."""
    correct_fault(asset, number, True)

def records(kind):
    """Lists every "site", "asset", "template" or "fault". "service" lists each time that an asset began or ceased to be racked."""
    require_choice(INVALID, "the kind", kind, KINDS)
    return state.page(kind + "/")

def history(asset):
    """Lists all that happened to an asset, oldest first."""
    return state.page("history/%s/" % asset)

def counts(by):
    """Counts the assets by "province", "type" or "vendor", in total and in each state."""
    require_choice(INVALID, "by", by, ["province", "type", "vendor"])
    prefix = "count/%s/" % by
    return state.page(prefix, lambda key, states: {"name": key[len(prefix):], "assets": sum(states.values()), "states": states})

def months(kind, province, first, end):
    return [value for key, value in state.scan("%s/%s/" % (kind, province)) if contains([first, end], int(key[-6:], 10))]

def indicators(province, month, until = None):
    """Rates a province for a month such as "2030-01", or from that month to the end of another. Ratios are in basis points.

    An asset is due if it was racked and had a template when the period began. A fault counts in the period that opened it.
    """
    start, end = month_number(month_interval(month)[0]), month_number(month_interval(until or month)[1])
    require(start < end, INVALID, "the last month %s is before the first month %s" % (until, month))
    require(state.get("count/province/" + province), UNKNOWN, "no asset is registered in the province %r" % province)
    types = ([[]] + months("covered", province, 0, start))[-1]
    due = sum([change.get(t, 0) for change in months("racked", province, 0, start) for t in types])
    n = {"inspected": 0, "inspections": 0, "cosigned": 0, "faults": 0, "closed": 0, "repair": 0}
    for totals in months("work", province, start, end):
        for name, value in totals.items():
            words = name.split(" ", 3)
            if words[0] != "first":
                n[name] += value
            elif words[3] in types and contains([int(words[1]), int(words[2])], start):
                n["inspected"] += value
    repair = n.pop("repair")
    return dict(
        n,
        due = due,
        coverage = basis_points(n["inspected"], due),
        frequency = basis_points(n["inspections"], due),
        quality = basis_points(n["cosigned"], n["inspections"]),
        fault_rate = basis_points(n["faults"], due),
        closed_rate = basis_points(n["closed"], n["faults"]),
        mean_repair = div_round(repair, n["closed"] or 1),
    )

command(site, id = str, province = str, box = {"south": int, "north": int, "west": int, "east": int})
command(asset, id = str, site = str, type = str, vendor = str, model = str, name = str, certificate = bytes, batch = str, made = int)
command(template, province = str, name = str, types = [str], fields = [{"name": str, "min": optional(int), "max": optional(int)}])
command(move, asset = str, to = str)
command(inspect, asset = str, version = int, lat = int, lon = int, values = any, seal = bytes)
command(fault, asset = str, seal = bytes)
command(close, asset = str, number = int)
command(annul, asset = str, entry = int)
command(reopen, asset = str, number = int)
command(dismiss, asset = str, number = int)
query(record, kind = str, id = str)
paged_query(records, kind = str)
paged_query(history, asset = str)
paged_query(counts, by = str)
query(indicators, province = str, month = str, until = str)
