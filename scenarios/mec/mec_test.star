"""Tests of mec.star."""

load("lib.star", "BAD_AMOUNT", "DAY", "HOUR", "MINUTE", "MISSING_ROLE", "TOO_FEW_POINTS")

def prepare(t):
    """Offers bay 1 for five days. Returns the administrator, the sensor, and three persons with 1,000 points each."""
    t.deploy(operator = "op", cap = 3200)
    t.organisation("op", "operator")
    admin, sensor = t.service_key("op", role = "administrator"), t.device("op")
    t.appoint(admin, "op", "issuer")
    persons = [t.bare_key("op", role = "person") for _ in range(3)]
    for p in persons:
        t.call("admit", admin, kind = "person", id = p.key.hex(), operator = "op")
        t.call("issue", admin, account = p.key.hex(), points = 1000)
    t.call("admit", admin, kind = "bay", id = "1", owner = persons[0].key.hex(), sensor = sensor.key)
    t.call("offer", persons[0], bay = "1", start = t.now(), end = t.now() + 5 * DAY, price = "105", deposit = 500)
    return [admin, sensor] + persons

def hours(t, person, first, last):
    return {"person": person.key.hex(), "bay": "1", "start": t.now() + first * HOUR, "end": t.now() + last * HOUR,
            "price": "105", "deposit": 500}

def points_of(t, accounts):
    return [t.query("statement", account = a)[-1]["balance"] for a in accounts]

def test_a_booking_moves_points_through_escrow(t):
    admin, sensor, owner, ann, bob = prepare(t)
    t.refused(TOO_FEW_POINTS, "book", ann, hours(t, ann, 1, 6))
    t.refused(NOT_SIGNED, "book", bob, hours(t, ann, 1, 2))
    t.refused(NOT_OFFERED, "book", ann, hours(t, ann, 119, 121))
    id = t.call("book", ann, hours(t, ann, 1, 3))
    t.refused(OVERLAP, "book", bob, hours(t, bob, 2, 4))
    t.equal([len(t.query("free", start = t.now() + h * HOUR, end = t.now() + 4 * HOUR)) for h in [2, 3]], [0, 1])
    t.refused(WRONG_SENSOR, "sense", t.device("op"), bay = "1", status = "Present")
    t.refused(NOT_HOLDER, "transfer", owner, bob, booking = id, to = bob.key.hex())
    t.call("transfer", ann, bob, booking = id, to = bob.key.hex())
    t.advance(3 * HOUR)
    t.refused(WRONG_TIME, "transfer", bob, ann, booking = id, to = ann.key.hex())
    t.call("sense", sensor, bay = "1", status = "Present")
    t.refused(WRONG_TIME, "close", admin, booking = id)
    t.advance(GRACE + 1)
    t.call("sense", sensor, bay = "1", status = "Unoccupied")
    t.equal(t.call("close", admin, booking = id), "overstay")
    t.refused(CLOSED, "close", admin, booking = id)
    t.equal(points_of(t, [owner.key.hex(), ann.key.hex(), bob.key.hex(), "manager"]), [1639, 1000, 290, 71])

def test_only_a_persons_own_operator_endorses_them(t):
    admin, _, _, ann, _ = prepare(t)
    t.refused(INVALID, "admit", admin, kind = "person", id = t.bare_key("shop", role = "person").key.hex(), operator = "shop")
    t.dismiss(ann, "person")
    t.appoint(ann, t.organisation("rival", "operator"), "person")
    t.refused(NOT_SIGNED, "book", ann, hours(t, ann, 1, 2))

