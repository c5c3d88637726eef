"""Lets a customer buy any member's cloud or network product at one portal, and gives portal and seller the same bill.

Prices and configurations are sealed values. The contract agrees on the usage, and each side prices it. Times are Unix
seconds. A day is named by the time at which it starts, in UTC. The peak hours are 08:00 to 20:00 UTC.
"""

load("lib.star", "DAY", "MISSING_ROLE", "acting_for", "day_of", "require_role", "require_sealed", "role")
load("lib.star", "NOT_DELAYED", "notice_time", "signers_with", "timed_out")
load("lib.star", "require_arbiter", "require_choice", "require_device", "require_id", "require_interval")
load("lib.star", "require_organisation", "require_range", "time_of")

# deputy is an organisation that decides the disputes which an arbiter has left open for ARBITRATION.
PARAMETERS = parameters(deputy = optional(str))
ARBITRATION = 30 * DAY

BAD_ARGUMENT = 1
ID_TAKEN = 2
UNKNOWN = 3
UNAUTHORISED_PORTAL = 4
NOT_THE_SELLER = 5
TOO_LATE = 6
WRONG_STATE = 7
WRONG_METER = 8
ALREADY_REPORTED = 9
BAD_DAY = 10
ALREADY_BILLED = 11
TOO_EARLY = 12

NOTICE = 30 * DAY
LOOK_BACK = 90 * DAY  # how far in the past a notice that is dated back can take effect
ANSWER_TIME = 7 * DAY  # after which one meter's report counts without the other's

# Two meters agree if they differ by at most this many basis points of the seller's count.
TOLERANCE = 100

def check_id(id):
    require_id(BAD_ARGUMENT, "the id", id, 64)

def check_bytes(peak, off_peak):
    require_range(BAD_ARGUMENT, "peak", peak, 0)
    require_range(BAD_ARGUMENT, "off_peak", off_peak, 0)

def check_day(name, time):
    if time % DAY:
        refuse(BAD_DAY, "%s is %s, which is not a midnight in UTC" % (name, time_of(time)))

def find(kind, id):
    return require(state.get(kind + "/" + id), UNKNOWN, "there is no %s %r" % (kind, id))

def today():
    return now() - now() % DAY

def product(id):
    """Lists a product. A seller signs."""
    seller = acting_for("seller")
    check_id(id)
    require(not state.get("product/" + id), ID_TAKEN, "the product id %r is in use" % id)
    state.put("product/" + id, {"id": id, "seller": seller})

command(product, id = str)

def offer_key(product, portal):
    """Returns the key of an offer that exists."""
    key = "authorisation/%s/%s" % (product, portal)
    require(state.get(key), UNAUTHORISED_PORTAL, "there is no offer of the product %r to %r" % (product, portal))
    return key

def unexpired_offer(product, portal):
    terms = state.get(offer_key(product, portal))
    if terms["term"][1] <= now():
        refuse(UNAUTHORISED_PORTAL,
               "the prices of %r expired at %s; the seller must offer new ones" % (product, time_of(terms["term"][1])))
    return terms

def authorise(product, portal, start, end, prices, arbiter):
    """Offers a portal to order a product from start until end. The seller signs.

    prices is sealed to the portal in the context cloud/prices/PRODUCT. The organisation arbiter resolves disputed days.
    The offer replaces the portal's earlier one, and an empty term withdraws it. Existing orders keep their terms.
    """
    seller = find("product", product)["seller"]
    require_role("seller", by = seller, code = NOT_THE_SELLER)
    if start == end:
        return state.delete(offer_key(product, portal))
    require_organisation(BAD_ARGUMENT, "the portal", portal)
    require_interval(BAD_ARGUMENT, "the term", [start, end])
    require(now() < end, BAD_ARGUMENT, "the term ended at " + time_of(end))
    require_arbiter(BAD_ARGUMENT, arbiter, [seller, portal], PARAMETERS.deputy)
    require_sealed(prices, seller, "cloud/prices/" + product, [seller, portal])
    terms = {"product": product, "portal": portal, "term": [start, end], "prices": prices, "arbiter": arbiter, "agreed": False}
    state.put("authorisation/%s/%s" % (product, portal), terms)

