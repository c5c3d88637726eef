"""Records who may enter a tower company's equipment rooms, and who did.

A lock recognises people itself, and reports only their pseudonyms. No face or fingerprint reaches the ledger.
A lease's address, rent and conditions are a sealed value that only the tower company and the tenant can open.

Roles:
  administrator  grants leases and permits; appointed by the tower company that the parameter names
  tenant         accepts and ends an operator's leases; appointed by that operator
  person         a pseudonym; appointed by the person's operator
A lease appoints the room's lock.
"""

load("lib.star", "BAD_FORMAT", "DAY", "MISSING_ROLE", "contains", "inside", "require_role", "require_sealed")
load("lib.star", "require_arbiter", "require_choice", "require_device", "require_hash", "require_id")
load("lib.star", "require_interval", "require_organisation", "require_range", "time_of")
load("lib.star", "NOT_DELAYED", "notice_time", "own_signers", "signers_with")

# arbiter is an organisation that can date back a notice which a halt of the channel has delayed.
PARAMETERS = parameters(tower = str, arbiter = optional(str))

OUTSIDE_LEASE = 1
LEASE_EXISTS = 2
UNKNOWN_LEASE = 3
UNKNOWN_ROOM = 4
BAD_LOCK = 5
NOT_AN_OPERATOR = 6
NOT_A_PERSON = 7
TOO_MANY = 8
WRONG_STATE = 9

MAX_PERMITS = 100  # that one person has for one room and that have not ended
MAX_INSIDE = 200
LOOK_BACK = 90 * DAY  # how far in the past a notice that is dated back can take effect

def is_operator(name):
    organisation = pki.organisation(name)
    return organisation != None and organisation.active and "operator" in organisation.kinds

def endorses(operator, person):
    """Reports whether an operator has appointed a pseudonym."""
    return bool(pki.roles(person, "person", operator)) and is_operator(operator)

def find(room):
    return require(state.get("room/" + room), UNKNOWN_ROOM, "there is no room %r" % room)

def permits_key(room, person):
    require_hash(BAD_FORMAT, "the person's key id", person)
    return "permits/%s/%s" % (room, person.hex())

def pass_key(room, number):
    return "pass/%s/%010d" % (room, number)

def find_lease(lease):
    return require(state.get("lease/" + lease), UNKNOWN_LEASE, "there is no lease %r" % lease)

def sides(record):
    """Returns whether the tower company and whether the tenant have signed. It refuses if neither has."""

    # A side cannot sign by appointing the other's key, which would waive the notice against the signer's will.
    tower = own_signers("administrator", PARAMETERS.tower, "tenant", record["operator"])
    tenant = own_signers("tenant", record["operator"], "administrator", PARAMETERS.tower)
    require(tower or tenant, MISSING_ROLE,
            "an administrator of %s or a tenant of %s must sign" % (PARAMETERS.tower, record["operator"]))
    return bool(tower), bool(tenant)

def set_lock(room, lock):
    """Makes the device with this key id the only lock of a room. The administrator signs."""
    require_role("administrator", by = PARAMETERS.tower)
    require_id(BAD_FORMAT, "the room", room, 40)
    device = require_device(BAD_LOCK, "the lock", lock)
    state.put("room/" + room, dict(state.get("room/" + room, {"passes": 0}), lock = device.id))

command("lock", set_lock, room = str, lock = bytes)

def lease(id, room, lock, operator, start, end, terms, notice = 30 * DAY):
    """Offers a room to an operator for a term, which either side can shorten with a notice. The administrator signs.

    `terms` is the commitment of a value that the tower company has sealed to the operator, in the context rooms/ID.
    Several operators may share a room. `lock` is a device's key id, and replaces the lock of the room's earlier leases.
    """
    set_lock(room, lock)
    require_id(BAD_FORMAT, "the id", id, 40)
    require_interval(BAD_FORMAT, "the term", [start, end])
    require(now() < end, BAD_FORMAT, "the term ended at " + time_of(end))
    require_range(BAD_FORMAT, "the notice in seconds", notice, 1)
    require(not state.get("lease/" + id), LEASE_EXISTS, "the lease id %r is in use" % id)
    require_organisation(NOT_AN_OPERATOR, "the tenant", operator, "operator")
    if PARAMETERS.arbiter:
        require_arbiter(BAD_FORMAT, PARAMETERS.arbiter, [PARAMETERS.tower, operator])
    require_sealed(terms, PARAMETERS.tower, "rooms/" + id, [operator])
    state.put("lease/" + id, {"id": id, "room": room, "operator": operator, "term": [start, end], "terms": terms, "notice": notice,
                              "accepted": False})

command(lease, id = str, room = str, lock = bytes, operator = str, start = int, end = int, terms = bytes, notice = int)

