"""Lets an operator rent idle licensed spectrum to another operator, whose radios or users may then use it.

Frequencies are in MHz, power is EIRP in dBm/MHz, positions are in millionths of a degree, times are Unix seconds, and
money is in cents. Every range is a pair [start, end] that excludes its end.
"""

load("lib.star", "DAY", "HOUR", "MISSING_ROLE", "acting_for", "contains", "inside", "month_interval")
load("lib.star", "month_of", "overlaps", "require_role", "role", "signers_with")
load("lib.star", "line_amount", "parse_price", "require_choice", "require_id", "require_interval")
load("lib.star", "require_organisation", "require_range", "time_of")
load("lib.star", "NOT_DELAYED", "notice_time", "own_signers", "uses_device")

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

LOOK_BACK = 90 * DAY  # how far in the past a notice that is dated back can take effect

def new_key(kind, id):
    require_id(BAD_ARGUMENT, "the id", id, 32)
    require(not state.get(kind + "/" + id), ID_TAKEN, "the %s id %r is in use" % (kind, id))
    return kind + "/" + id

def find(kind, id):
    return require(state.get(kind + "/" + id), UNKNOWN, "there is no %s %r" % (kind, id))

def check_range(name, pair, low = 0, high = 1 << 37):
    require_interval(BAD_ARGUMENT, name, pair, low, high)

def check_inside(code, name, inner, what, outer):
    require(inside(inner, outer), code, "%s %r is outside the %s's %r" % (name, inner, what, outer))

def check_width(mhz):
    require_range(BAD_ARGUMENT, "the width in MHz", mhz[1] - mhz[0], 1, 20 * BAND)

def add_to_band(band, id, mhz, latitude, longitude, term):
    bucket = "current/licences/%d" % band
    current = [other for other in state.get(bucket, []) if other[4][1] > now() and not state.get("revoked/" + other[0])]
    for other, other_mhz, other_latitude, other_longitude, other_term in current:
        if overlaps(mhz, other_mhz) and overlaps(latitude, other_latitude) and overlaps(longitude, other_longitude):
            require(not overlaps(term, other_term), LICENCES_OVERLAP, "the licence overlaps licence " + other)
    require(len(current) < MAX_CURRENT, TOO_MANY,
            "the band from %d MHz has %d current licences, which is the limit" % (band * BAND, MAX_CURRENT))
    state.put(bucket, current + [[id, mhz, latitude, longitude, term]])