command(authorise, product = str, portal = str, start = int, end = int, prices = bytes, arbiter = str)

def agree(product, prices, arbiter):
    """Accepts a seller's offer. The portal signs, after it has opened the prices."""
    portal = acting_for("portal")
    terms = unexpired_offer(product, portal)
    require(terms["prices"] == prices, BAD_ARGUMENT,
            "the offer has the prices %s, not %s" % (terms["prices"].hex(), prices.hex()))
    require(terms["arbiter"] == arbiter, BAD_ARGUMENT,
            "the offer has the arbiter %s, not %r" % (terms["arbiter"], arbiter))
    require_organisation(BAD_ARGUMENT, "the arbiter", arbiter)
    state.put(offer_key(product, portal), dict(terms, agreed = True))

command(agree, product = str, prices = bytes, arbiter = str)

def meter_id(key, organisation):
    """Returns the lasting id of the device with this key, which the organisation must have appointed as a meter."""
    device = require_device(WRONG_METER, "the meter", key)
    require(pki.roles(key, "meter", organisation), WRONG_METER,
            "%s has not given the role meter to the device %s" % (organisation, key.hex()))
    return device.id

def save(record, event):
    """Stores an order and adds an entry to its history."""
    quantity = record["quantities"][-1][1] if record["quantities"] else record["quantity"]
    state.put("history/%s/%06d" % (record["id"], record["version"]), {"time": now(), "event": event, "quantity": quantity})
    record["version"] += 1
    state.put("order/" + record["id"], record)
    emit(event, order = record["id"])

def order(id, product, quantity, meter, sealed, start = 0):
    """Orders a product at the agreed prices. An authorised portal signs.

    meter is the key id of the portal's meter. The configuration is sealed to the seller in the context cloud/order/ID.
    start is when the customer wants the service, and must not be in the future.
    """
    portal = acting_for("portal")
    check_id(id)
    require(not state.get("order/" + id), ID_TAKEN, "the order id %r is in use" % id)
    listed = find("product", product)
    terms = unexpired_offer(product, portal)
    require(terms["agreed"], UNAUTHORISED_PORTAL, "%s has not agreed to the latest prices of %r" % (portal, product))
    if now() < terms["term"][0]:
        refuse(UNAUTHORISED_PORTAL, "the prices of %r apply only from %s" % (product, time_of(terms["term"][0])))
    require_organisation(BAD_ARGUMENT, "the arbiter", terms["arbiter"])
    if now() < start:
        refuse(TOO_EARLY,
               "an order cannot start in the future, at %s; billing starts when the seller confirms" % time_of(start))
    require_range(BAD_ARGUMENT, "the quantity", quantity, 1, (1 << 32) - 1)
    require_sealed(sealed, portal, "cloud/order/" + id, [listed["seller"]])
    save({
        "id": id, "product": product, "seller": listed["seller"], "portal": portal, "state": "acknowledged", "ordered": now(),
        "prices": terms["prices"], "arbiter": terms["arbiter"], "quantity": quantity, "sealed": sealed,
        "meters": {"portal": meter_id(meter, portal)},
        "quantities": [],  # pairs of a day and the quantity from that day on
        "version": 0,
    }, "acknowledged")
    return {"state": "acknowledged", "ordered": now()}

command(order, id = str, product = str, quantity = int, meter = bytes, sealed = bytes, start = int)

def undecided(order):
    record = find("order", order)
    require_role("seller", by = record["seller"], code = NOT_THE_SELLER)
    require(record["state"] == "acknowledged", WRONG_STATE, "the order %r is %s already" % (order, record["state"]))
    return record

