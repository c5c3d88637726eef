"""Lets people earn points by lending devices or parking bays to an edge operator, and spend them there.

The operator appoints an "administrator" and an "issuer". An account is the hexadecimal id of a person's pseudonym or of a
merchant's key. The operator's own account is "manager".
"""

load("lib.star", "DAY", "HOUR", "MINUTE", "balance", "contains", "escrow_points", "inside", "issue_points")
load("lib.star", "overlaps", "redeem_points", "release_points", "require_role", "role", "shares")
load("lib.star", "line_amount", "parse_price", "require_arbiter", "require_choice", "require_device", "require_id")
load("lib.star", "require_interval", "require_organisation", "require_range", "time_of")
load("lib.star", "MISSING_ROLE", "signers_with", "timed_out")

# arbiter is another organisation. It closes bookings if the operator can halt the channel, and so delay the readings.
PARAMETERS = parameters(operator = str, cap = int, arbiter = optional(str))

UNKNOWN = 1
INVALID = 2
NOT_SIGNED = 3
OVERLAP = 4
TOO_MANY_CORES = 5
NOT_OFFERED = 6
WRONG_SENSOR = 7
NOT_HOLDER = 8
WRONG_TIME = 9
CLOSED = 10
SILENT_SENSOR = 11
NO_ARBITER = 12

GRACE = 15 * MINUTE
CLAIM_TIME = 7 * DAY  # from the end of an assignment
MANAGER_SHARE = 1000  # basis points
CANCELLATION = 2500  # basis points of the fee
STRANGER = -1  # the occupant of a bay if the car arrived during no booking
MAX_OPEN = 50  # offers or bookings of one bay, so that its record stays small enough to rewrite
MAX_CORES = 1000000
KINDS = ["account", "device", "bay", "booking"]

def record(kind, id):
    """Returns an "account", a "device", a "bay" or a "booking" (the id is BAY/START)."""
    require_choice(INVALID, "the kind", kind, KINDS)
    return require(state.get(kind + "/" + id), UNKNOWN, "there is no %s %r" % (kind, id))

def require_administrator():
    require_role("administrator", by = PARAMETERS.operator)

def require_signed(account, kind = "person", code = NOT_SIGNED):
    """Refuses unless an admitted account of this kind has signed. Its operator must still endorse it."""
    a = record("account", account)
    require(a["kind"] == kind, INVALID, "the account %s is a %s, not a %s" % (account, a["kind"], kind))
    signed = require([s for s in signers() if s.key.hex() == account], code,
                     "the %s %s has not signed" % (kind, account))
    require(role(signed[0], kind, by = a["operator"]), code,
            "%s no longer appoints the %s %s" % (a["operator"], kind, account))

def check_appointed(account, kind, operator):
    """Refuses unless an operator has appointed the key of an account to the role "person" or "merchant"."""
    require_organisation(INVALID, "the operator", operator, "operator")
    require(pki.roles(unhex(account), kind, operator), INVALID,
            "%s has not appointed %s as a %s" % (operator, account, kind))

def check_free(taken, window, what):
    for other in taken:
        if overlaps(other, window):
            refuse(OVERLAP, "the time overlaps %s, from %s until %s" % (what, time_of(other[0]), time_of(other[1])))

def signing_devices():
    return [s.device.id.hex() for s in signers() if s.device]

def note(account, what, about, points):
    """Adds a line to an account's statement."""
    if points:
        n = state.get("lines/" + account, 0) + 1
        state.put("lines/" + account, n)
        state.put("statement/%s/%08d" % (account, n), {"time": now(), "what": what, "about": about, "points": points, "balance": balance(account)})

