"""Rewards vehicles with points for the trip data that they upload.

Roles, all appointed by the operator that the parameter names:
  vehicle       a device that uploads trips and owns points
  base_station  a device that confirms an upload
  merchant      any key; it accepts points
"""

load("lib.star", "BAD_AMOUNT", "BAD_FORMAT", "DAY", "MINUTE", "MISSING_ROLE", "balance", "day_of", "issue_points")
load("lib.star", "overlaps", "redeem_points", "signers_with")
load("lib.star", "require_hash", "require_interval", "require_range", "time_of")

PARAMETERS = parameters(operator = str)

OVERLAP = 1
BAD_INTERVAL = 2
TOO_MANY_TRIPS = 3
UNKNOWN_VEHICLE = 4

BYTES_PER_POINT = 1000000
SECONDS_PER_POINT = 10 * MINUTE
POINTS_PER_DAY = 100
TRIPS_PER_DAY = 200

def signing_vehicle():
    vehicles = [s for s in signers_with("vehicle", by = PARAMETERS.operator) if s.device]
    require(len(vehicles) == 1, MISSING_ROLE,
            "one vehicle of %s must sign, but %d did" % (PARAMETERS.operator, len(vehicles)))
    return vehicles[0]

def others_with(name, vehicle):
    return [s for s in signers_with(name, by = PARAMETERS.operator) if s.key != vehicle.key]

def account(device):
    # The id survives a rekey, so a vehicle keeps its points and its trips.
    return device.id.hex()

def upload(trip, size, start, end):
    """Records a commitment to a trip's data of `size` bytes, and returns the points earned.

    The vehicle and a base station sign. The trip has ended, lasted at most a day, and overlaps no earlier upload.
    Each whole million bytes and each whole 10 minutes earn a point, up to 100 points for the uploads of one day.
    """
    vehicle = signing_vehicle()
    stations = [s for s in others_with("base_station", vehicle) if s.device]
    require(stations, MISSING_ROLE, "a base station of %s must sign" % PARAMETERS.operator)
    require_hash(BAD_FORMAT, "the trip's commitment", trip)
    require_range(BAD_FORMAT, "the size", size, 1)
    require_interval(BAD_INTERVAL, "the trip", [start, end])
    require_range(BAD_INTERVAL, "the trip's length in seconds", end - start, 1, DAY)
    if now() < end:
        refuse(BAD_INTERVAL, "the trip ends in the future, at " + time_of(end))

    owner = account(vehicle.device)
    for day in range(start // DAY, (end - 1) // DAY + 1):
        key = "intervals/%s/%s" % (owner, day_of(day * DAY))
        earlier = state.get(key, [])
        for other in earlier:
            if overlaps(other, [start, end]):
                refuse(OVERLAP, "the trip overlaps the one from %s until %s" % (time_of(other[0]), time_of(other[1])))
        require(len(earlier) < TRIPS_PER_DAY, TOO_MANY_TRIPS, "a vehicle has at most %d trips in a day" % TRIPS_PER_DAY)
        state.put(key, earlier + [[start, end]])

    key = "earned/%s/%s" % (owner, day_of(now()))
    earned = state.get(key, 0)
    points = min(size // BYTES_PER_POINT + (end - start) // SECONDS_PER_POINT, POINTS_PER_DAY - earned)
    state.put(key, earned + points)
    issue_points(owner, points)
    record = {"trip": trip, "size": size, "start": start, "end": end, "base_station": stations[0].key, "points": points}
    state.put("trip/%s/%012d" % (owner, start), record)
    emit("uploaded", vehicle = vehicle.key, points = points)
    return points

command(upload, trip = bytes, size = int, start = int, end = int)

def redeem(points):
    """Spends a vehicle's points, and returns its new balance. The vehicle and a merchant sign."""
    vehicle = signing_vehicle()
    merchants = others_with("merchant", vehicle)
    require(len(merchants) == 1, MISSING_ROLE,
            "one merchant of %s must sign, but %d did" % (PARAMETERS.operator, len(merchants)))
    require_range(BAD_AMOUNT, "the number of points", points, 1)
    redeem_points(account(vehicle.device), points)
    key = "accepted/" + merchants[0].key.hex()
    state.put(key, state.get(key, 0) + points)
    emit("redeemed", vehicle = vehicle.key, merchant = merchants[0].key, points = points)
    return balance(account(vehicle.device))

command(redeem, points = int)

def vehicle_balance(vehicle):
    """Returns the points of the vehicle with this key id."""
    require_hash(UNKNOWN_VEHICLE, "the vehicle's key id", vehicle)
    device = require(pki.device(vehicle), UNKNOWN_VEHICLE, "%s is not the key id of a published device" % vehicle.hex())
    return balance(account(device))

query("balance", vehicle_balance, vehicle = bytes)
