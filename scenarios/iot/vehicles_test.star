"""Tests of vehicles.star."""

load("lib.star", "BAD_AMOUNT", "BAD_FORMAT", "DAY", "MINUTE", "MISSING_ROLE", "TOO_FEW_POINTS")

def road(t):
    """Returns a vehicle and a base station, at noon."""
    t.deploy(operator = "op-one")
    t.advance(DAY // 2)
    return t.device("op-one", "vehicle"), t.device("op-one", "base_station")

def past(t, ago, minutes, size = 1):
    """Returns the arguments for a trip that started `ago` minutes ago."""
    start = t.now() - ago * MINUTE
    return {"trip": sha256("trip"), "size": size, "start": start, "end": start + minutes * MINUTE}

def test_points_are_capped_each_day(t):
    car, mast = road(t)
    t.equal(t.call("upload", car, mast, past(t, 300, 90, 25000000)), 34)
    t.equal(t.call("upload", car, mast, past(t, 200, 5, 90000000)), 66)
    t.equal(t.call("upload", car, mast, past(t, 100, 60)), 0)
    t.advance(DAY)
    t.equal(t.call("upload", car, mast, past(t, 100, 19, 1999999)), 2)
    t.equal(t.query("balance", vehicle = car.key), 102)

def test_uploads_do_not_overlap(t):
    car, mast = road(t)
    t.call("upload", car, mast, past(t, 750, 60))  # from 23:30 to 00:30
    for ago, minutes in [(750, 60), (760, 11), (691, 5), (800, 200)]:
        t.refused(OVERLAP, "upload", car, mast, past(t, ago, minutes))
    t.equal(t.query("balance", vehicle = car.key), 6)
    t.call("upload", car, mast, past(t, 760, 10))
    t.call("upload", car, mast, past(t, 690, 10))
    t.call("upload", t.device("op-one", "vehicle"), mast, past(t, 750, 60))
    for ago, minutes in [(10, 11), (10, 0), (5000, 1441)]:
        t.refused(BAD_INTERVAL, "upload", car, mast, past(t, ago, minutes))

def test_a_base_station_confirms_an_upload(t):
    car, _ = road(t)
    t.appoint(car, "op-one", "base_station")
    t.refused(MISSING_ROLE, "upload", car, past(t, 60, 10))
    t.refused(MISSING_ROLE, "upload", car, t.device("op-two", "base_station"), past(t, 60, 10))

def test_points_can_be_redeemed(t):
    car, mast = road(t)
    shop = t.bare_key("op-one", "merchant")
    t.call("upload", car, mast, past(t, 300, 90, 25000000))
    t.refused(MISSING_ROLE, "redeem", car, points = 30)
    t.refused(MISSING_ROLE, "redeem", shop, points = 30)
    t.equal(t.call("redeem", car, shop, points = 30), 4)
    t.refused(TOO_FEW_POINTS, "redeem", car, shop, points = 5)
    t.equal(t.get("accepted/" + shop.key.hex()), 30)

def refuses(t, name, arguments, cases):
    """Checks the code and the text of a refusal for each change to the arguments."""
    for changes, code, text in cases:
        t.equal(t.refused(code, name, *(arguments + [changes])), text)

def test_refusals_name_their_cause(t):
    car, mast = road(t)
    trip = past(t, 60, 30)
    t.call("upload", car, mast, trip)
    refuses(t, "upload", [mast], [(trip, MISSING_ROLE, "one vehicle of op-one must sign, but 0 did")])
    refuses(t, "upload", [car], [(trip, MISSING_ROLE, "a base station of op-one must sign")])
    refuses(t, "upload", [car, mast, trip], [
        ({"trip": b""}, BAD_FORMAT, "the trip's commitment has 0 bytes, but must have 32"),
        ({"size": 0}, BAD_FORMAT, "the size is 0, but must be at least 1"),
        ({"start": 2, "end": 1}, BAD_INTERVAL, "the trip [2, 1] does not end after its start"),
        (past(t, 2000, 1441), BAD_INTERVAL, "the trip's length in seconds is 86460, but must be at most 86400"),
        (past(t, 1, 2), BAD_INTERVAL, "the trip ends in the future, at 2030-01-01T12:01:00Z"),
        ({}, OVERLAP, "the trip overlaps the one from 2030-01-01T11:00:00Z until 2030-01-01T11:30:00Z"),
    ])
    refuses(t, "redeem", [car], [({"points": 1}, MISSING_ROLE, "one merchant of op-one must sign, but 0 did")])
    refuses(t, "redeem", [car, t.bare_key("op-one", "merchant")], [
        ({"points": 0}, BAD_AMOUNT, "the number of points is 0, but must be at least 1"),
        ({"points": 4}, TOO_FEW_POINTS, "4 points are needed, but there are only 3"),
    ])
