"""Tests of environment.star."""

load("lib.star", "BAD_FORMAT", "HOUR", "MISSING_ROLE")

NAMES = ["a", "b", "c", "d", "e", "f"]

def monitor(t):
    """Returns the regulator and the stations of the group city."""
    t.organisation("agency", "regulator")
    regulator = t.service_key("agency", "regulator")
    t.call("group", regulator, name = "city", stations = NAMES, band = {"low": 180, "high": 220}, plants = ["mill"])
    return regulator, [t.appoint(t.device("op-one"), "agency", "station", name) for name in NAMES]

def test_outlying_readings_are_flagged(t):
    regulator, stations = monitor(t)
    for values, want in [
        ([24, 100, 100, 100, 100], ["a"]),
        ([25, 100, 100, 100, 100], []),  # exactly a quarter
        ([0, 100, 100, 100], []),  # only three others
        ([0, 75, 75, 75, 75], ["a"]),
        ([0, 74, 74, 900, 900], []),  # the lower median is under 75
        ([400, 3, 400, 0, 400, 400], ["b", "d"]),
        ([], []),
    ]:
        hour = t.now()
        for station, value in zip(stations, values):
            t.call("reading", station, group = "city", hour = hour, value = value)
        t.advance(HOUR)
        t.equal(t.call("close", regulator, group = "city", hour = hour), want)
    first = t.query("flags", group = "city")[0]
    t.equal([first["station"], first["value"], first["median"], first["others"]], ["a", 24, 100, [100] * 4])

def test_one_reading_for_each_open_hour(t):
    regulator, stations = monitor(t)
    hour = {"group": "city", "hour": t.now()}
    t.call("reading", stations[0], hour, value = 0)
    t.refused(ALREADY_REPORTED, "reading", stations[0], hour, value = 90)
    t.refused(BAD_FORMAT, "reading", stations[0], group = "city", hour = t.now() - 1, value = 90)
    t.refused(TOO_EARLY, "reading", stations[0], group = "city", hour = t.now() + HOUR, value = 90)
    t.refused(TOO_EARLY, "close", regulator, hour)
    t.advance(HOUR)
    t.call("close", regulator, hour)
    t.equal(t.query("hours", group = "city")[0]["silent"], NAMES[1:])
    t.refused(HOUR_CLOSED, "close", regulator, hour)
    t.refused(HOUR_CLOSED, "reading", stations[1], hour, value = 90)

def test_only_the_groups_regulator_decides(t):
    regulator, _ = monitor(t)
    hour = {"group": "city", "hour": t.now() - HOUR}
    other = t.service_key(t.organisation("other", "regulator"), "regulator")
    t.refused(MISSING_ROLE, "group", other, name = "city", stations = [])
    t.refused(MISSING_ROLE, "group", t.service_key("op-one", "regulator"), name = "town", stations = [])
    t.refused(BAD_FORMAT, "group", regulator, name = "town", stations = ["a", "b", "a"])
    t.refused(MISSING_ROLE, "close", other, hour)
    t.refused(MISSING_ROLE, "reading", t.device("op-one", "station", "a"), hour, value = 1)
    t.refused(UNKNOWN_STATION, "reading", t.device("agency", "station", "z"), hour, value = 1)

def test_the_largest_group_can_be_closed(t):
    regulator, _ = monitor(t)
    names = ["%040d" % i for i in range(MAX_STATIONS)]
    hour = {"group": "g" * 40, "hour": t.now() - HOUR}
    t.call("group", regulator, name = hour["group"], stations = names, low_bp = 10000)
    for i, name in enumerate(names):
        t.call("reading", t.device("agency", "station", name), hour, value = 1000000000 - i)
    t.equal(len(t.call("close", regulator, hour)), 16)