def has_lapsed(record):
    """Reports whether the seller has had its 24 hours. It has not if the portal could halt the channel."""
    return timed_out(record["ordered"], record["ordered"] + DAY, [record["portal"]])

def arbiter_has_signed(record, since):
    """Reports whether the order's arbiter has signed, or the deputy once the case has been open for 30 days."""
    arbiters, deputy = [record["arbiter"]], PARAMETERS.deputy
    if deputy not in [None, record["seller"], record["portal"]] and timed_out(since, since + ARBITRATION, [deputy]):
        arbiters.append(deputy)
    return any([signers_with("arbiter", by = name) for name in arbiters])

def confirm(order, meter):
    """Completes an order and names the seller's meter. The seller signs within 24 hours. Billing starts today."""
    record = undecided(order)
    require(not has_lapsed(record), TOO_LATE,
            "the time to confirm the order ended at " + time_of(record["ordered"] + DAY))
    record["meters"]["seller"] = meter_id(meter, record["seller"])
    require(record["meters"]["seller"] != record["meters"]["portal"], WRONG_METER,
            "the meter %s is the portal's; each side needs its own" % meter.hex())
    record.update(state = "completed", completed = now(), agreed = now(), quantities = [[today(), record["quantity"]]])
    save(record, "completed")

command(confirm, order = str, meter = bytes)

def reject(order):
    """Rejects an order that is not confirmed. The seller signs."""
    record = undecided(order)
    record["state"] = "rejected"
    save(record, "rejected")

command(reject, order = str)

def own_side(record):
    """Returns "portal" or "seller", whichever has signed. The submitter's own side comes first, because the other can appoint its keys."""
    order = ["seller", "portal"] if signers()[0].organisation == record["seller"] else ["portal", "seller"]
    sides = [side for side in order if signers_with(side, by = record[side])]
    return require(sides, MISSING_ROLE,
                   "neither the portal %s nor the seller %s has signed" % (record["portal"], record["seller"]))[0]

def check_dated_back(record, side, given, ends):
    """Refuses a notice that would undo what its side has agreed to or reported, or a day that is billed."""
    require(record["agreed"] <= given, NOT_DELAYED,
            "given is before both sides last agreed on the order, at " + time_of(record["agreed"]))
    require(now() - LOOK_BACK <= ends, NOT_DELAYED, "the order would end on %s, more than 90 days ago" % day_of(ends))
    for day in range(today() - DAY, ends - DAY, -DAY):
        usage = day_usage(record, "usage/%s/%d" % (record["id"], day))
        if side in usage or "billed" in usage:
            refuse(NOT_DELAYED, "the notice would remove %s, which is %s" %
                                (day_of(day), "billed" if "billed" in usage else "reported by the " + side))

def end(order, given = None):
    """Ends a service after 30 more days, or cancels an order that the seller has left for 24 hours. Either side signs.

    A portal that can halt the channel cancels only together with the arbiter. If the other side could halt the channel
    at the time given, the arbiter can also sign to count the notice from then.
    """
    record = find("order", order)
    side = own_side(record)
    if record["state"] == "acknowledged" and given == None:
        require(record["ordered"] + DAY <= now(), TOO_EARLY,
                "the seller can confirm the order until " + time_of(record["ordered"] + DAY))
        may_cancel = side == "seller" or has_lapsed(record) or arbiter_has_signed(record, record["ordered"] + DAY)
        require(may_cancel, MISSING_ROLE,
                "the portal could halt the channel, so an arbiter of %s must also sign" % record["arbiter"])
        record["state"] = "cancelled"
        return save(record, "cancelled")
    since = notice_time(given, record[side], record["seller" if side == "portal" else "portal"], record["arbiter"])
    ends = since - since % DAY + DAY + NOTICE
    if given == None:
        check_in_service(record)
    require(quantity_on(record, since), WRONG_STATE, "the order was not in service on " + day_of(since))
    if given != None:
        check_dated_back(record, side, given, ends)
    if record.get("ends", ends + 1) <= ends:
        refuse(WRONG_STATE, "the order ends already, on " + day_of(record["ends"]))
    record["ends"] = ends
    save(record, "notice")
    return record["ends"]

