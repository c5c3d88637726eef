"""Records who may enter a tower company's equipment rooms, and who did.

A lock recognises people itself, and reports only their pseudonyms. No face or fingerprint reaches the ledger.

Roles:
  administrator  grants leases and permits; appointed by the tower company that the parameter names
  person         a pseudonym; appointed by the person's operator
A lease appoints the room's lock.
"""

load("lib.star", "BAD_FORMAT", "DAY", "HOUR", "MINUTE", "MISSING_ROLE", "contains", "inside", "require_role")

PARAMETERS = parameters(tower = str)

OUTSIDE_LEASE = 1
LEASE_EXISTS = 2
UNKNOWN_LEASE = 3
UNKNOWN_ROOM = 4
BAD_LOCK = 5
NOT_AN_OPERATOR = 6
NOT_A_PERSON = 7
TOO_MANY = 8

MAX_PERMITS = 100  # that one person has for one room and that have not ended
MAX_INSIDE = 200

def is_operator(name):
    organisation = pki.organisation(name)
    return organisation != None and organisation.active and "operator" in organisation.kinds

def vouches_for(operator, person):
    """Reports whether an operator has appointed a pseudonym."""
    return bool(pki.roles(person, "person", operator)) and is_operator(operator)

def find(room):
    return require(state.get("room/" + room), UNKNOWN_ROOM, "there is no such room")

def permits_key(room, person):
    require(len(person) == 32, BAD_FORMAT, "person: want a key id of 32 bytes")
    return "permits/%s/%s" % (room, person.hex())

def pass_key(room, number):
    return "pass/%s/%010d" % (room, number)

def lease(id, room, lock, operator, start, end):
    """Lets a room to an operator for a term. The administrator signs.

    Several operators may share a room. `lock` is a device's key id, and replaces the lock of the room's earlier leases.
    """
    require_role("administrator", by = PARAMETERS.tower)
    for name in [id, room]:
        require(name and len(name) <= 40 and "/" not in name, BAD_FORMAT, "id and room: want 1 to 40 bytes without a slash")
    require(start < end, BAD_FORMAT, "start must be before end")
    require(not state.get("lease/" + id), LEASE_EXISTS, "a lease has this id already")
    require(is_operator(operator), NOT_AN_OPERATOR, "the tenant is not an active operator")
    device = pki.device(lock)
    require(device and device.good, BAD_LOCK, "the lock is not a device in good standing")
    record = state.get("room/" + room, {"passes": 0})
    record["lock"] = device.id
    state.put("room/" + room, record)
    state.put("lease/" + id, {"room": room, "lock": lock, "operator": operator, "term": [start, end]})

command(lease, id = str, room = str, lock = bytes, operator = str, start = int, end = int)

def permit(lease, person, operator, start, end):
    """Lets a pseudonym, which the operator appointed, enter during a window within a lease. The administrator signs."""
    require_role("administrator", by = PARAMETERS.tower)
    record = require(state.get("lease/" + lease), UNKNOWN_LEASE, "there is no such lease")
    require(start < end, BAD_FORMAT, "start must be before end")
    require(inside([start, end], record["term"]), OUTSIDE_LEASE, "the window is not within the lease")
    key = permits_key(record["room"], person)
    require(vouches_for(operator, person), NOT_A_PERSON, "the operator has not appointed this pseudonym")
    permits = [p for p in state.get(key, []) if now() < p["window"][1]]
    require(len(permits) < MAX_PERMITS, TOO_MANY, "the person has %d permits for the room" % MAX_PERMITS)
    state.put(key, permits + [{"lease": lease, "window": [start, end], "operator": operator}])

command(permit, lease = str, person = bytes, operator = str, start = int, end = int)

def may_open(room, person):
    """Reports whether a person has a live permit for a room, and is still appointed by the same operator as when it was given."""
    find(room)
    live = {p["operator"]: True for p in state.get(permits_key(room, person), []) if contains(p["window"], now())}
    return any([vouches_for(operator, person) for operator in live])

query(may_open, room = str, person = bytes)

def pass_door(room, person, direction):
    """Records that a person goes "in" or "out" now, and returns whether that is a violation. The room's lock signs.

    An entry without a live permit is not refused, because it has happened. It is recorded as a violation.
    """
    record = find(room)
    require(any([s.device and s.device.id == record["lock"] for s in signers()]), MISSING_ROLE, "the room's lock must sign")
    require(direction in ("in", "out"), BAD_FORMAT, 'direction: want "in" or "out"')
    violation = not may_open(room, person) and direction == "in"
    present = [p for p in present_after(room, record["passes"]) if p != person]
    if direction == "in":
        require(len(present) < MAX_INSIDE, TOO_MANY, "%d people are inside" % MAX_INSIDE)
        present.append(person)
    record["passes"] += 1
    state.put("room/" + room, record)
    entry = {"person": person, "direction": direction, "time": now(), "violation": violation, "inside": present}
    state.put(pass_key(room, record["passes"]), entry)
    if violation:
        emit("violation", room = room, person = person)
    return violation

command("pass", pass_door, room = str, person = bytes, direction = str)

def present_after(room, passes):
    return state.get(pass_key(room, passes))["inside"] if passes else []

def who_was_inside(room, time):
    """Returns the pseudonyms that were in a room at a time, in the order of their entries."""

    # Passes are numbered from 1 in the order of time. Bisect for the last one that is not later.
    low, high = 0, find(room)["passes"]
    while low < high:
        middle = (low + high + 1) // 2
        if state.get(pass_key(room, middle))["time"] <= time:
            low = middle
        else:
            high = middle - 1
    return present_after(room, low)

query("inside", who_was_inside, room = str, time = int)

# Tests

def let(t):
    """Returns the administrator, the lock and a person. The lease L-1 of the room r runs for a day from now."""
    t.deploy(tower = "towers")
    t.organisation("op-one", "operator")
    admin, lock = t.service_key("towers", "administrator"), t.device("towers")
    t.call("lease", admin, id = "L-1", room = "r", lock = lock.key, operator = "op-one", start = t.now(), end = t.now() + DAY)
    return admin, lock, t.bare_key("op-one", "person")

def test_who_was_inside(t):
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
    other, term = t.service_key("op-one", "administrator"), {"start": t.now(), "end": t.now() + HOUR}
    t.refused(MISSING_ROLE, "lease", other, term, id = "L-2", room = "r", lock = lock.key, operator = "op-one")
    t.refused(LEASE_EXISTS, "lease", admin, term, id = "L-1", room = "r", lock = lock.key, operator = "op-one")
    t.refused(BAD_LOCK, "lease", admin, term, id = "L-2", room = "r", lock = a.key, operator = "op-one")
    t.refused(NOT_AN_OPERATOR, "lease", admin, term, id = "L-2", room = "r", lock = lock.key, operator = "towers")
    t.refused(MISSING_ROLE, "permit", other, term, lease = "L-1", person = a.key, operator = "op-one")
    t.refused(MISSING_ROLE, "pass", t.device("towers"), room = "r", person = a.key, direction = "in")
