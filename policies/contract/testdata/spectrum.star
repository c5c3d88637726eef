"""The overlap check of a spectrum market: leases of frequencies and times inside a licence."""

load("lib.star", "HOUR", "MISSING_ROLE", "acting_for", "contains", "div_round", "inside", "overlaps")

UNKNOWN, OUTSIDE, PAST, OVERLAP = 1, 2, 3, 4
RANGE = {"low": int, "high": int}

def licence(id, mhz, start, end, price):
    """Grants a licence."""
    acting_for("licensor", kind = "regulator")
    state.put("licence/" + id, {"mhz": [mhz["low"], mhz["high"]], "term": [start, end], "price": price})

command(licence, id = str, mhz = RANGE, start = int, end = int, price = int)

def lease(licence, mhz, start, end):
    """Leases part of a licence, and returns the charge in cents."""
    tenant = acting_for("trader")
    granted = require(state.get("licence/" + licence), UNKNOWN, "no such licence")
    band, window = [mhz["low"], mhz["high"]], [start, end]
    require(inside(band, granted["mhz"]) and inside(window, granted["term"]), OUTSIDE, "outside the licence")
    require(start >= now(), PAST, "the lease starts in the past")
    running = [other for other in state.get("leases/" + licence, []) if other["window"][1] > now()]
    for other in running:
        if overlaps(band, other["band"]) and overlaps(window, other["window"]):
            refuse(OVERLAP, "overlaps a lease of {}".format(other["tenant"]))
    running.append({"tenant": tenant, "band": band, "window": window})
    state.put("leases/" + licence, running)
    return div_round(granted["price"] * (band[1] - band[0]) * (end - start), HOUR)

command(lease, licence = str, mhz = RANGE, start = int, end = int)

def may_transmit(certificate, mhz):
    """Reports whether a running lease covers a radio."""
    radio = pki.certificate(certificate)
    return radio != None and radio.good and any([
        l["tenant"] == radio.user and contains(l["window"], now()) and inside([mhz["low"], mhz["high"]], l["band"])
        for _, leases in state.scan("leases/")
        for l in leases
    ])

query(may_transmit, certificate = bytes, mhz = RANGE)

def band(low, high):
    return {"licence": "L", "mhz": {"low": low, "high": high}}

def set_up(t):
    regulator = t.service_key(t.organisation("agency", "regulator"), "licensor")
    terms = {"id": "L", "mhz": {"low": 3620, "high": 3640}, "start": 0, "end": 1 << 40, "price": 120}
    t.refused(MISSING_ROLE, "licence", t.service_key("b", "licensor"), terms)
    t.call("licence", regulator, terms)
    return t.service_key("b", "trader"), t.now()

def test_overlap(t):
    trader, start = set_up(t)
    t.equal(t.call("lease", trader, band(3620, 3630), start = start, end = start + 8420), 2807)
    t.equal(t.refused(OVERLAP, "lease", trader, band(3629, 3635), start = start + 8419, end = start + 9000), "overlaps a lease of b")
    t.call("lease", trader, band(3630, 3635), start = start, end = start + 9000)
    t.call("lease", trader, band(3620, 3630), start = start + 8420, end = start + 9000)
    t.refused(OUTSIDE, "lease", trader, band(3635, 3641), start = start, end = start + 1)
    t.refused(PAST, "lease", trader, band(3635, 3640), start = start - 1, end = start + 1)

def test_a_bucket_of_200_leases_fits_in_a_call(t):
    trader, start = set_up(t)
    t.put("leases/L", [{"tenant": "b", "band": [3620, 3640], "window": [start + i, start + i + 1]} for i in range(200)])
    t.call("lease", trader, band(3620, 3640), start = start + 200, end = start + 201)

def test_radio(t):
    trader, start = set_up(t)
    t.call("lease", trader, band(3620, 3630), start = start, end = start + HOUR)
    radio = t.device("b", user = "b")
    request = {"certificate": radio.certificate, "mhz": {"low": 3620, "high": 3630}}
    t.true(t.query("may_transmit", request))
    t.update_device(radio, user = "c")
    t.true(not t.query("may_transmit", request))
    t.update_device(radio, user = "b")
    t.revoke(radio)
    t.true(not t.query("may_transmit", request))