def test_a_parked_car_counts_for_the_right_booking(t):
    admin, sensor, _, ann, bob = prepare(t)

    # Ann books the second hour. A driver books from the hour `first`. A car arrives, and the sensor may report again.
    for driver, first, arrival, alive, want in [
        (bob, 2, 121, False, ["stay", "stay"]),
        (ann, 2, 61, False, ["stay", "stay"]),
        (bob, 2, 61, True, ["refund", "overstay"]),
        (bob, 3, 121, True, ["refund", "stay"]),
    ]:
        t.put("points/balance/" + ann.key.hex(), 1500)
        start, ids = t.now(), [t.call("book", driver, hours(t, driver, first, first + 1)), t.call("book", ann, hours(t, ann, 1, 2))]
        t.call("sense", sensor, bay = "1", status = "Unoccupied")
        t.advance(arrival * MINUTE)
        t.call("sense", sensor, bay = "1", status = "Unoccupied")
        t.call("sense", sensor, bay = "1", status = "Present")
        t.set_time(start + 5 * HOUR)
        if alive:
            t.call("sense", sensor, bay = "1", status = "Present")
        else:
            t.refused(SILENT_SENSOR, "close", admin, booking = ids[0])
        t.advance(DAY)
        t.equal([t.call("close", admin, booking = id) for id in ids], want)

def test_cancelling_is_not_free(t):
    admin, sensor, owner, ann, bob = prepare(t)
    id, handover = t.call("book", ann, hours(t, ann, 1, 3)), {"kind": "bay", "id": "1", "owner": bob.key.hex(), "sensor": sensor.key}
    t.refused(WRONG_TIME, "book", bob, hours(t, bob, 4, 5), end = t.now() + 4 * HOUR + 1)
    t.refused(INVALID, "admit", admin, handover)
    t.refused(NOT_HOLDER, "cancel", owner, booking = id)
    t.equal(t.call("cancel", ann, booking = id), 53)
    t.refused(CLOSED, "transfer", ann, bob, booking = id, to = bob.key.hex())
    t.equal(points_of(t, [owner.key.hex(), ann.key.hex(), "manager"]), [1048, 947, 5])
    t.refused(NOT_SIGNED, "withdraw", ann, bay = "1", start = t.now())
    t.call("withdraw", owner, bay = "1", start = t.now())
    t.refused(NOT_OFFERED, "book", bob, hours(t, bob, 1, 3))
    t.call("admit", admin, handover)

def test_a_full_bay_can_be_closed(t):
    admin, sensor, _, ann, _ = prepare(t)
    t.put("points/balance/" + ann.key.hex(), 40000)
    ids = [t.call("book", ann, hours(t, ann, i + 1, i + 2)) for i in range(MAX_OPEN)]
    for status in ["Present", "Unoccupied"]:
        t.call("sense", sensor, bay = "1", status = status)
        t.advance(3 * DAY)
    t.equal(t.call("close", admin, booking = ids[-1]), "refund")

def test_a_holder_who_parks_early_pays(t):
    admin, sensor, owner, ann, _ = prepare(t)
    id = t.call("book", ann, hours(t, ann, 1, 2))
    t.call("sense", sensor, bay = "1", status = "Present")
    t.refused(WRONG_TIME, "identify", admin, booking = id)
    t.advance(HOUR + 1)
    t.call("sense", sensor, bay = "1", status = "Present")
    t.refused(MISSING_ROLE, "identify", owner, booking = id)
    t.call("identify", admin, booking = id)
    t.call("sense", sensor, bay = "1", status = "Unoccupied")
    t.advance(2 * HOUR)
    t.equal(t.call("close", admin, booking = id), "stay")

def test_assigned_work_is_paid_without_the_administrator(t):
    admin, _, _, ann, _ = prepare(t)
    phone = t.device("op")
    work = {"device": t.call("enrol", ann, phone, person = ann.key.hex(), cores = 4), "cores": 2, "end": t.now() + HOUR}
    t.refused(MISSING_ROLE, "assign", phone, work)
    t.call("assign", admin, work)
    work["start"] = t.now()
    stopped = t.advance(30 * MINUTE)
    t.call("assign", admin, device = work["device"], cores = 0, end = 0)
    t.advance(DAY)
    t.refused(MISSING_ROLE, "use", phone, work)
    t.refused(MISSING_ROLE, "use", phone, work, end = stopped, cores = 3)
    t.equal(t.call("use", phone, work, end = stopped), 60)
    t.refused(OVERLAP, "use", phone, work, end = stopped)