command(end, order = str, given = int)

def replace_meter(order, meter):
    """Names another meter for the signing side."""
    record = find("order", order)
    side = own_side(record)
    id = meter_id(meter, record[side])
    require(id not in record["meters"].values(), WRONG_METER, "the order has the meter %s already" % meter.hex())
    record["meters"][side] = id
    save(record, "meter_replaced")

command(replace_meter, order = str, meter = bytes)

def signed_by_both(order):
    record = find("order", order)
    require_role("portal", by = record["portal"])
    require_role("seller", by = record["seller"], code = NOT_THE_SELLER)
    return record

def quantity_on(record, day):
    quantity = 0
    for since, changed in record["quantities"]:
        if since <= day:
            quantity = changed
    return quantity if day < record.get("ends", day + 1) else 0

def check_in_service(record):
    require(record["state"] == "completed", WRONG_STATE,
            "the order %r is %s, not completed" % (record["id"], record["state"]))
    require(quantity_on(record, today()), WRONG_STATE, "the service of the order %r has ended" % record["id"])

def change(order, quantity):
    """Changes the quantity from tomorrow. A quantity of 0 ends the service. The portal and the seller sign."""
    record = signed_by_both(order)
    check_in_service(record)
    require_range(BAD_ARGUMENT, "the quantity", quantity, 0, (1 << 32) - 1)
    record["quantities"] = [q for q in record["quantities"] if q[0] <= today()] + [[today() + DAY, quantity]]
    record["agreed"] = now()
    save(record, "changed")

command(change, order = str, quantity = int)

def usage_key(record, day):
    """Returns the key of a day's usage. The day must be over, and the order must have been in service."""
    check_day("the day", day)
    if day >= today():
        refuse(BAD_DAY, "the day %s is not over" % day_of(day))
    if not quantity_on(record, day):
        refuse(BAD_DAY, "the order was not in service on " + day_of(day))
    return "usage/%s/%d" % (record["id"], day)

def day_usage(record, key):
    """Returns a day's reports. An unanswered report is billed in time, unless its side could halt the channel."""
    usage = state.get(key, {})
    side = "seller" if "seller" in usage else "portal"
    if "billed" not in usage and "due" in usage and timed_out(usage["due"] - ANSWER_TIME, usage["due"], [record[side]]):
        usage["billed"] = usage[side]
    return usage

def check_unbilled(usage, day):
    if "billed" in usage:
        refuse(ALREADY_BILLED, "the day %s is already billed" % day_of(day))

def meter_side(record):
    for side, id in record["meters"].items():
        for s in signers():
            if s.device and s.device.id == id and role(s, "meter", by = record[side]):
                return side
    refuse(WRONG_METER, "no meter that the order %r names has signed" % record["id"])

def meter(order, day, peak, off_peak):
    """Reports the bytes of a day that is over. Each side's meter signs, once per day.

    If both the peak and the off-peak counts agree, the lower ones are billed. Otherwise the day is disputed. If
    the other meter does not report within 7 days, this report is billed, unless this side could halt the channel.
    """
    record = find("order", order)
    side = meter_side(record)
    check_bytes(peak, off_peak)
    key = usage_key(record, day)
    usage = day_usage(record, key)
    if side in usage:
        refuse(ALREADY_REPORTED, "the %s's meter has already reported %s" % (side, day_of(day)))
    check_unbilled(usage, day)
    usage[side] = [peak, off_peak]
    if not usage.pop("due", None):
        usage["due"] = now() + ANSWER_TIME
    else:
        counts = zip(usage["seller"], usage["portal"])
        if all([abs(seller - portal) * 10000 <= TOLERANCE * seller for seller, portal in counts]):
            usage["billed"] = [min(pair) for pair in counts]
        else:
            usage["disputed"] = now()
            emit("disputed", order = order, day = day)
    state.put(key, usage)