def licence(id, owner, mhz, latitude, longitude, term, max_eirp):
    """Licenses frequencies in an area to an organisation. A regulator signs. No two licences overlap."""
    regulator = acting_for("regulator", "regulator")
    key = new_key("licence", id)
    require_organisation(UNKNOWN, "the owner", owner)
    require_range(BAD_ARGUMENT, "max_eirp", max_eirp, -137, 137)
    check_range("mhz", mhz, 0, 3000000)
    check_range("latitude", latitude, -90000000, 90000000)
    check_range("longitude", longitude, -180000000, 180000000)
    check_range("term", term)
    require(term[1] > now(), IN_THE_PAST, "the term ended at " + time_of(term[1]))
    check_width(mhz)
    for band in range(mhz[0] // BAND, (mhz[1] - 1) // BAND + 1):
        add_to_band(band, id, mhz, latitude, longitude, term)
    state.put(key, {"id": id, "regulator": regulator, "owner": owner, "mhz": mhz, "latitude": latitude, "longitude": longitude,
                    "term": term, "max_eirp": max_eirp})

command(licence, id = str, owner = str, mhz = [int], latitude = [int], longitude = [int], term = [int], max_eirp = int)

def revoke(licence):
    """Revokes a licence now, which ends its offers and leases without a fee. The licence's regulator signs."""
    held = find("licence", licence)
    require_role("regulator", by = held["regulator"], kind = "regulator")
    require(not state.get("revoked/" + licence), ALREADY_ENDED, "the licence %r is revoked already" % licence)
    require(now() < held["term"][1], ALREADY_ENDED, "the licence %r ended at %s" % (licence, time_of(held["term"][1])))

    # One call cannot rewrite every lease, so readers apply this time: see settle.
    state.put("revoked/" + licence, now())
    state.put("licence/" + licence, dict(held, term = cut(held["term"], now())))
    emit("revoked", licence = licence)

command(revoke, licence = str)

def cut(window, time):
    """Returns the part of a window that lies before a time. It may be empty."""
    return [window[0], max(window[0], min(window[1], time))]

def offer(id, licence, mhz, window, price, notice = HOUR, cancel_bp = 2500):
    """Offers part of a licence at a decimal price per MHz and hour. A trader of the licence's owner signs.

    The owner can end a lease with a notice of so many seconds. A tenant that ends a lease pays cancel_bp basis points of
    the price for the time that it gives up.
    """
    held = find("licence", licence)
    require_role("trader", by = held["owner"])
    key = new_key("offer", id)
    check_range("mhz", mhz)
    check_range("window", window)
    require(now() < window[1], IN_THE_PAST, "the window ended at " + time_of(window[1]))
    parse_price(price)
    require_range(BAD_ARGUMENT, "the notice in seconds", notice, 1, 366 * DAY - 1)
    require_range(BAD_ARGUMENT, "cancel_bp", cancel_bp, 1, 10000)
    require(not state.get("revoked/" + licence), REVOKED, "the licence %r is revoked" % licence)
    check_inside(OUTSIDE_LICENCE, "mhz", mhz, "licence", held["mhz"])
    check_inside(OUTSIDE_LICENCE, "window", window, "licence", held["term"])
    state.put(key, {"id": id, "licence": licence, "owner": held["owner"], "mhz": mhz, "window": window, "price": price,
                    "notice": notice, "cancel_bp": cancel_bp})

command(offer, id = str, licence = str, mhz = [int], window = [int], price = str, notice = int, cancel_bp = int)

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
    return dict(record, window = window,
                charge = line_amount(record["price"], (mhz[1] - mhz[0]) * billed, 10000 * HOUR))

def add_lease(id, offered, tenant, mhz, window, user = None):
    """Stores a new lease, and returns its charge. The whole charge belongs to the month in which the lease starts."""
    key = new_key("lease", id)
    require(tenant != offered["owner"], BAD_ARGUMENT, "%s cannot lease its own spectrum" % tenant)
    check_range("mhz", mhz)
    check_range("window", window)
    require(not state.get("revoked/" + offered["licence"]), REVOKED, "the licence %r is revoked" % offered["licence"])
    require(now() < offered["window"][1], OUTSIDE_OFFER,
            "the offer %r ended at %s" % (offered["id"], time_of(offered["window"][1])))
    check_inside(OUTSIDE_OFFER, "mhz", mhz, "offer", offered["mhz"])
    check_inside(OUTSIDE_OFFER, "window", window, "offer", offered["window"])
    require(window[0] >= now(), IN_THE_PAST, "the lease starts in the past, at " + time_of(window[0]))
    bucket = "current/leases/" + offered["licence"]
    current = [other for other in state.get(bucket, []) if other[2][1] > now()]
    for other, other_mhz, other_window, _ in current:
        if overlaps(window, other_window) and overlaps(mhz, other_mhz):
            refuse(LEASES_OVERLAP, "the lease overlaps lease " + other)

    # A tenant may hold no more entries in the list than are still free, so that it cannot shut its rivals out.
    own = [other for other in current if other[3] == tenant]
    require(len(own) < MAX_CURRENT - len(current), TOO_MANY,
            "%s has %d current leases of the licence, and only %d more are free" % (tenant, len(own),
                                                                                    MAX_CURRENT - len(current)))
    state.put(bucket, current + [[id, mhz, window, tenant]])
    record = dict(offered, id = id, offer = offered["id"], tenant = tenant, user = user, mhz = mhz, window = window,
                  cancelled = 0, agreed = now())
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
    require_organisation(UNKNOWN, "the operator", operator, "operator")
    users = signers_with("user", by = operator, kind = "operator")
    require(len(users) == 1, MISSING_ROLE, "one user that %s appointed must sign, but %d did" % (operator, len(users)))
    charge = add_lease(id, offered, operator, mhz, [now(), expires], users[0].key)
    key, allowance = "spent/%s/%s" % (operator, users[0].key.hex()), role(users[0], "user", operator).scope
    require(allowance.isdigit(), ABOVE_ALLOWANCE,
            "the scope %r of the user's role is not a number of cents" % allowance)
    day, spent = state.get(key, [0, 0])
    spent = charge + (spent if day == now() // DAY else 0)
    require(spent <= int(allowance, 10), ABOVE_ALLOWANCE,
            "today's admissions would cost %d cents, above the allowance of %s" % (spent, allowance))
    state.put(key, [now() // DAY, spent])
    return charge

command(admit, id = str, offer = str, operator = str, mhz = [int], expires = int)

def end(lease, given = None):
    """Shortens a lease, and returns its new charge.

    The tenant's trader or the admitted user ends it now, for the cancellation fee. The owner's trader ends it after the
    notice. The regulator, or both sides together, end it now without a fee. If the other side could halt the channel
    at the time given, an "arbiter" of the regulator can also sign to count from then. The owner's notice still ends
    the lease no earlier than now, because the tenant pays for all the time in which it could transmit.
    """
    record = settle(find("lease", lease))
    authority = find("licence", record["licence"])["regulator"]
    regulator = signers_with("regulator", by = authority, kind = "regulator")

    # The tenant cannot escape the notice by appointing the owner's key.
    traders = own_signers("trader", record["tenant"], "trader", record["owner"])
    tenant = traders or record["user"] in [s.key for s in signers()]
    owner = signers_with("trader", by = record["owner"])
    require(regulator or tenant or owner, MISSING_ROLE,
            "only a side of the lease %r or the regulator can end it" % lease)
    require(tenant or owner or given == None, MISSING_ROLE, "only a side's notice can count from an earlier time")
    party, opponent = (record["tenant"], record["owner"]) if tenant else (record["owner"], record["tenant"])
    since = notice_time(given, party, opponent, authority)
    require(record["agreed"] <= since, NOT_DELAYED,
            "given is before the lease was agreed, at " + time_of(record["agreed"]))
    ends = since if tenant else now() if regulator else max(now(), since + record["notice"])
    require(now() - LOOK_BACK <= ends, NOT_DELAYED, "the lease would end at %s, more than 90 days ago" % time_of(ends))
    window = cut(record["window"], ends)
    require(window != record["window"], ALREADY_ENDED, "the lease ends already at " + time_of(record["window"][1]))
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
    check_width(mhz)
    radio, found = pki.certificate(certificate), {}
    if not radio or not radio.good:
        cause = "the certificate's status is not good" if radio else "the certificate is not published"
        return {"good": False, "channels": [], "cause": cause}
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
    return {"verdict": "no-lease"} if found["good"] else {"verdict": "bad-device", "cause": found["cause"]}

query(may_transmit, certificate = bytes, latitude = int, longitude = int, mhz = [int], eirp = int)

def statement(payer, payee, month):
    """Returns what two organisations owe each other for the leases that start in a month, such as "2030-01".

    net is what the payer pays. It is negative if the payee owes more. Once final, it changes only if an arbiter dates
    back a notice.
    """
    for name in [payer, payee]:
        require(pki.organisation(name), UNKNOWN, "%r is not a registered organisation" % name)
    final, totals = now() >= month_interval(month)[1], []
    for tenant, owner in [(payer, payee), (payee, payer)]:
        leases = [settle(find("lease", id)) for _, id in state.scan("month/%s/%s/%s/" % (month, tenant, owner))]
        final = final and all([record["window"][1] <= now() for record in leases])
        totals.append(sum([record["charge"] for record in leases]))
    return {"owes": totals[0], "is_owed": totals[1], "net": totals[0] - totals[1], "final": final}

query(statement, payer = str, payee = str, month = str)

def records(kind):
    """Lists the records of one kind: "licence", "offer" or "lease"."""
    require_choice(BAD_ARGUMENT, "the kind", kind, ["licence", "offer", "lease"])
    return state.page(kind + "/", lambda _, record: settle(record) if kind == "lease" else record)

paged_query(records, kind = str)