def test_computing_work_earns_points(t):
    admin, _, _, ann, _ = prepare(t)
    phone, shop = t.device("op"), t.appoint(t.service_key("shop"), "op", "merchant")
    work = {"device": t.call("enrol", ann, phone, person = ann.key.hex(), cores = 4), "cores": 4, "start": t.now(), "end": t.now() + 30 * MINUTE}
    t.refused(WRONG_TIME, "use", admin, phone, work)
    t.advance(HOUR)
    t.refused(MISSING_ROLE, "use", phone, work)
    t.refused(NOT_SIGNED, "use", admin, work)
    t.refused(TOO_MANY_CORES, "use", admin, phone, dict(work, cores = 5))
    t.equal(t.call("use", admin, phone, work), 120)
    t.refused(OVERLAP, "use", admin, phone, dict(work, start = work["end"] - 1))
    t.fails("cap", "use", admin, phone, dict(work, start = work["end"], end = t.now()))
    t.call("admit", admin, kind = "merchant", id = shop.key.hex(), operator = "op")
    sale = {"person": ann.key.hex(), "merchant": shop.key.hex(), "points": 1100}
    t.refused(NOT_SIGNED, "redeem", ann, sale)
    t.call("redeem", shop, ann, sale)
    t.equal([line["balance"] for line in t.query("statement", account = ann.key.hex())], [1000, 1120, 20])

def test_an_operator_that_can_halt_charges_nobody_alone(t):
    admin, sensor, _, ann, _ = prepare(t)
    t.members("op", "other")
    for name in [None, "op", "cuort"]:
        t.deploy(operator = "op", cap = 3200, arbiter = name)
        t.refused(NO_ARBITER, "book", ann, hours(t, ann, 1, 2))
    t.deploy(operator = "op", cap = 3200, arbiter = "court")
    court = t.service_key("court", "arbiter")

    # The reading that the car has left arrives three hours late.
    for members, signer, outcome, want, charge in [("op a b c", admin, None, "overstay", 605),
                                                   ("other", admin, None, "overstay", 605),
                                                   ("op other", ann, None, "overstay", 605),
                                                   ("op", court, None, "overstay", 605),
                                                   ("op", court, "stay", "stay", 105),
                                                   ("op", court, "cancelled", "cancelled", 27)]:
        t.members(*members.split())
        t.advance(1)
        t.put("points/balance/" + ann.key.hex(), 1000)
        id = t.call("book", ann, hours(t, ann, 1, 2))
        t.advance(HOUR + 1)
        t.call("sense", sensor, bay = "1", status = "Present")
        t.advance(4 * HOUR)
        t.call("sense", sensor, bay = "1", status = "Unoccupied")
        t.refused(MISSING_ROLE, "close", court if signer == admin else ann, booking = id, outcome = "refund")
        if signer != admin:
            t.refused(NOT_HOLDER, "close", admin, t.service_key("op", "arbiter"), booking = id)
        t.equal(t.call("close", signer, booking = id, outcome = outcome), want)
        t.equal(points_of(t, [ann.key.hex()]), [1000 - charge])

def test_a_promise_does_not_lapse_for_an_operator_that_can_halt(t):
    admin, _, _, ann, _ = prepare(t)
    for members, lapses in [("op a b c", True), ("other", True), ("op other", False)]:
        t.members(*members.split())
        phone = t.device("op")
        work = {"device": t.call("enrol", ann, phone, person = ann.key.hex(), cores = 1), "cores": 1,
                "end": t.now() + HOUR}
        t.call("assign", admin, work)
        start, stop = t.now(), dict(work, cores = 0)
        t.advance(HOUR + CLAIM_TIME)
        t.call("assign", admin, stop)
        if lapses:
            t.refused(MISSING_ROLE, "use", phone, work, start = start)
        else:
            t.equal(t.call("use", phone, work, start = start), 60)
            t.call("assign", admin, stop)
        t.equal(t.get("assigned/" + work["device"]), None)