command(meter, order = str, day = int, peak = int, off_peak = int)

def refuse_arbiter(record, since, day):
    """Says why an arbiter or a deputy that has signed cannot resolve a day. It returns if neither has signed."""
    deputy = PARAMETERS.deputy
    by_arbiter = signers_with("arbiter", by = record["arbiter"])
    if not by_arbiter and not (deputy and signers_with("arbiter", by = deputy)):
        return
    require(since, TOO_EARLY, "no meter has reported %s, so only both sides can resolve it" % day_of(day))
    require(by_arbiter or deputy not in [record["seller"], record["portal"]], MISSING_ROLE,
            "the deputy %s is a party to the order" % deputy)
    who, due = ("arbiter", since) if by_arbiter else ("deputy", since + ARBITRATION)
    require(due <= now(), TOO_EARLY, "the %s can resolve %s from %s" % (who, day_of(day), time_of(due)))
    refuse(MISSING_ROLE, "the deputy %s could halt the channel, so only %s can decide" % (deputy, record["arbiter"]))

def resolve(order, day, peak, off_peak):
    """Sets the bytes of a day that is disputed or lacks a report. The portal and the seller sign.

    For a disputed day, a key to which the order's arbiter has given the role "arbiter" can sign in their place.
    It also can for a day whose only report is 7 days old and not billed. After 30 days, so can one of the deputy.
    """
    record = find("order", order)
    key = usage_key(record, day)
    usage = day_usage(record, key)
    check_unbilled(usage, day)
    since = usage.get("disputed") or usage.get("due")
    if not since or now() < since or not arbiter_has_signed(record, since):
        if not all([signers_with(side, by = record[side]) for side in ["portal", "seller"]]):
            refuse_arbiter(record, since, day)
        signed_by_both(order)
    check_bytes(peak, off_peak)
    usage["billed"] = [peak, off_peak]
    state.put(key, usage)
    emit("resolved", order = order, day = day)

command(resolve, order = str, day = int, peak = int, off_peak = int)

def usage(order, start, end):
    """Returns the usage to be billed for the days from start until end, up to and including today.

    It leaves out the traffic of the days that it lists as disputed or unreported.
    """
    record = find("order", order)
    require_interval(BAD_DAY, "the period", [start, end])
    check_day("the start", start)
    check_day("the end", end)
    unit_days, peak, off_peak, disputed, unreported = 0, 0, 0, [], []
    for day in range(max(start, record["ordered"] // DAY * DAY), min(end, today() + DAY), DAY):
        quantity = quantity_on(record, day)
        unit_days += quantity
        reports = day_usage(record, "usage/%s/%d" % (order, day))
        if "billed" in reports:
            peak += reports["billed"][0]
            off_peak += reports["billed"][1]
        elif "seller" in reports and "portal" in reports:
            disputed.append(day_of(day))
        elif quantity:
            unreported.append(day_of(day))
    return {"unit_days": unit_days, "peak_bytes": peak, "off_peak_bytes": off_peak, "disputed": disputed, "unreported": unreported}

query(usage, order = str, start = int, end = int)

def status(order):
    """Returns an order."""
    return find("order", order)

query(status, order = str)

def history(order):
    """Lists the changes of an order, oldest first."""
    return state.page("history/%s/" % order)

paged_query(history, order = str)

def records(kind):
    """Lists the records of one kind: "product", "authorisation" or "order"."""
    require_choice(BAD_ARGUMENT, "the kind", kind, ["product", "authorisation", "order"])
    return state.page(kind + "/")

paged_query(records, kind = str)
