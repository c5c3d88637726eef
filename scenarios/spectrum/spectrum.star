"""Lets an operator rent idle licensed spectrum to another operator, whose radios or users may then use it.

Frequencies are in MHz, power is EIRP in dBm/MHz, positions are in millionths of a degree, times are Unix seconds, and
money is in cents. Every range is a pair [start, end] that excludes its end.
"""

load("lib.star", "DAY", "HOUR", "MISSING_ROLE", "acting_for", "contains", "div_round", "inside", "month_interval")
load("lib.star", "month_of", "overlaps", "require_role", "role", "signers_with")
load("lib.star", "notice_time", "own_signers", "uses_device")

BAD_ARGUMENT = 1
ID_TAKEN = 2
UNKNOWN = 3
LICENCES_OVERLAP = 4
OUTSIDE_LICENCE = 5
OUTSIDE_OFFER = 6
IN_THE_PAST = 7
LEASES_OVERLAP = 8
ALREADY_ENDED = 9
TOO_MANY = 10
REVOKED = 11
ABOVE_ALLOWANCE = 12

# To find overlaps, the contract keeps one list of the current licences in each band of 100 MHz, and one list of the
# current leases of each licence. A call must be able to check a whole list.
BAND = 100
MAX_CURRENT = 100

def new_key(kind, id):
    require(id and len(id) <= 32 and "/" not in id, BAD_ARGUMENT, "an id has 1 to 32 bytes and no slash")
    require(not state.get(kind + "/" + id), ID_TAKEN, "the id is in use")
    return kind + "/" + id

def find(kind, id):
    return require(state.get(kind + "/" + id), UNKNOWN, "there is no such " + kind)

def check_range(name, pair, low = 0, high = 1 << 37):
    require(len(pair) == 2 and inside(pair, [low, high]), BAD_ARGUMENT, name + " is not a valid range")

def add_to_band(band, id, mhz, latitude, longitude, term):
    bucket = "current/licences/%d" % band
    current = [other for other in state.get(bucket, []) if other[4][1] > now() and not state.get("revoked/" + other[0])]
    for other, other_mhz, other_latitude, other_longitude, other_term in current:
        if overlaps(mhz, other_mhz) and overlaps(latitude, other_latitude) and overlaps(longitude, other_longitude):
            require(not overlaps(term, other_term), LICENCES_OVERLAP, "the licence overlaps licence " + other)
    require(len(current) < MAX_CURRENT, TOO_MANY, "the band has too many current licences")
    state.put(bucket, current + [[id, mhz, latitude, longitude, term]])