def admit(kind, id, operator = "", owner = None, sensor = None):
    """Admits a "person" or "merchant" account, or a "bay" with its owner's account and its sensor's key id.

    An account names the operator that appointed its key to the role of that name. Admitting a bay again replaces its
    sensor. That can also replace its owner, if no booking is open.
    """
    require_administrator()
    require_choice(INVALID, "the kind", kind, ["person", "merchant", "bay"])
    if kind != "bay":
        require(owner == None, INVALID, "a %s has no owner; only a bay has" % kind)
        require(sensor == None, INVALID, "a %s has no sensor; only a bay has" % kind)
        require(len(id) == 64 and unhex(id) and id == id.lower(), INVALID,
                "the id %r is not a key id of 64 lower-case hexadecimal digits" % id)
        require(not state.get("account/" + id), INVALID, "the account %s exists" % id)
        check_appointed(id, kind, operator)
        state.put("account/" + id, {"id": id, "kind": kind, "operator": operator})
        return
    require_id(INVALID, "the id", id, 64)
    require(owner, INVALID, "the bay %r needs an owner" % id)
    require(sensor, INVALID, "the bay %r needs a sensor" % id)
    require(not operator, INVALID, "only an account has an operator, but the bay names %r" % operator)
    require(record("account", owner)["kind"] == "person", INVALID, "the owner %s is not a person" % owner)
    device = require_device(INVALID, "the sensor", sensor)
    b = state.get("bay/" + id, {"id": id, "owner": owner, "occupant": None, "sensed": 0, "open": []})
    if b["owner"] != owner:
        require(not b["open"], INVALID, "the bay %r has open bookings, so its owner cannot change" % id)
        state.delete("offers/" + id)
    state.put("bay/" + id, dict(b, owner = owner, sensor = device.id.hex()))

def issue(account, points):
    """Issues points, such as those that were paid for. The cap covers all points, including earned ones."""
    require_role("issuer", by = PARAMETERS.operator)
    record("account", account)
    issue_points(account, points, PARAMETERS.cap)
    note(account, "issued", business(), points)

def redeem(person, merchant, points):
    """Spends a person's points at a merchant. Both sign, and the points cease to exist."""
    require_signed(person)
    require_signed(merchant, "merchant")
    redeem_points(person, points)
    note(person, "redeemed", merchant, -points)
    emit("redeemed", person = person, merchant = merchant, points = points)

# Computing

def enrol(person, cores):
    """Lends the cores of the device that cosigns, and returns the device's id."""
    require_signed(person)
    devices = signing_devices()
    require(len(devices) == 1, NOT_SIGNED, "one device must sign, but %d did" % len(devices))
    require_range(INVALID, "the number of cores", cores, 0, MAX_CORES)
    state.put("device/" + devices[0],
              {"id": devices[0], "person": person, "cores": cores, "since": now(), "claimed": now()})
    return devices[0]

def has_lapsed(assignment, d):
    """Reports whether a promise to the device d is over. If the operator could halt, it awaits the device's claim."""
    end = assignment["end"]
    return timed_out(end, end + CLAIM_TIME, [PARAMETERS.operator] if d["claimed"] < end else [])

def assign(device, cores, end):
    """Promises to pay for a device's cores from now until end. It ends the earlier promise now, so 0 cores stop the work."""
    require_administrator()
    d = record("device", device)
    kept = [dict(a, end = min(a["end"], now())) for a in state.get("assigned/" + device, []) if not has_lapsed(a, d)]
    if cores:
        require_range(INVALID, "the number of cores", cores, 1, MAX_CORES)
        require_interval(INVALID, "the assignment", [now(), end])
        require(len(kept) < MAX_OPEN, INVALID,
                "the device has %d open assignments, which is the limit" % MAX_OPEN)
        kept.append({"cores": cores, "start": now(), "end": end})
    state.put("assigned/" + device, kept or None)

