"""Tests of rooms.star."""

load("lib.star", "BAD_FORMAT", "DAY", "HOUR", "MINUTE", "MISSING_ROLE", "NOT_DELAYED", "NOT_SEALED")

def offer(t, admin, lock, id, start):
    """Offers the room r to op-one for a day, with a notice of an hour. It returns the arguments."""
    value = {"delivered": 0, "context": "rooms/" + id, "recipients": [{"organisation": "op-one"}]}
    t.put("value/towers/" + sha256(id).hex(), value, contract = "sealed-values")
    lease = {"id": id, "room": "r", "lock": lock.key, "operator": "op-one", "start": start, "end": start + DAY, "terms": sha256(id)}
    t.call("lease", admin, lease, notice = HOUR)
    return lease

def let(t):
    """Returns the administrator, the lock and a person. The lease L-1 of the room r runs for a day from now."""
    t.deploy(tower = "towers")
    t.organisation("op-one", "operator")
    admin, lock = t.service_key("towers", "administrator"), t.device("towers")
    offer(t, admin, lock, "L-1", t.now())
    t.call("accept", t.service_key("op-one", "tenant"), lease = "L-1")
    return admin, lock, t.bare_key("op-one", "person")

def test_either_side_ends_a_lease(t):
    admin, lock, a = let(t)
    tenant, later = t.service_key("op-one", "tenant"), t.now() + DAY
    for id, accepted, signed, want in [("2", False, [admin], later), ("3", True, [tenant], later + HOUR), ("4", True, [admin, tenant], later)]:
        offer(t, admin, lock, id, later)
        t.refused(WRONG_STATE, "permit", admin, lease = id, person = a.key, operator = "op-one", start = later, end = later + 1)
        t.refused(MISSING_ROLE, "accept", admin, lease = id)
        if accepted:
            t.call("accept", tenant, lease = id)
        t.equal(t.call("end", lease = id, *signed), want)
        t.refused(WRONG_STATE, "accept", tenant, lease = id)
    t.call("permit", admin, lease = "L-1", person = a.key, operator = "op-one", start = t.now(), end = later)
    t.refused(MISSING_ROLE, "end", t.service_key("rival", "tenant"), lease = "L-1")
    t.call("end", admin, lease = "L-1")
    for want in [True, False]:
        t.equal(t.query("may_open", room = "r", person = a.key), want)
        t.advance(HOUR)

def test_the_records_show_who_was_inside(t):
    admin, lock, a = let(t)
    b, day = t.bare_key("op-one", "person"), t.now()
    for person in [a, b]:
        t.call("permit", admin, lease = "L-1", person = person.key, operator = "op-one", start = day + 9 * HOUR, end = day + 11 * HOUR)
    for minute, person, direction in [(540, a, "in"), (600, b, "in"), (630, a, "out"), (660, b, "out")]:
        t.set_time(day + minute * MINUTE)
        t.equal(t.call("pass", lock, room = "r", person = person.key, direction = direction), False)
    for minute, want in [(539, []), (540, [a]), (615, [a, b]), (630, [b]), (660, [])]:
        t.equal(t.query("inside", room = "r", time = day + minute * MINUTE), [person.key for person in want])

def test_entry_without_a_live_permit_is_a_violation(t):
    admin, lock, a = let(t)
    door = {"room": "r", "person": a.key}
    t.call("permit", admin, lease = "L-1", person = a.key, operator = "op-one", start = t.now() + HOUR, end = t.now() + 2 * HOUR)
    for live in [False, True, False]:
        t.equal(t.query("may_open", room = "r", person = a.key), live)
        t.equal(t.call("pass", lock, door, direction = "in"), not live)
        t.advance(HOUR)
    t.equal(t.events(), [("violation", door)] * 2)
    t.equal(t.query("inside", room = "r", time = t.now()), [a.key])

def test_a_permit_ends_with_the_pseudonym(t):
    admin, _, a = let(t)
    window = {"lease": "L-1", "person": a.key, "operator": "op-one", "start": t.now(), "end": t.now() + DAY}
    t.call("permit", admin, window)
    t.refused(MISSING_ROLE, "withdraw", a, lease = "L-1", person = a.key)
    t.call("withdraw", t.service_key("op-one", "tenant"), lease = "L-1", person = a.key)
    t.equal(t.query("may_open", room = "r", person = a.key), False)
    t.call("permit", admin, window)
    t.dismiss(a, "person")
    t.equal(t.query("may_open", room = "r", person = a.key), False)
    t.refused(NOT_A_PERSON, "permit", admin, window)
    t.appoint(a, t.organisation("rival", "operator"), "person")
    t.equal(t.query("may_open", room = "r", person = a.key), False)

def test_a_permit_stays_within_its_lease(t):
    admin, _, a = let(t)
    for start, end in [(0, DAY + 1), (-1, HOUR)]:
        t.refused(OUTSIDE_LEASE, "permit", admin, lease = "L-1", person = a.key, operator = "op-one", start = t.now() + start, end = t.now() + end)
    t.equal(t.query("may_open", room = "r", person = a.key), False)

def test_only_the_administrator_and_the_lock_sign(t):
    admin, lock, a = let(t)
    other, lease, door = t.service_key("op-one", "administrator"), offer(t, admin, lock, "L-2", t.now()), {"room": "r", "person": a.key}
    t.refused(MISSING_ROLE, "lease", other, lease, id = "L-3")
    t.refused(LEASE_EXISTS, "lease", admin, lease)
    t.refused(BAD_LOCK, "lease", admin, lease, id = "L-3", lock = a.key)
    t.refused(NOT_AN_OPERATOR, "lease", admin, lease, id = "L-3", operator = "towers")
    t.refused(NOT_SEALED, "lease", admin, lease, id = "L-3")
    t.refused(MISSING_ROLE, "permit", other, lease = "L-1", person = a.key, operator = "op-one", start = t.now(), end = t.now() + HOUR)
    t.call("lock", admin, room = "r", lock = t.device("towers").key)
    t.refused(MISSING_ROLE, "pass", admin, lock, door, direction = "in")
    t.call("pass", admin, door, direction = "out")