def licence(id, owner, mhz, latitude, longitude, term, max_eirp):
    """Licenses frequencies in an area to an organisation. A regulator signs. No two licences overlap."""
    regulator = acting_for("regulator", "regulator")
    key = new_key("licence", id)
    require(pki.organisation(owner), UNKNOWN, "the owner is not a registered organisation")
    check_range("mhz", mhz, 0, 3000000)
    check_range("latitude", latitude, -90000000, 90000000)
    check_range("longitude", longitude, -180000000, 180000000)
    check_range("term", term)
    require(term[1] > now(), IN_THE_PAST, "the term is over")
    require(mhz[1] - mhz[0] <= 20 * BAND, BAD_ARGUMENT, "a licence is at most 2,000 MHz wide")
    for band in range(mhz[0] // BAND, (mhz[1] - 1) // BAND + 1):
        add_to_band(band, id, mhz, latitude, longitude, term)
    state.put(key, {"id": id, "regulator": regulator, "owner": owner, "mhz": mhz, "latitude": latitude, "longitude": longitude,
                    "term": term, "max_eirp": max_eirp})

command(licence, id = str, owner = str, mhz = [int], latitude = [int], longitude = [int], term = [int], max_eirp = int)

def revoke(licence):
    """Revokes a licence now, which ends its offers and leases without a fee. The licence's regulator signs."""
    held = find("licence", licence)
    require_role("regulator", by = held["regulator"], kind = "regulator")
    require(now() < held["term"][1] and not state.get("revoked/" + licence), ALREADY_ENDED, "the licence has ended")

    # One call cannot rewrite every lease, so readers apply this time: see settle.
    state.put("revoked/" + licence, now())
    state.put("licence/" + licence, dict(held, term = cut(held["term"], now())))
    emit("revoked", licence = licence)

command(revoke, licence = str)

def cut(window, time):
    """Returns the part of a window that lies before a time. It may be empty."""
    return [window[0], max(window[0], min(window[1], time))]

def offer(id, licence, mhz, window, price, notice = HOUR, cancel_bp = 2500):
    """Offers part of a licence at a price per MHz and hour. A trader of the licence's owner signs.

    The owner can end a lease with a notice of so many seconds. A tenant that ends a lease pays cancel_bp basis points of
    the price for the time that it gives up.
    """
    held = find("licence", licence)
    require_role("trader", by = held["owner"])
    key = new_key("offer", id)
    check_range("mhz", mhz)
    check_range("window", window)
    require(price >= 0 and price < 1 << 32, BAD_ARGUMENT, "the price is out of range")
    require(contains([1, 366 * DAY], notice), BAD_ARGUMENT, "the notice must be between a second and a year")
    require(contains([1, 10001], cancel_bp), BAD_ARGUMENT, "cancel_bp must be between 1 and 10,000")
    require(inside(mhz, held["mhz"]) and inside(window, held["term"]), OUTSIDE_LICENCE, "the offer is outside the licence")
    state.put(key, {"id": id, "licence": licence, "owner": held["owner"], "mhz": mhz, "window": window, "price": price,
                    "notice": notice, "cancel_bp": cancel_bp})

command(offer, id = str, licence = str, mhz = [int], window = [int], price = int, notice = int, cancel_bp = int)

def withdraw(offer):
    """Withdraws an offer. Its leases continue. A trader of the owner signs."""
    offered = find("offer", offer)
    require_role("trader", by = offered["owner"])
    state.put("offer/" + offer, dict(offered, window = cut(offered["window"], now())))

command(withdraw, offer = str)

def settle(record):
    """Returns a lease with its charge. The window of the result ends no later than the licence's revocation."""
    mhz, window = record["mhz"], cut(record["window"], state.get("revoked/" + record["licence"], 1 << 37))
    billed = 10000 * (window[1] - window[0]) + record["cancel_bp"] * record["cancelled"]
    return dict(record, window = window, charge = div_round(record["price"] * (mhz[1] - mhz[0]) * billed, 10000 * HOUR))

def add_lease(id, offered, tenant, mhz, window, user = None):
    """Stores a new lease, and returns its charge. The whole charge belongs to the month in which the lease starts."""
    key = new_key("lease", id)
    require(tenant != offered["owner"], BAD_ARGUMENT, "an owner cannot lease its own spectrum")
    check_range("mhz", mhz)
    check_range("window", window)
    require(not state.get("revoked/" + offered["licence"]), REVOKED, "the licence is revoked")
    require(inside(mhz, offered["mhz"]) and inside(window, offered["window"]), OUTSIDE_OFFER, "the lease is outside the offer")
    require(window[0] >= now(), IN_THE_PAST, "the lease starts in the past")
    bucket = "current/leases/" + offered["licence"]
    current = [other for other in state.get(bucket, []) if other[2][1] > now()]
    for other, other_mhz, other_window, _ in current:
        if overlaps(window, other_window) and overlaps(mhz, other_mhz):
            refuse(LEASES_OVERLAP, "the lease overlaps lease " + other)

    # A tenant may hold no more entries in the list than are still free, so that it cannot shut its rivals out.
    own = [other for other in current if other[3] == tenant]
    require(len(own) < MAX_CURRENT - len(current), TOO_MANY, "the tenant has too many current leases of this licence")
    state.put(bucket, current + [[id, mhz, window, tenant]])
    record = dict(offered, id = id, offer = offered["id"], tenant = tenant, user = user, mhz = mhz, window = window, cancelled = 0)
    state.put(key, record)
    state.put("/".join(["month", month_of(window[0]), tenant, offered["owner"], id]), id)
    emit("leased", lease = id)
    return settle(record)["charge"]

def lease(id, offer, mhz, window):
    """Leases part of an offer, and returns the charge. A trader of the tenant, an operator, signs. No two leases overlap."""
    return add_lease(id, find("offer", offer), acting_for("trader", "operator"), mhz, window)

command(lease, id = str, offer = str, mhz = [int], window = [int])

def admit(id, offer, operator, mhz, expires):
    """Admits another operator's user to part of an offer from now on, and returns the charge. The result is a lease.

    The user and a gateway of the offer's owner sign. The operator has given the user's key the role "user", and pays.
    The role's scope is the user's allowance: the most cents that their admissions on one day may cost.
    """
    offered = find("offer", offer)
    require_role("gateway", by = offered["owner"])
    users = signers_with("user", by = operator, kind = "operator")
    require(len(users) == 1, MISSING_ROLE, "exactly one user that the operator appointed must sign")
    charge = add_lease(id, offered, operator, mhz, [now(), expires], users[0].key)
    key, allowance = "spent/%s/%s" % (operator, users[0].key.hex()), role(users[0], "user", operator).scope
    require(allowance.isdigit(), ABOVE_ALLOWANCE, "the scope of the user's role is not a number of cents")
    day, spent = state.get(key, [0, 0])
    spent = charge + (spent if day == now() // DAY else 0)
    require(spent <= int(allowance, 10), ABOVE_ALLOWANCE, "today's admissions would cost %d cents, above the allowance" % spent)
    state.put(key, [now() // DAY, spent])
    return charge

command(admit, id = str, offer = str, operator = str, mhz = [int], expires = int)

def end(lease, given = None):
    """Shortens a lease, and returns its new charge.

    The tenant's trader or the admitted user ends it now, for the cancellation fee. The owner's trader ends it after the
    notice. The regulator, or both sides together, end it now without a fee. If the owner could halt the channel at the
    time given, the tenant and an "arbiter" of the regulator end it as of then.
    """
    record = settle(find("lease", lease))
    authority = find("licence", record["licence"])["regulator"]
    regulator = signers_with("regulator", by = authority, kind = "regulator")

    # The tenant cannot escape the notice by appointing the owner's key.
    traders = own_signers("trader", record["tenant"], "trader", record["owner"])
    tenant = traders or record["user"] in [s.key for s in signers()]
    owner = signers_with("trader", by = record["owner"])
    require(regulator or tenant or owner, MISSING_ROLE, "only a side of the lease or the regulator can end it")
    since = notice_time(given, record["tenant"], record["owner"], authority) if tenant else now()
    require(tenant or given == None, MISSING_ROLE, "only the tenant's notice can count from an earlier time")
    window = cut(record["window"], since if regulator or tenant else since + record["notice"])
    require(window != record["window"], ALREADY_ENDED, "the lease ends by that time already")
    if not regulator and not owner:
        record["cancelled"] += record["window"][1] - window[1]
    record = settle(dict(record, window = window))
    state.put("lease/" + lease, record)
    bucket = "current/leases/" + record["licence"]
    kept = [[lease, record["mhz"], window, record["tenant"]]] if max(window[0], now()) < window[1] else []
    state.put(bucket, [other for other in state.get(bucket, []) if other[0] != lease] + kept or None)
    emit("ended", lease = lease, at = window[1])
    return record["charge"]

command(end, lease = str, given = int)

def running(lease):
    """Reports whether a lease runs now. An admission runs only while the user's operator still appoints the user."""
    record = settle(find("lease", lease))
    return contains(record["window"], now()) and (not record["user"] or bool(pki.roles(record["user"], "user", record["tenant"])))

query(running, lease = str)

def channels(certificate, latitude, longitude, mhz):
    """Returns whether a radio is good, and the running leases that it may use at a position and that overlap a range.

    The tenant's radios use a lease. The owner's radios serve an admitted user. An imported device is a radio of each
    organisation that gave it the role "radio".
    """
    check_range("mhz", mhz)
    require(mhz[1] - mhz[0] <= 20 * BAND, BAD_ARGUMENT, "the range is more than 2,000 MHz wide")
    radio, found = pki.certificate(certificate), {}
    if not radio or not radio.good:
        return {"good": False, "channels": []}
    for band in range(mhz[0] // BAND, (mhz[1] - 1) // BAND + 1):
        for licence, _, latitudes, longitudes, _ in state.get("current/licences/%d" % band, []):
            if not contains(latitudes, latitude) or not contains(longitudes, longitude):
                continue
            held = find("licence", licence)
            for id, leased, window, tenant in state.get("current/leases/" + licence, []):
                if contains(window, now()) and overlaps(mhz, leased) and running(id):
                    if uses_device(held["owner"] if find("lease", id)["user"] else tenant, radio, "radio"):
                        found[id] = {"lease": id, "mhz": leased, "expires": window[1], "max_eirp": held["max_eirp"]}
    return {"good": True, "channels": found.values()}

query(channels, certificate = bytes, latitude = int, longitude = int, mhz = [int])

def may_transmit(certificate, latitude, longitude, mhz, eirp):
    """Decides whether the radio with this certificate may transmit now.

    The verdict is "allowed", with the lease and its end, or "bad-device", "no-lease" or "eirp-too-high".
    """
    found = channels(certificate, latitude, longitude, mhz)
    for channel in found["channels"]:
        if inside(mhz, channel["mhz"]):
            if eirp > channel["max_eirp"]:
                return {"verdict": "eirp-too-high"}
            return {"verdict": "allowed", "lease": channel["lease"], "expires": channel["expires"]}
    return {"verdict": "no-lease" if found["good"] else "bad-device"}

query(may_transmit, certificate = bytes, latitude = int, longitude = int, mhz = [int], eirp = int)

def statement(payer, payee, month):
    """Returns what two organisations owe each other for the leases that start in a month, such as "2030-01".

    net is what the payer pays. It is negative if the payee owes more. Once final, only an arbiter can change it.
    """
    final, totals = now() >= month_interval(month)[1], []
    for tenant, owner in [(payer, payee), (payee, payer)]:
        leases = [settle(find("lease", id)) for _, id in state.scan("month/%s/%s/%s/" % (month, tenant, owner))]
        final = final and all([record["window"][1] <= now() for record in leases])
        totals.append(sum([record["charge"] for record in leases]))
    return {"owes": totals[0], "is_owed": totals[1], "net": totals[0] - totals[1], "final": final}

query(statement, payer = str, payee = str, month = str)

def records(kind):
    """Lists the records of one kind: "licence", "offer" or "lease"."""
    require(kind in ("licence", "offer", "lease"), BAD_ARGUMENT, "there is no such kind of record")
    return state.page(kind + "/", lambda _, record: settle(record) if kind == "lease" else record)

paged_query(records, kind = str)
