"""Records the readings of monitoring stations and the emissions of plants, and flags implausible ones.

A flag keeps the numbers that caused it. It rejects nothing: people decide what follows.

Roles, all appointed by the regulator that made the group:
  regulator  makes groups and closes hours; its organisation must be of the kind "regulator"
  station    a device; the scope is the station's name
  plant      a device; the scope is the plant's name
"""

load("lib.star", "BAD_FORMAT", "HOUR", "MISSING_ROLE", "acting_for", "basis_points", "require_role", "role")
load("lib.star", "require_id", "require_range", "require_text", "time_of")

UNKNOWN_GROUP = 1
ALREADY_REPORTED = 2
HOUR_CLOSED = 3
TOO_EARLY = 4
UNKNOWN_STATION = 5

MAX_STATIONS = 32

def require_name(field, name):
    require_id(BAD_FORMAT, field, name, 40)

def require_names(field, names):
    seen = {}
    for name in names:
        require_name(field, name)
        require(name not in seen, BAD_FORMAT, "%s %r is listed twice" % (field, name))
        seen[name] = True

def find(group):
    return require(state.get("group/" + group), UNKNOWN_GROUP, "there is no group %r" % group)

def device_scope(name, regulator):
    """Returns the scope of the role that the regulator gave to a signing device."""
    for s in signers():
        r = s.device and role(s, name, by = regulator)
        if r:
            return r.scope
    refuse(MISSING_ROLE, "a device to which %s gave the role %s must sign" % (regulator, name))

def open_hour(group, hour, elapsed):
    """Returns the part of a key that names an hour which is not closed, and began at least so many seconds ago."""
    require_range(BAD_FORMAT, "the hour", hour, 0, 1 << 37)
    if hour % HOUR:
        refuse(BAD_FORMAT, "%s is not the start of an hour" % time_of(hour))
    if now() < hour + elapsed:
        refuse(TOO_EARLY, "the hour from %s has not %s" % (time_of(hour), "ended" if elapsed else "started"))
    key = "%s/%012d" % (group, hour)
    if state.get("closed/" + key):
        refuse(HOUR_CLOSED, "the hour from %s is closed" % time_of(hour))
    return key

def set_group(name, stations, min_others = 4, min_median = 75, low_bp = 2500, band = None, plants = []):
    """Makes or changes a group of neighbouring stations. The regulator signs.

    A reading is flagged if it is under low_bp of the lower median of the others, provided that at least min_others
    reported and that their median is at least min_median. The band is the plausible emission per input of a plant, in
    basis points, including both ends. Only the named plants report to the group, so that none can choose its band.
    """
    old = state.get("group/" + name, {})
    regulator = old.get("regulator") or acting_for("regulator", "regulator")
    require_role("regulator", by = regulator, kind = "regulator")
    require_name("the name", name)
    require_range(BAD_FORMAT, "the number of stations", len(stations), 0, MAX_STATIONS)
    require_names("the station", stations)
    require_names("the plant", plants)
    require_range(BAD_FORMAT, "min_others", min_others, 1)
    require_range(BAD_FORMAT, "min_median", min_median, 0)
    require_range(BAD_FORMAT, "low_bp", low_bp, 0, 10000)
    if band:
        require_range(BAD_FORMAT, "the band's low", band["low"], 0)
        require_range(BAD_FORMAT, "the band's high", band["high"], band["low"])
        require(plants, BAD_FORMAT, "the group has a band, but no plants")
    require(band or not plants, BAD_FORMAT, "the group has plants, but no band")
    state.put("group/" + name, {"regulator": regulator, "stations": stations})
    state.put("thresholds/" + name, {"min_others": min_others, "min_median": min_median, "low_bp": low_bp, "band": band, "plants": plants})

command("group", set_group, name = str, stations = [str], min_others = int, min_median = int, low_bp = int, band = {"low": int, "high": int},
        plants = [str])

def reading(group, hour, value):
    """Records a station's value for the hour that starts at this time. The station signs, once for each hour."""
    record = find(group)
    station = device_scope("station", record["regulator"])
    require(station in record["stations"], UNKNOWN_STATION, "the station %r is not in the group %r" % (station, group))
    require_range(BAD_FORMAT, "the value", value, 0, 1000000000)
    key = "reading/%s/%s" % (open_hour(group, hour, 0), station)
    if state.get(key) != None:
        refuse(ALREADY_REPORTED, "the station %r has reported the hour from %s already" % (station, time_of(hour)))
    state.put(key, value)

command(reading, group = str, hour = int, value = int)

def close(group, hour):
    """Closes an hour that has ended, and returns the names of the stations that it flags. The regulator signs."""
    record = find(group)
    require_role("regulator", by = record["regulator"])
    key, limits = open_hour(group, hour, HOUR), state.get("thresholds/" + group)
    readings = [(station, state.get("reading/%s/%s" % (key, station))) for station in record["stations"]]
    silent = [station for station, value in readings if value == None]
    readings = [(station, value) for station, value in readings if value != None]
    values, flagged = sorted([value for _, value in readings]), []
    for station, value in readings:
        others = list(values)
        others.remove(value)
        if len(others) < limits["min_others"]:
            break
        median = others[(len(others) - 1) // 2]
        if median >= limits["min_median"] and value * 10000 < median * limits["low_bp"]:
            flagged.append(station)
            state.put("flag/%s/%s" % (key, station), {
                "kind": "reading",
                "group": group,
                "station": station,
                "hour": hour,
                "value": value,
                "median": median,
                "others": others,
                "low_bp": limits["low_bp"],
            })
    state.put("closed/" + key, {"hour": hour, "readings": len(readings), "flags": len(flagged), "silent": silent})
    emit("closed", group = group, hour = hour, flags = len(flagged))
    return flagged

command(close, group = str, hour = int)

def batch(group, id, input, emission):
    """Records a batch's input and emission, in the same unit, and returns whether it is flagged. The plant signs."""
    plant = device_scope("plant", find(group)["regulator"])
    limits = state.get("thresholds/" + group)
    require(plant in limits["plants"], UNKNOWN_STATION, "the plant %r is not in the group %r" % (plant, group))
    band = limits["band"]
    require_text(BAD_FORMAT, "the id", id, 32)
    require_range(BAD_FORMAT, "the input", input, 1)
    require_range(BAD_FORMAT, "the emission", emission, 0)
    key = "%s/batch/%s/%s" % (group, plant, id)
    require(not state.get("plant/" + key), ALREADY_REPORTED, "the plant has reported the batch %r already" % id)
    record = {"kind": "batch", "group": group, "plant": plant, "id": id, "time": now(), "input": input, "emission": emission}
    state.put("plant/" + key, record)
    flagged = emission * 10000 < band["low"] * input or emission * 10000 > band["high"] * input
    if flagged:
        record.update({"bp": basis_points(emission, input), "band": band})
        state.put("flag/" + key, record)
        emit("flagged", group = group, plant = plant, id = id)
    return flagged

command(batch, group = str, id = str, input = int, emission = int)

def flags(group):
    """Lists a group's flags: those of readings by hour, then those of batches by plant."""
    return state.page("flag/%s/" % group)

paged_query(flags, group = str)

def hours(group):
    """Lists a group's closed hours, each with the stations that did not report."""
    return state.page("closed/%s/" % group)

paged_query(hours, group = str)