def use(device, cores, start, end):
    """Pays a point for each whole core-minute that a device has worked, and returns the points.

    The device signs. The administrator must sign too, unless it had assigned the work.
    """
    if not any([cores <= a["cores"] and inside([start, end], [a["start"], a["end"]]) for a in state.get("assigned/" + device, [])]):
        require_administrator()
    d = record("device", device)
    require(device in signing_devices(), NOT_SIGNED, "the device %s has not signed" % device)
    require_range(TOO_MANY_CORES, "the number of cores", cores, 1, d["cores"])
    require_interval(WRONG_TIME, "the use", [start, end])
    require(d["since"] <= start, WRONG_TIME, "the use starts before the enrolment at " + time_of(d["since"]))
    require(end <= now(), WRONG_TIME, "the use ends in the future, at " + time_of(end))
    require_range(INVALID, "the use's length in seconds", end - start, 1, 7 * DAY)
    for day in range(start // DAY, (end - 1) // DAY + 1):
        key = "used/%s/%d" % (device, day)
        used = state.get(key, [])
        check_free(used, [start, end], "an earlier use")
        if used and used[-1][1] == start:
            used[-1][1] = end
        else:
            used.append([start, end])
        state.put(key, used)
    state.put("device/" + device, dict(d, claimed = max(d["claimed"], end)))
    points = cores * (end - start) // MINUTE
    issue_points(d["person"], points, PARAMETERS.cap)
    note(d["person"], "use", device, points)
    return points

# Parking. A bay's record lists its open bookings, with its occupant at their start and after their grace. The occupant
# is None, STRANGER, or the start of the booking during which the car arrived.

def offer(bay, start, end, price, deposit):
    """Offers a bay for a window, at a decimal price in points per hour and with a deposit."""
    require_signed(record("bay", bay)["owner"])
    require_interval(WRONG_TIME, "the window", [start, end])
    require(now() < end, WRONG_TIME, "the window ended at " + time_of(end))
    parse_price(price)
    require_range(INVALID, "the deposit", deposit, 0)
    offers = [o for o in state.get("offers/" + bay, []) if now() < o["window"][1]]
    check_free([o["window"] for o in offers], [start, end], "another offer")
    require(len(offers) < MAX_OPEN, INVALID, "the bay has %d offers, which is the limit" % MAX_OPEN)
    state.put("offers/" + bay, offers + [{"window": [start, end], "price": price, "deposit": deposit}])

def withdraw(bay, start):
    """Withdraws the offer whose window has this start. Its bookings remain."""
    require_signed(record("bay", bay)["owner"])
    offers = state.get("offers/" + bay, [])
    require(start in [o["window"][0] for o in offers], NOT_OFFERED,
            "no offer of the bay %r starts at %s" % (bay, time_of(start)))
    state.put("offers/" + bay, [o for o in offers if o["window"][0] != start] or None)

def offer_for(offers, window):
    found = [o for o in offers if inside(window, o["window"])]
    return found[0] if found else None

def is_free(b, window):
    return not any([overlaps(slot["window"], window) for slot in b["open"]])

def follows(earlier, later):
    return earlier[1] <= later[0] and later[0] <= earlier[1] + GRACE

def reserve(account, k):
    escrow_points(account, k["id"], k["fee"] + k["deposit"])
    note(account, "booked", k["id"], -k["fee"] - k["deposit"])
    state.put("booking/" + k["id"], dict(k, holder = account))

def pay(k, account, what, points):
    release_points(k["id"], account, points)
    note(account, what, k["id"], points)

def arbiter():
    """Returns the arbiter, or None unless it is a registered organisation other than the operator."""
    name = PARAMETERS.arbiter
    return name if name and name != PARAMETERS.operator and pki.organisation(name) else None

def book(person, bay, start, end, price, deposit):
    """Books a free future part of an offer, and escrows the fee and the deposit. Returns the booking's id.

    The call repeats the offer's price and deposit, because the owner can replace the offer at any time.
    """
    require_signed(person)
    b, window = record("bay", bay), [start, end]
    require_interval(WRONG_TIME, "the booking", window)
    require(now() < start, WRONG_TIME, "the booking starts at %s, which is not in the future" % time_of(start))
    require_range(WRONG_TIME, "the booking's length in seconds", end - start, GRACE)
    o = require(offer_for(state.get("offers/" + bay, []), window), NOT_OFFERED,
                "no offer of the bay %r covers the time from %s until %s" % (bay, time_of(start), time_of(end)))
    require(parse_price(price) == parse_price(o["price"]), NOT_OFFERED,
            "the offer has the price %s, not %s" % (o["price"], price))
    require(deposit == o["deposit"], NOT_OFFERED, "the offer has the deposit %d, not %d" % (o["deposit"], deposit))
    check_free([slot["window"] for slot in b["open"]], window, "another booking")
    require(len(b["open"]) < MAX_OPEN, INVALID, "the bay has %d open bookings, which is the limit" % MAX_OPEN)
    if PARAMETERS.arbiter:
        require_arbiter(NO_ARBITER, PARAMETERS.arbiter, [PARAMETERS.operator])
    has_way_out = arbiter() or not pki.can_halt(PARAMETERS.operator, now(), end)
    require(has_way_out, NO_ARBITER,
            "%s can halt the channel; deploy the contract with another organisation as arbiter" % PARAMETERS.operator)
    b["open"].append({"window": window, "next": 0, "vacated": False})
    state.put("bay/" + bay, b)
    id = "%s/%d" % (bay, start)
    reserve(person,
            {"id": id, "bay": bay, "window": window, "fee": line_amount(o["price"], end - start, HOUR),
             "deposit": o["deposit"], "outcome": None, "booked": now()})
    return id

def open_booking(id):
    k = record("booking", id)
    require(not k["outcome"], CLOSED, "the booking %r is closed, as %s" % (id, k["outcome"]))
    return k

def transfer(booking, to):
    """Passes a booking on before it starts. Both persons sign, and the new holder's points replace the old one's."""
    k = open_booking(booking)
    require_signed(k["holder"], code = NOT_HOLDER)
    require_signed(to)
    require(now() < k["window"][0], WRONG_TIME, "the booking began at " + time_of(k["window"][0]))
    pay(k, k["holder"], "transferred", k["fee"] + k["deposit"])
    reserve(to, k)

def cancel(booking):
    """Cancels a booking before it starts, and returns the charge: a quarter of the fee, rounded up. The holder signs."""
    k = open_booking(booking)
    require_signed(k["holder"], code = NOT_HOLDER)
    require(now() < k["window"][0], WRONG_TIME, "the booking began at " + time_of(k["window"][0]))
    settle(k, record("bay", k["bay"]), "cancelled")
    return charges(k)["cancelled"]

def sense(bay, status):
    """Records that a bay is "Present" or "Unoccupied" from now on."""
    b = record("bay", bay)
    require(b["sensor"] in signing_devices(), WRONG_SENSOR, "the sensor of the bay %r has not signed" % bay)
    require_choice(INVALID, "the status", status, ["Present", "Unoccupied"])
    for slot in b["open"]:
        if slot["window"][0] < now():
            slot.setdefault("at_start", b["occupant"])
        if slot["window"][1] + GRACE < now():
            slot.setdefault("after_grace", b["occupant"])
        elif slot["window"][0] < now() and status == "Unoccupied":
            slot["vacated"] = True
    current = [slot["window"][0] for slot in b["open"] if contains(slot["window"], now())]
    occupant = b["occupant"] or (current[0] if current else STRANGER)
    state.put("bay/" + bay, dict(b, sensed = now(), occupant = occupant if status == "Present" else None))

def identify(booking):
    """Records that the car which has been in the bay since before a booking is the holder's. The administrator signs."""
    require_administrator()
    k = open_booking(booking)
    b = record("bay", k["bay"])
    require(contains(k["window"], now()), WRONG_TIME,
            "the booking runs only from %s until %s" % (time_of(k["window"][0]), time_of(k["window"][1])))
    require(b["occupant"] == STRANGER, WRONG_TIME, "no unknown car is in the bay %r" % k["bay"])
    slots = [dict(slot, at_start = k["window"][0]) if slot["window"] == k["window"] else slot for slot in b["open"]]
    state.put("bay/" + k["bay"], dict(b, occupant = k["window"][0], open = slots))

def charges(k):
    """Returns what the holder of a booking pays for each outcome."""
    return {"refund": 0, "cancelled": (k["fee"] * CANCELLATION + 9999) // 10000, "stay": k["fee"],
            "overstay": k["fee"] + k["deposit"]}

def settle(k, b, outcome):
    """Pays out a booking's escrow, and frees its place in the record of its bay b."""
    charge = charges(k)[outcome]
    owner, manager = shares(charge, [MANAGER_SHARE])
    pay(k, k["holder"], "returned", k["fee"] + k["deposit"] - charge)
    pay(k, b["owner"], outcome, owner)
    pay(k, "manager", outcome, manager)
    state.put("bay/" + k["bay"], dict(b, open = [slot for slot in b["open"] if slot["window"] != k["window"]]))
    state.put("booking/" + k["id"], dict(k, outcome = outcome))
    emit("closed", booking = k["id"], outcome = outcome)
    return outcome

def close(booking, outcome = None):
    """Settles a booking from 15 minutes after its end, and returns "refund", "stay" or "overstay". Anyone may call it.

    If another car was in the bay at the start, the holder gets everything back. Otherwise the holder pays the fee. They
    also lose the deposit if the bay was occupied 15 minutes after the end, unless they booked that time too, or the
    readings show that the car may be another driver's.

    An operator that can halt the channel can delay a reading or a cancellation. A charge then needs the signature of
    the holder or of an "arbiter" of the arbiter, who may also choose the outcome.
    """
    k = open_booking(booking)
    window, b = k["window"], record("bay", k["bay"])
    require(now() >= window[1] + GRACE, WRONG_TIME, "the booking can be closed from " + time_of(window[1] + GRACE))
    slot = [s for s in b["open"] if s["window"] == window][0]
    later = max([slot["next"]] + [s["window"][0] for s in b["open"] if follows(window, s["window"])])
    for earlier in b["open"]:
        if follows(earlier["window"], window):
            earlier["next"] = max(earlier["next"], window[0])
    reliable = timed_out(k["booked"], window[1] + GRACE, [PARAMETERS.operator])
    judged = not reliable and arbiter() and signers_with("arbiter", by = arbiter())
    if outcome != None:
        require_choice(INVALID, "the outcome", outcome, charges(k).keys())
        require(not reliable, MISSING_ROLE,
                "%s could not halt the channel, so the readings decide the outcome" % PARAMETERS.operator)
        require(judged, MISSING_ROLE, "only the arbiter can choose the outcome " + outcome)
    outcome = outcome or sensed_outcome(k, b, slot, later)
    agreed = reliable or judged or outcome == "refund" or k["holder"] in [s.key.hex() for s in signers()]
    require(agreed, NOT_HOLDER,
            "the operator could halt the channel, so the holder or the arbiter must sign the outcome " + outcome)
    return settle(k, b, outcome)

def sensed_outcome(k, b, slot, later):
    """Returns the outcome that the readings show. later is the start of a booking that follows k, or 0."""
    window = k["window"]
    own = lambda start: state.get("booking/%s/%d" % (k["bay"], start), {}).get("holder") == k["holder"]
    at_start, after_grace = slot.get("at_start", b["occupant"]), slot.get("after_grace", b["occupant"])
    if at_start and not own(at_start):
        return "refund"
    if not after_grace or own(later) or ((later or slot["vacated"]) and not own(after_grace)):
        return "stay"
    if b["sensed"] >= window[1]:
        return "overstay"

    # The sensor may have failed during the stay, which must not cost the holder the deposit.
    require(now() >= window[1] + DAY, SILENT_SENSOR,
            "the sensor has not reported since the booking's end; wait for it, or until " + time_of(window[1] + DAY))
    return "stay"

def records(kind):
    """Lists every "account", "device", "bay" or "booking"."""
    require_choice(INVALID, "the kind", kind, KINDS)
    return state.page(kind + "/")

def free(start, end):
    """Lists the bays that can be booked for a window, with their prices."""
    require_interval(WRONG_TIME, "the window", [start, end])

    def item(key, offers):
        o, bay = offer_for(offers, [start, end]), key.removeprefix("offers/")
        if o and now() < start and is_free(record("bay", bay), [start, end]):
            return {"bay": bay, "price": o["price"], "deposit": o["deposit"]}
        return None

    return state.page("offers/", item)

def statement(account):
    """Lists the changes of an account's points, oldest first, each with the balance after it."""
    return state.page("statement/%s/" % account)

command(admit, kind = str, id = str, operator = str, owner = str, sensor = bytes)
command(issue, account = str, points = int)
command(redeem, person = str, merchant = str, points = int)
command(enrol, person = str, cores = int)
command(assign, device = str, cores = int, end = int)
command(use, device = str, cores = int, start = int, end = int)
command(offer, bay = str, start = int, end = int, price = str, deposit = int)
command(withdraw, bay = str, start = int)
command(book, person = str, bay = str, start = int, end = int, price = str, deposit = int)
command(transfer, booking = str, to = str)
command(cancel, booking = str)
command(sense, bay = str, status = str)
command(identify, booking = str)
command(close, booking = str, outcome = str)
query(record, kind = str, id = str)
paged_query(records, kind = str)
paged_query(free, start = int, end = int)
paged_query(statement, account = str)
