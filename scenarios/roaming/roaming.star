"""Keeps one version of two operators' roaming agreement, and settles their months. All documents are sealed.

In every command, a "signatory" whom the operator `party` has appointed acts towards the operator `partner`. The
functions rate and compare never run on the ledger. Each party runs them on the documents that it holds.
"""

load("lib.star", "MISSING_ROLE", "basis_points", "decimal", "div_round", "format_decimal", "month_interval", "signers_with")

UNKNOWN = 1
INVALID = 2
ALREADY_SIGNED = 3
BACK_DATED = 4
NOT_LATEST = 5
WRONG_SEAL = 6
WRONG_STATE = 7
NOT_IN_FORCE = 8
OWN_SETTLEMENT = 9
NOT_CREDITOR = 10
MONTH_NOT_OVER = 11
BAD_DOCUMENT = 12
UNPRICED = 13
CONDITIONAL = 14

def pair(party, partner):
    return "/".join(sorted([party, partner]))

def signatories(party, partner):
    """Returns the ids of the party's signatories among the signers, or refuses."""
    other = pki.organisation(partner)
    require(other and "operator" in other.kinds and partner != party, INVALID, "the partner must be another operator")
    ids = [s.device.id if s.device else s.key for s in signers_with("signatory", by = party, kind = "operator")]
    return require(ids, MISSING_ROLE, "no signatory of the party has signed")

def require_seal(seal):
    require(len(seal) == 32, INVALID, "a seal has 32 bytes")

# Documents. The two parties share one series of tariffs, and each has its own series of AA.14 and of IR.21 documents.

def document_key(party, partner, version):
    return "document/%s/%06d" % (pair(party, partner), version)

def latest_key(party, partner, kind):
    return "latest/%s/%s/%s" % (pair(party, partner), kind, "" if kind == "tariff" else party)

def document(party, partner, version):
    """Returns a document."""
    return require(state.get(document_key(party, partner, version)), UNKNOWN, "there is no such version")

def require_successor(d):
    require(now() < month_interval(d["month"])[0], BACK_DATED, "the effective month has begun")
    latest = state.get(latest_key(d["party"], d["partner"], d["kind"]), 0)
    require(d["replaces"] == latest, NOT_LATEST, "the document must replace version %d" % latest)
    if latest:
        require(document(d["party"], d["partner"], latest)["month"] <= d["month"], BACK_DATED, "the replaced version begins later")

def propose(party, partner, kind, month, seal, replaces = 0):
    """Proposes a "tariff", "aa14" or "ir21" that applies from a month on, and returns its version."""
    signatories(party, partner)
    require(kind in ["tariff", "aa14", "ir21"], INVALID, "the kind is tariff, aa14 or ir21")
    require_seal(seal)
    counter = "versions/" + pair(party, partner)
    version = state.get(counter, 0) + 1
    d = {"party": party, "partner": partner, "version": version, "kind": kind, "month": month, "seal": seal, "replaces": replaces}
    require_successor(d)
    state.put(counter, version)
    state.put(document_key(party, partner, version), dict(d, signed = {party: [], partner: []}, agreed = None, acknowledged = {}))
    emit("proposed", party = party, partner = partner, version = version)
    return version

def sign(party, partner, version, seal):
    """Signs a document. It is agreed once two signatories of each side have signed. Returns whether it is."""
    ids = signatories(party, partner)
    d = document(party, partner, version)
    require(d["seal"] == seal, WRONG_SEAL, "the version has another seal")
    require(d["agreed"] == None, WRONG_STATE, "the document is agreed already")
    require_successor(d)
    signed = d["signed"]
    new = [id for id in ids if id not in signed[party] + signed[partner]]
    signed[party] += require(new, ALREADY_SIGNED, "the signatory has signed already")
    if len(signed[party]) >= 2 and len(signed[partner]) >= 2:
        d["agreed"] = now()
        state.put(latest_key(d["party"], d["partner"], d["kind"]), version)
        emit("agreed", party = d["party"], partner = d["partner"], version = version)
    state.put(document_key(party, partner, version), d)
    return d["agreed"] != None