def test_a_side_cannot_waive_the_notice_of_the_other(t):
    let(t)
    tenant = t.appoint(t.service_key("op-one", "tenant"), "towers", "administrator")
    t.equal(t.call("end", tenant, lease = "L-1"), t.now() + HOUR)

def test_the_arbiter_dates_back_a_notice_that_a_halt_delayed(t):
    admin, _, _ = let(t)
    tenant, halted = t.service_key("op-one", "tenant"), t.advance(HOUR)
    t.members("towers")
    t.advance(2 * DAY)
    for code, arbiter, side in [(MISSING_ROLE, "op-one", tenant), (MISSING_ROLE, None, tenant),
                                (NOT_DELAYED, "court", admin)]:
        t.deploy(tower = "towers", arbiter = arbiter)
        t.refused(code, "end", side, t.service_key(arbiter or "court", "arbiter"), lease = "L-1", given = halted)
    t.equal(t.call("end", tenant, t.service_key("court", "arbiter"), lease = "L-1", given = halted), halted + HOUR)

def test_a_notice_is_dated_back_only_so_far(t):
    t.members("towers")
    agreed = t.advance(HOUR)
    let(t)
    t.deploy(tower = "towers", arbiter = "court")
    t.advance(HOUR + LOOK_BACK + 1)
    signed = [t.service_key("op-one", "tenant"), t.service_key("court", "arbiter"), {"lease": "L-1"}]
    refuses(t, "end", signed, [
        ({"given": agreed - 1}, NOT_DELAYED, "given is before the lease was accepted, at 2030-01-01T01:00:00Z"),
        ({"given": agreed}, NOT_DELAYED, "the lease would end at 2030-01-01T02:00:00Z, more than 90 days ago"),
    ])
    t.call("end", given = agreed + 1, *signed)

def test_the_tower_cannot_waive_the_notice_of_an_imported_device(t):
    let(t)
    token = t.appoint(t.appoint(t.device(""), "op-one", "tenant"), "towers", "administrator")
    t.equal(t.call("end", t.service_key("op-one"), token, lease = "L-1"), t.now() + HOUR)

def refuses(t, name, arguments, cases):
    """Checks the code and the text of a refusal for each change to the arguments."""
    for changes, code, text in cases:
        t.equal(t.refused(code, name, *(arguments + [changes])), text)

def test_refusals_name_their_cause(t):
    admin, lock, person = let(t)
    start, tenant = t.now(), t.service_key("op-one", "tenant")
    refuses(t, "lease", [admin, offer(t, admin, lock, "2", start), {"id": "3"}], [
        ({"id": "2"}, LEASE_EXISTS, 'the lease id "2" is in use'),
        ({"room": ""}, BAD_FORMAT, "the room is empty"),
        ({"start": 0, "end": start}, BAD_FORMAT, "the term ended at 2030-01-01T00:00:00Z"),
        ({"notice": 0}, BAD_FORMAT, "the notice in seconds is 0, but must be at least 1"),
        ({"operator": "op-1"}, NOT_AN_OPERATOR, 'the tenant "op-1" is not a registered organisation'),
        ({"operator": "towers"}, NOT_AN_OPERATOR, "the tenant towers is not of the kind operator"),
    ])
    refuses(t, "permit",
            [admin, {"lease": "L-1", "person": person.key, "operator": "op-one", "start": start, "end": start + 1}], [
        ({"lease": "9"}, UNKNOWN_LEASE, 'there is no lease "9"'),
        ({"lease": "2"}, WRONG_STATE, 'op-one has not accepted the lease "2"'),
        ({"start": 1, "end": 2}, OUTSIDE_LEASE, "the window [1, 2] is outside the lease's %r" % [start, start + DAY]),
        ({"operator": "op-1"}, NOT_A_PERSON, 'the operator "op-1" is not a registered organisation'),
        ({"person": lock.key}, NOT_A_PERSON, "op-one has not appointed the person " + lock.key.hex()),
    ])
    refuses(t, "pass", [admin, {"room": "r", "person": person.key, "direction": "in"}], [
        ({"room": "s"}, UNKNOWN_ROOM, 'there is no room "s"'),
        ({"direction": "up"}, BAD_FORMAT, 'the direction is "up", but must be one of: in, out'),
        ({}, MISSING_ROLE, 'the lock of the room "r" must sign'),
    ])
    refuses(t, "end", [lock],
            [({"lease": "2"}, MISSING_ROLE, "an administrator of towers or a tenant of op-one must sign")])
    t.call("end", admin, lease = "2")
    offer(t, admin, lock, "3", start)
    t.advance(DAY)
    refuses(t, "end", [admin], [({"lease": "L-1"}, WRONG_STATE, "the lease ends already at 2030-01-02T00:00:00Z")])
    refuses(t, "accept", [tenant], [
        ({"lease": "L-1"}, WRONG_STATE, 'the lease "L-1" is accepted already'),
        ({"lease": "2"}, WRONG_STATE, 'the offer of the lease "2" is withdrawn'),
        ({"lease": "3"}, WRONG_STATE, "the term ended at 2030-01-02T00:00:00Z"),
    ])