def test_batches_outside_the_band_are_flagged(t):
    monitor(t)
    plant = t.device("agency", "plant", "mill")
    t.refused(UNKNOWN_STATION, "batch", t.device("agency", "plant", "forge"), group = "city", id = "1", input = 5000, emission = 100)
    for emission, want in [(60, True), (90, False), (100, False), (110, False), (111, True)]:
        t.equal(t.call("batch", plant, group = "city", id = "%03d" % emission, input = 5000, emission = emission), want)
    t.equal([flag["bp"] for flag in t.query("flags", group = "city")], [120, 222])
    t.refused(ALREADY_REPORTED, "batch", plant, group = "city", id = "060", input = 5000, emission = 100)

def refuses(t, name, arguments, cases):
    """Checks the code and the text of a refusal for each change to the arguments."""
    for changes, code, text in cases:
        t.equal(t.refused(code, name, *(arguments + [changes])), text)

def test_refusals_name_their_cause(t):
    regulator, stations = monitor(t)
    refuses(t, "group", [regulator, {"name": "town", "stations": []}], [
        ({"stations": ["a"] * 33}, BAD_FORMAT, "the number of stations is 33, but must be at most 32"),
        ({"stations": ["a", "a"]}, BAD_FORMAT, 'the station "a" is listed twice'),
        ({"plants": ["a/b"]}, BAD_FORMAT, 'the plant "a/b" contains a slash'),
        ({"min_others": 0}, BAD_FORMAT, "min_others is 0, but must be at least 1"),
        ({"min_median": -1}, BAD_FORMAT, "min_median is -1, but must be at least 0"),
        ({"low_bp": 10001}, BAD_FORMAT, "low_bp is 10001, but must be at most 10000"),
        ({"band": {"low": 2, "high": 1}}, BAD_FORMAT, "the band's high is 1, but must be at least 2"),
        ({"band": {"low": 1, "high": 2}}, BAD_FORMAT, "the group has a band, but no plants"),
        ({"plants": ["mill"]}, BAD_FORMAT, "the group has plants, but no band"),
    ])
    hour = {"group": "city", "hour": t.now()}
    t.call("reading", stations[0], hour, value = 1)
    t.call("close", regulator, hour, hour = t.now() - HOUR)
    refuses(t, "close", [regulator], [(hour, TOO_EARLY, "the hour from 2030-01-01T00:00:00Z has not ended")])
    refuses(t, "reading", [regulator, hour],
            [({"value": 1}, MISSING_ROLE, "a device to which agency gave the role station must sign")])
    refuses(t, "reading", [stations[0], hour, {"value": 1}], [
        ({"group": "town"}, UNKNOWN_GROUP, 'there is no group "town"'),
        ({"value": -1}, BAD_FORMAT, "the value is -1, but must be at least 0"),
        ({"hour": t.now() + 1}, BAD_FORMAT, "2030-01-01T00:00:01Z is not the start of an hour"),
        ({"hour": t.now() + HOUR}, TOO_EARLY, "the hour from 2030-01-01T01:00:00Z has not started"),
        ({"hour": t.now() - HOUR}, HOUR_CLOSED, "the hour from 2029-12-31T23:00:00Z is closed"),
        ({}, ALREADY_REPORTED, 'the station "a" has reported the hour from 2030-01-01T00:00:00Z already'),
    ])
    mill, batch = t.device("agency", "plant", "mill"), {"group": "city", "id": "1", "input": 1, "emission": 0}
    t.call("batch", mill, batch)
    refuses(t, "batch", [t.device("agency", "plant", "kiln")],
            [(batch, UNKNOWN_STATION, 'the plant "kiln" is not in the group "city"')])
    refuses(t, "batch", [mill, batch], [
        ({"input": 0}, BAD_FORMAT, "the input is 0, but must be at least 1"),
        ({"emission": -1}, BAD_FORMAT, "the emission is -1, but must be at least 0"),
        ({}, ALREADY_REPORTED, 'the plant has reported the batch "1" already'),
    ])