def acknowledge(party, partner, version):
    """Records that the party has configured an agreed document."""
    signatories(party, partner)
    d = document(party, partner, version)
    require(d["agreed"] != None and party not in d["acknowledged"], WRONG_STATE, "the document is not agreed, or is acknowledged already")
    d["acknowledged"][party] = now()
    state.put(document_key(party, partner, version), d)

def in_force(party, partner, kind = "tariff", time = None):
    """Returns the tariff, or the party's own AA.14 or IR.21, that applies at a time (by default now), or None."""
    version = state.get(latest_key(party, partner, kind), 0)
    while version:
        d = document(party, partner, version)
        if month_interval(d["month"])[0] <= (now() if time == None else time):
            return d
        version = d["replaces"]
    return None

def history(party, partner):
    """Lists all documents between two operators."""
    return state.page("document/%s/" % pair(party, partner))

# Months. A month is "open", then "settled", then "accepted" and "paid", or "disputed" until it is settled again.

def month_key(party, partner, month):
    return "month/%s/%s" % (pair(party, partner), month)

def settlement(party, partner, month):
    """Returns the record of a month."""
    return state.get(month_key(party, partner, month), {"month": month, "state": "open", "reports": {}})

def month_in(states, party, partner, month):
    signatories(party, partner)
    m = settlement(party, partner, month)
    require(m["state"] in states, WRONG_STATE, "the month is " + m["state"])
    return m

def advance(m, party, partner, to):
    m["state"] = to
    state.put(month_key(party, partner, m["month"]), m)
    emit(to, party = party, partner = partner, month = m["month"])

def report(party, partner, month, seal):
    """Records or replaces the party's usage report for a past month."""
    m = month_in(["open", "disputed"], party, partner, month)
    require(month_interval(month)[1] <= now(), MONTH_NOT_OVER, "the month is not over")
    require_seal(seal)
    m["reports"][party] = seal
    state.put(month_key(party, partner, month), m)

def settle(party, partner, month, tariff, ours, theirs, result, creditor):
    """Offers a result. It names the seals of the tariff in force and of both reports, and who is owed money."""
    m = month_in(["open", "disputed"], party, partner, month)
    d = in_force(party, partner, "tariff", month_interval(month)[0])
    require(d and d["seal"] == tariff, NOT_IN_FORCE, "that is not the tariff in force")
    require([m["reports"].get(party), m["reports"].get(partner)] == [ours, theirs], WRONG_SEAL, "those are not the month's reports")
    require(creditor in [party, partner], INVALID, "the creditor must be one of the two")
    require_seal(result)
    m.update({"settler": party, "version": d["version"], "tariff": tariff, "result": result, "creditor": creditor})
    advance(m, party, partner, "settled")

def answer(party, partner, month):
    m = month_in(["settled"], party, partner, month)
    require(m["settler"] != party, OWN_SETTLEMENT, "only the other side can answer a settlement")
    return m

def accept(party, partner, month, result, creditor):
    """Accepts the other side's result and creditor."""
    m = answer(party, partner, month)
    require([m["result"], m["creditor"]] == [result, creditor], WRONG_SEAL, "the month has another result or creditor")
    advance(m, party, partner, "accepted")

def dispute(party, partner, month, evidence):
    """Rejects the other side's result, which allows new reports and a new settlement."""
    m = answer(party, partner, month)
    require_seal(evidence)
    m["evidence"] = evidence
    advance(m, party, partner, "disputed")

def paid(party, partner, month):
    """Closes an accepted month. Only the creditor can."""
    m = month_in(["accepted"], party, partner, month)
    require(m["creditor"] == party, NOT_CREDITOR, "only the creditor can confirm the payment")
    advance(m, party, partner, "paid")

def months(party, partner, status = None):
    """Lists the months that have a report, or only those in one state."""
    return state.page("month/%s/" % pair(party, partner), lambda key, m: m if status in [None, m["state"]] else None)