def refuses(t, name, arguments, cases):
    """Checks the code and the text of a refusal for each change to the arguments."""
    for changes, code, text in cases:
        t.equal(t.refused(code, name, *(arguments + [changes])), text)

def test_a_fee_is_rounded_once(t):
    _, _, owner, ann, _ = prepare(t)
    t.call("withdraw", owner, bay = "1", start = t.now())
    t.call("offer", owner, bay = "1", start = t.now(), end = t.now() + 5 * DAY, price = "0.025", deposit = 0)
    t.equal(t.get("booking/" + t.call("book", ann, hours(t, ann, 1, 101), price = "0.025", deposit = 0))["fee"], 3)

def test_an_owner_cannot_change_the_terms_of_a_signed_booking(t):
    _, _, owner, ann, _ = prepare(t)
    for price, deposit, want in [("500", 500, "price 500, not 105"), ("105.0", 895, "deposit 895, not 500")]:
        t.call("withdraw", owner, bay = "1", start = t.now())
        t.call("offer", owner, bay = "1", start = t.now(), end = t.now() + DAY, price = price, deposit = deposit)
        t.equal(t.refused(NOT_OFFERED, "book", ann, hours(t, ann, 1, 2)), "the offer has the " + want)

def test_refusals_of_an_admission(t):
    admin, sensor, owner, ann, _ = prepare(t)
    new = t.bare_key("op", "person").key.hex()
    refuses(t, "admit", [admin, {"kind": "person", "id": new, "operator": "op"}], [
        ({"kind": "car"}, INVALID, 'the kind is "car", but must be one of: person, merchant, bay'),
        ({"owner": "x"}, INVALID, "a person has no owner; only a bay has"),
        ({"sensor": b"x"}, INVALID, "a person has no sensor; only a bay has"),
        ({"id": "ann"}, INVALID, 'the id "ann" is not a key id of 64 lower-case hexadecimal digits'),
        ({"id": ann.key.hex()}, INVALID, "the account %s exists" % ann.key.hex()),
        ({"operator": "po"}, INVALID, 'the operator "po" is not a registered organisation'),
        ({"operator": t.organisation("shop")}, INVALID, "the operator shop is not of the kind operator"),
        ({"kind": "merchant"}, INVALID, "op has not appointed %s as a merchant" % new),
    ])
    t.call("book", ann, hours(t, ann, 1, 2))
    refuses(t, "admit", [admin, {"kind": "bay", "id": "1", "owner": owner.key.hex(), "sensor": sensor.key}], [
        ({"owner": None}, INVALID, 'the bay "1" needs an owner'),
        ({"sensor": None}, INVALID, 'the bay "1" needs a sensor'),
        ({"operator": "op"}, INVALID, 'only an account has an operator, but the bay names "op"'),
        ({"owner": "bob"}, UNKNOWN, 'there is no account "bob"'),
        ({"owner": ann.key.hex()}, INVALID, 'the bay "1" has open bookings, so its owner cannot change'),
    ])