def accept(lease):
    """Accepts a lease and its sealed terms. The tenant signs."""
    record = find_lease(lease)
    require_role("tenant", by = record["operator"])
    start, end = record["term"]
    require(not record["accepted"], WRONG_STATE, "the lease %r is accepted already" % lease)
    require(start < end, WRONG_STATE, "the offer of the lease %r is withdrawn" % lease)
    require(now() < end, WRONG_STATE, "the term ended at " + time_of(end))
    state.put("lease/" + lease, dict(record, accepted = True, agreed = now()))

command(accept, lease = str)

def end_lease(lease, given = None):
    """Shortens a lease, and returns its new end. The administrator or the tenant signs.

    The notice counts from now, or from the start if that is later. It does not apply if both sides sign. A lease that
    was not accepted becomes empty. If the other side could halt the channel at the time given, the arbiter can also
    sign to count the notice from then.
    """
    record = find_lease(lease)
    start, end = record["term"]
    tower, tenant = sides(record)
    party, opponent = (record["operator"], PARAMETERS.tower) if tenant else (PARAMETERS.tower, record["operator"])
    notice = 0 if tower and tenant else record["notice"]
    since = notice_time(given, party, opponent, PARAMETERS.arbiter)
    new_end = start
    if record["accepted"]:
        require(record["agreed"] <= since, NOT_DELAYED,
                "given is before the lease was accepted, at " + time_of(record["agreed"]))
        new_end = max(since, start) + notice
        require(now() - LOOK_BACK <= new_end, NOT_DELAYED,
                "the lease would end at %s, more than 90 days ago" % time_of(new_end))
    require(new_end < end, WRONG_STATE, "the lease ends already at " + time_of(end))
    state.put("lease/" + lease, dict(record, term = [start, new_end]))
    emit("ended", lease = lease, at = new_end)
    return new_end

command("end", end_lease, lease = str, given = int)

def leases():
    """Lists all leases."""
    return state.page("lease/")

paged_query(leases)

def permit(lease, person, operator, start, end):
    """Lets a pseudonym, which the operator appointed, enter during a window within a lease. The administrator signs."""
    require_role("administrator", by = PARAMETERS.tower)
    record = find_lease(lease)
    require(record["accepted"], WRONG_STATE, "%s has not accepted the lease %r" % (record["operator"], lease))
    require_interval(BAD_FORMAT, "the window", [start, end])
    require(inside([start, end], record["term"]), OUTSIDE_LEASE,
            "the window %r is outside the lease's %r" % ([start, end], record["term"]))
    key = permits_key(record["room"], person)
    require_organisation(NOT_A_PERSON, "the operator", operator, "operator")
    require(endorses(operator, person), NOT_A_PERSON, "%s has not appointed the person %s" % (operator, person.hex()))
    permits = [p for p in state.get(key, []) if now() < p["window"][1]]
    require(len(permits) < MAX_PERMITS, TOO_MANY, "the person has %d permits for the room" % MAX_PERMITS)
    state.put(key, permits + [{"lease": lease, "window": [start, end], "operator": operator}])

command(permit, lease = str, person = bytes, operator = str, start = int, end = int)

def withdraw(lease, person):
    """Withdraws a person's permits under a lease. The administrator or the tenant signs."""
    record = find_lease(lease)
    sides(record)
    key = permits_key(record["room"], person)
    permits = state.get(key, [])
    require(lease in [p["lease"] for p in permits], WRONG_STATE,
            "the person %s has no permit under the lease %r" % (person.hex(), lease))
    state.put(key, [p for p in permits if p["lease"] != lease] or None)

command(withdraw, lease = str, person = bytes)

def may_open(room, person):
    """Reports whether a person has a live permit under a running lease of a room, and is still appointed by the same operator."""
    find(room)
    live = {(p["lease"], p["operator"]): True for p in state.get(permits_key(room, person), []) if contains(p["window"], now())}
    return any([now() < find_lease(lease)["term"][1] and endorses(operator, person) for lease, operator in live])

query(may_open, room = str, person = bytes)

def pass_door(room, person, direction):
    """Records that a person goes "in" or "out" now, and returns whether that is a violation. The room's lock signs.

    An entry without a live permit is not refused, because it has happened. It is recorded as a violation. The
    administrator can record an exit that the lock missed.
    """
    record = find(room)
    by_lock = any([s.device and s.device.id == record["lock"] for s in signers()])
    require_choice(BAD_FORMAT, "the direction", direction, ["in", "out"])
    require(by_lock or (direction == "out" and signers_with("administrator", PARAMETERS.tower)), MISSING_ROLE,
            "the lock of the room %r must sign" % room)
    violation = not may_open(room, person) and direction == "in"
    present = [p for p in present_after(room, record["passes"]) if p != person]
    if direction == "in":
        require(len(present) < MAX_INSIDE, TOO_MANY, "%d people are inside" % MAX_INSIDE)
        present.append(person)
    record["passes"] += 1
    state.put("room/" + room, record)
    entry = {"person": person, "direction": direction, "time": now(), "violation": violation, "inside": present, "by_lock": by_lock}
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