command(propose, party = str, partner = str, kind = str, month = str, seal = bytes, replaces = int)
command(sign, party = str, partner = str, version = int, seal = bytes)
command(acknowledge, party = str, partner = str, version = int)
command(report, party = str, partner = str, month = str, seal = bytes)
command(settle, party = str, partner = str, month = str, tariff = bytes, ours = bytes, theirs = bytes, result = bytes, creditor = str)
command(accept, party = str, partner = str, month = str, result = bytes, creditor = str)
command(dispute, party = str, partner = str, month = str, evidence = bytes)
command(paid, party = str, partner = str, month = str)
query(document, party = str, partner = str, version = int)
query(in_force, party = str, partner = str, kind = str, time = int)
paged_query(history, party = str, partner = str)
query(settlement, party = str, partner = str, month = str)
paged_query(months, party = str, partner = str, status = str)

# Local functions, on the JSON of the GSMA's BWRP calculator. Volumes and prices are counted in millionths.

UNIT = 1000000
DIRECTIONS = [("inbound", "outbound"), ("outbound", "inbound")]

def field(parent, path, name, kind, default = None):
    value = parent.get(name, default) if type(parent) == "dict" else None
    require(type(value) == kind, BAD_DOCUMENT, "%s.%s is missing or has the wrong type" % (path, name))
    return value

def number(parent, path, name, default = None):
    text = field(parent, path, name, "string", default)
    mantissa, e, exponent = text.lower().partition("e")
    whole, _, fraction = mantissa.partition(".")
    valid = whole.isdigit() and (whole + fraction).isdigit() and (not e or (len(exponent) <= 3 and exponent.lstrip("+-").isdigit()))
    valid = valid and len(fraction.rstrip("0")) - (int(exponent, 10) if e else 0) <= 6
    require(valid, BAD_DOCUMENT, "%s.%s is not a number from 0 up with at most six decimals" % (path, name))
    return decimal(text, 6)

def elements(parent, path, name):
    """Returns the elements of a list, each with its path."""
    return [(item, "%s.%s[%d]" % (path, name, i)) for i, item in enumerate(field(parent, path, name, "list"))]

def read_rate(plan, path, name):
    """Returns the tiers of a rate in order, as (start, fixed price, linear price)."""
    r = field(plan, path, name, "dict")
    path += "." + name
    tiers = []
    for tier, at in elements(r, path, "thresholds") if r.get("thresholds") else [(r, path)]:
        tiers.append((number(tier, at, "start", "0"), number(tier, at, "fixedPrice", "0"), number(tier, at, "linearPrice", "0")))
        require("fixedPrice" in tier or "linearPrice" in tier, BAD_DOCUMENT, at + " has no price")
    require(len({str(tier[0]): True for tier in tiers}) == len(tiers), BAD_DOCUMENT, path + " has two tiers with one start")
    return sorted(tiers)

def read_tariff(file):
    """Returns the service lines of a file's discounts."""
    lines = []
    for party, discount in field(file, "", "discounts", "dict").items():
        path = ".discounts." + party
        kind = field(field(discount, path, "condition", "dict"), path + ".condition", "kind", "string")
        require(kind == "Unconditional", CONDITIONAL, path + ".condition.kind is not Unconditional")
        for group, at in elements(discount, path, "serviceGroups"):
            home, visitor = field(group, at, "homeTadigs", "list"), field(group, at, "visitorTadigs", "list")
            for service, here in elements(group, at, "services"):
                line = {"service": field(service, here, "service", "string"), "home": home, "visitor": visitor}
                require(not (service.get("usagePricing") and service.get("accessPricing")), BAD_DOCUMENT, here + " has two pricings")
                pricing = "accessPricing" if service.get("accessPricing") else "usagePricing"
                plan = field(field(service, here, pricing, "dict"), here + "." + pricing, "ratingPlan", "dict")
                for name in ["balancedRate", "unbalancedRate"] if plan.get("balancedRate") else ["rate"]:
                    line[name] = read_rate(plan, "%s.%s.ratingPlan" % (here, pricing), name)
                lines.append(line)
    return lines