def test_refusals_of_parking(t):
    admin, sensor, owner, ann, bob = prepare(t)
    start, later = t.now(), t.now() + 5 * DAY
    refuses(t, "offer", [owner, {"bay": "1", "start": later, "end": later + DAY, "price": "1", "deposit": 0}], [
        ({"start": 0, "end": start}, WRONG_TIME, "the window ended at 2030-01-01T00:00:00Z"),
        ({"price": "-0.5"}, BAD_AMOUNT, "the price -0.5 is negative"),
        ({"deposit": -1}, INVALID, "the deposit is -1, but must be at least 0"),
        ({"start": later - 1}, OVERLAP,
         "the time overlaps another offer, from 2030-01-01T00:00:00Z until 2030-01-06T00:00:00Z"),
    ])
    refuses(t, "withdraw", [owner],
            [({"bay": "1", "start": later}, NOT_OFFERED, 'no offer of the bay "1" starts at 2030-01-06T00:00:00Z')])
    booking = {"booking": t.call("book", ann, hours(t, ann, 1, 2))}
    refuses(t, "book", [bob, hours(t, bob, 1, 3)], [
        ({"person": ann.key.hex()}, NOT_SIGNED, "the person %s has not signed" % ann.key.hex()),
        ({"start": start}, WRONG_TIME, "the booking starts at 2030-01-01T00:00:00Z, which is not in the future"),
        ({"end": start + HOUR + 60}, WRONG_TIME, "the booking's length in seconds is 60, but must be at least 900"),
        (hours(t, bob, 120, 121), NOT_OFFERED,
         'no offer of the bay "1" covers the time from 2030-01-06T00:00:00Z until 2030-01-06T01:00:00Z'),
        ({}, OVERLAP, "the time overlaps another booking, from 2030-01-01T01:00:00Z until 2030-01-01T02:00:00Z"),
    ])
    t.dismiss(bob, "person")
    refuses(t, "book", [bob], [(hours(t, bob, 3, 4), NOT_SIGNED, "op no longer appoints the person " + bob.key.hex())])
    refuses(t, "sense", [sensor],
            [({"bay": "1", "status": "Free"}, INVALID,
              'the status is "Free", but must be one of: Present, Unoccupied')])
    refuses(t, "sense", [admin],
            [({"bay": "1", "status": "Present"}, WRONG_SENSOR, 'the sensor of the bay "1" has not signed')])
    refuses(t, "identify", [admin],
            [(booking, WRONG_TIME, "the booking runs only from 2030-01-01T01:00:00Z until 2030-01-01T02:00:00Z")])
    t.advance(HOUR)
    refuses(t, "identify", [admin], [(booking, WRONG_TIME, 'no unknown car is in the bay "1"')])
    refuses(t, "cancel", [ann], [(booking, WRONG_TIME, "the booking began at 2030-01-01T01:00:00Z")])
    refuses(t, "close", [ann], [(booking, WRONG_TIME, "the booking can be closed from 2030-01-01T02:15:00Z")])
    t.advance(DAY)
    t.call("close", ann, booking)
    refuses(t, "close", [ann], [(booking, CLOSED, "the booking %r is closed, as stay" % booking["booking"])])

def test_refusals_of_computing(t):
    admin, _, _, ann, _ = prepare(t)
    phone, start, lent = t.device("op"), t.now(), {"person": ann.key.hex(), "cores": 4}
    refuses(t, "enrol", [ann], [(lent, NOT_SIGNED, "one device must sign, but 0 did")])
    work = {"device": t.call("enrol", ann, phone, lent), "cores": 1, "end": start + 60}
    refuses(t, "assign", [admin, work], [
        ({"cores": -1}, INVALID, "the number of cores is -1, but must be at least 1"),
        ({"end": 5}, INVALID, "the assignment [1893456000, 5] does not end after its start"),
    ])
    t.advance(8 * DAY)
    t.call("use", admin, phone, work, start = start)
    refuses(t, "use", [admin, phone, work, {"start": start}], [
        ({"cores": 5}, TOO_MANY_CORES, "the number of cores is 5, but must be at most 4"),
        ({"start": start - 1}, WRONG_TIME, "the use starts before the enrolment at 2030-01-01T00:00:00Z"),
        ({"end": t.now() + 1}, WRONG_TIME, "the use ends in the future, at 2030-01-09T00:00:01Z"),
        ({"end": t.now()}, INVALID, "the use's length in seconds is 691200, but must be at most 604800"),
        ({}, OVERLAP, "the time overlaps an earlier use, from 2030-01-01T00:00:00Z until 2030-01-01T00:01:00Z"),
    ])