def read_usage(file, direction):
    """Returns the records of one direction in a file's usage."""
    return [
        dict({name: field(r, at, name, "string") for name in ["service", "homeTadig", "visitorTadig"]}, volume = number(r, at, "usage"), path = at)
        for r, at in elements(field(file, "", "usage", "dict"), ".usage", direction)
    ]

def price(tiers, volume):
    """Returns the price of a volume in units of 10^-12. Each tier that is entered costs its fixed and its linear price."""
    ends = [tier[0] for tier in tiers[1:]] + [volume]
    return sum([fixed * UNIT + linear * (min(volume, end) - start) for (start, fixed, linear), end in zip(tiers, ends) if volume > start])

def matches(r, service, home, visitor):
    return r["service"] == service and r["homeTadig"] in home and r["visitorTadig"] in visitor

def rate(tariff, ours, theirs = None):
    """Prices each service in each direction, in cents. A positive net is owed to us.

    The visited side's usage counts: our inbound records and theirs. Without theirs, our outbound records stand in.
    """
    lines = read_tariff(tariff)
    usage = {"inbound": read_usage(ours, "inbound"), "outbound": read_usage(theirs, "inbound") if theirs else read_usage(ours, "outbound")}
    result = {"lines": [], "inbound": 0, "outbound": 0}
    for direction, opposite in DIRECTIONS:
        for r in usage[direction]:
            n = len([line for line in lines if matches(r, line["service"], line["home"], line["visitor"])])
            require(n == 1, UNPRICED, "%s: %r has %d prices" % (r["path"], r["service"], n))
        for line in lines:
            service, home, visitor = line["service"], line["home"], line["visitor"]
            volume = sum([r["volume"] for r in usage[direction] if matches(r, service, home, visitor)])
            if not volume:
                continue
            if "rate" in line:
                amount = price(line["rate"], volume)
            else:
                balanced = min(volume, sum([r["volume"] for r in usage[opposite] if matches(r, service, visitor, home)]))
                amount = price(line["balancedRate"], balanced) + price(line["unbalancedRate"], volume - balanced)
            cents = div_round(100 * amount, UNIT * UNIT)
            result["lines"].append({"direction": direction, "service": service, "volume": plain(volume), "cents": cents})
            result[direction] += cents
    return dict(result, net = result["inbound"] - result["outbound"])

def plain(volume):
    return format_decimal(volume, 6).rstrip("0").rstrip(".")

def volumes(file, direction):
    totals = {}
    for r in read_usage(file, direction):
        totals[r["service"]] = totals.get(r["service"], 0) + r["volume"]
    return totals

def compare(ours, theirs):
    """Lists the services whose volumes differ by more than 100 basis points of the visited side's. Directions are ours."""
    listed = []
    for direction, visited, home in [("inbound", ours, theirs), ("outbound", theirs, ours)]:
        a, b = volumes(visited, "inbound"), volumes(home, "outbound")
        for service in sorted(a.keys() + [name for name in b if name not in a]):
            x, y = a.get(service, 0), b.get(service, 0)
            if 100 * abs(x - y) > x:
                bp = basis_points(abs(x - y), x) if x else 10000
                listed.append({"direction": direction, "service": service, "visited": plain(x), "home": plain(y), "bp": bp})
    return listed

# Tests

A, B = {"party": "a", "partner": "b"}, {"party": "b", "partner": "a"}

def staff(t):
    """Returns two signatories of a, and two of b."""
    t.organisation("a", "operator")
    t.organisation("b", "operator")
    return [t.service_key(name, role = "signatory") for name in ["a", "a", "b", "b"]]

def agree(t, keys, month, text, replaces):
    version = t.call("propose", keys[0], A, kind = "tariff", month = month, seal = sha256(text), replaces = replaces)
    for key, side in zip(keys, [A, A, B, B]):
        t.call("sign", key, side, version = version, seal = sha256(text))

def test_signing(t):
    a1, a2, b1, b2 = staff(t)
    t.refused(BACK_DATED, "propose", a1, A, kind = "tariff", month = "2030-01", seal = sha256("x"))
    v = {"version": t.call("propose", a1, A, kind = "ir21", month = "2030-02", seal = sha256("x")), "seal": sha256("x")}
    t.call("sign", a1, A, v)
    t.refused(ALREADY_SIGNED, "sign", a1, A, v)
    t.appoint(a1, "b", "signatory")
    t.refused(ALREADY_SIGNED, "sign", a1, B, v)
    t.refused(MISSING_ROLE, "sign", b1, A, v)
    t.refused(WRONG_SEAL, "sign", b1, B, dict(v, seal = sha256("y")))
    t.call("sign", b1, B, v)
    t.dismiss(b1, "signatory")
    t.refused(MISSING_ROLE, "sign", b1, B, v)
    t.equal(t.call("sign", a2, A, v), False)
    t.refused(WRONG_STATE, "acknowledge", b2, B, version = 1)
    t.equal(t.call("sign", b2, B, v), True)
    t.call("acknowledge", b2, B, version = 1)
    t.refused(NOT_LATEST, "propose", a1, A, kind = "ir21", month = "2030-03", seal = sha256("y"))
    t.call("propose", b2, B, kind = "ir21", month = "2030-02", seal = sha256("y"))
    t.equal(t.query("in_force", A, kind = "ir21"), None)
    t.set_time("2030-02-01T00:00:00Z")
    t.equal(t.query("in_force", A, kind = "ir21")["version"], 1)
    t.refused(BACK_DATED, "sign", b2, B, version = 2, seal = sha256("y"))

def test_settling(t):
    keys = staff(t)
    a, b = keys[0], keys[2]
    for replaces, month in enumerate(["2030-02", "2030-03", "2030-04"]):
        agree(t, keys, month, month, replaces)
    t.refused(MONTH_NOT_OVER, "report", a, A, month = "2030-01", seal = sha256("a"))
    t.set_time("2030-05-01T00:00:00Z")
    am, bm = dict(A, month = "2030-03"), dict(B, month = "2030-03")
    outcome = {"result": sha256("r"), "creditor": "b"}
    terms = dict(outcome, tariff = sha256("2030-03"), ours = sha256("a"), theirs = sha256("b"))
    t.call("report", a, am, seal = sha256("a"))
    t.call("report", b, bm, seal = sha256("b"))
    t.refused(NOT_IN_FORCE, "settle", a, am, dict(terms, tariff = sha256("2030-02")))
    t.refused(NOT_IN_FORCE, "settle", a, am, dict(terms, tariff = sha256("2030-04")))
    t.call("settle", a, am, terms)
    t.refused(WRONG_STATE, "report", b, bm, seal = sha256("c"))
    t.call("dispute", b, bm, evidence = sha256("e"))
    t.call("report", b, bm, seal = sha256("c"))
    t.refused(WRONG_SEAL, "settle", a, am, terms)
    t.call("settle", a, am, dict(terms, theirs = sha256("c")))
    t.refused(OWN_SETTLEMENT, "accept", keys[1], am, outcome)
    t.call("accept", b, bm, outcome)
    t.refused(NOT_CREDITOR, "paid", a, am)
    t.call("paid", b, bm)
    t.equal([m["version"] for m in t.query("months", A, status = "paid")], [2])
    t.equal(t.query("months", A, status = "open"), [])

def test_tiers(t):
    tiers = read_rate({"r": {"thresholds": [{"start": "100", "linearPrice": "0.5", "fixedPrice": "7"}, {"linearPrice": "2"}]}}, "", "r")
    t.equal([price(tiers, n * UNIT) // (UNIT * UNIT) for n in [0, 100, 110]], [0, 200, 212])
