"""Tests of language.star."""

load("lib.star", "ABOVE_CAP", "BAD_AMOUNT", "BAD_FORMAT", "DAY", "TOO_FEW_POINTS", "basis_points", "date", "day_of")
load("lib.star", "decimal", "div_round", "format_decimal", "month_interval", "month_of", "next_month", "overlaps")
load("lib.star", "shares", "timestamp")

def test_statements(t):
    n, seen = 27, []
    while n != 1:
        n = n // 2 if n % 2 == 0 else 3 * n + 1
        if n < 5:
            continue
        seen += [n]
    t.equal((len(seen), max(seen)), (108, 9232))
    calls, counts = [], {"a": [1]}

    def key():
        calls.append(1)
        return "a"

    alias = counts["a"]
    counts[key()] += [2]
    counts["a"][0] *= 7
    t.equal((alias, calls), ([7, 2], [1]))
    a, (b, counts["c"]) = 1, (2, 3)
    t.equal((lambda *xs: xs)(a, *[b, counts["c"]]), (1, 2, 3))

def test_integers(t):
    t.equal(str(10000000000 * 10000000000 * -7 // 3), "-233333333333333333334")
    t.equal([-7 % 3, ~5, 1 << 65 >> 64, 6 & 3, 6 | 3, 6 ^ 3, abs(-2), int("ff", 16), sum(range(5))], [2, -6, 2, 2, 7, 5, 2, 255, 10])
    t.equal([1 < 2, 2 <= 2, 2 > 2, 1 >= 2, 1 == True, [1, 2] < [1, 3], (1,) < (1, 0), 3 not in range(3)], [True, True, False, False, False, True, True, True])

def test_strings(t):
    t.equal("%s %r %04d %3d %x%%" % ("a", "é", -5, 7, 255), 'a "\\u00e9" -005   7 ff%')
    t.equal("{} {x} {0} {{}}".format([1, (2,)], x = {"k": None}), '[1, (2,)] {"k": None} [1, (2,)] {}')
    t.equal("-".join(" a,B ".strip().upper().split(",")).replace("-", "+").lower(), "a+b")
    t.equal(["abcde"[1:-1], "abcde"[::-2], "abc"[5:], "abc"[2:1], "abc"[-9:9], "b" in "abc"], ["bcd", "eca", "", "", "abc", True])
    t.equal(["12".isdigit(), "".isdigit(), "a1".isalpha(), "a1".isalnum(), "é".isalpha()], [True, False, False, True, False])
    t.equal([(b"\x01" + unhex("ff")).hex(), unhex("f"), b"ab".elems(), bytes([97]), b"abc"[1:]], ["01ff", None, [97, 98], b"a", b"bc"])
    t.equal(sha256("abc").hex()[:16], "ba7816bf8f01cfea")

def test_collections(t):
    d = {i: i * i for i in range(20) if i % 2}
    t.equal([d.pop(3), d.pop(3, 0), d.get(4), d.setdefault(4, 1), d[19], d.keys()[-2:], 3 in d], [9, 0, None, 1, 361, [19, 4], False])
    t.equal({"a": 1, "b": 2} | dict([("a", 3)], c = 4), {"c": 4, "b": 2, "a": 3})
    t.equal(len({1: 0, "1": 0, b"1": 0, (1,): 0, ((1,),): 0, ("a", "b"): 0, ("ab",): 0, (1,) + (): 0}), 7)
    t.equal(sorted(["bb", "a", "cc", "d", "eee"], key = len, reverse = True), ["eee", "bb", "cc", "a", "d"])
    t.equal(sorted([i * 7 % 23 for i in range(23)]), list(range(23)))
    t.equal([min(3, 1, 2), max(["a", "bb"], key = len), min([], default = 0), any([0, 1]), all([0, 1])], [1, "bb", 0, True, False])
    t.equal([enumerate("ab".elems(), 1), zip([1, 2], [3]), reversed([1, 2])], [[(1, "a"), (2, "b")], [(1, 3)], [2, 1]])
    x = [1, 2, 3]
    x.remove(2)
    x.insert(0, x.pop())
    t.equal((x, x.index(1)), ([3, 1], 1))

def test_rounding(t):
    t.equal([div_round(5, 2), div_round(7, 3), div_round(-5, 2), basis_points(10, 13)], [3, 2, -2, 7692])
    t.equal(shares(538, [2000, 1000]), [378, 107, 53])
    t.equal([decimal(x, 2) for x in ["20.5", "-0.07", "1e3", "250E-2", "1.500", 3]], [2050, -7, 100000, 250, 150, 300])
    t.equal([format_decimal(-7, 2), format_decimal(1250, 2), format_decimal(3, 0)], ["-0.07", "12.50", "3"])
    t.equal([overlaps([1, 3], [3, 4]), overlaps([1, 3], [2, 4]), overlaps([1, 3], [2, 2])], [False, True, False])

def test_calendar(t):
    for day in ["1970-01-01", "2000-02-29", "2028-02-29", "2030-12-31", "2100-02-28", "2100-03-01"]:
        time = t.set_time(day + "T00:00:00Z")
        t.equal((day_of(time + DAY - 1), timestamp(*date(time)), month_of(time)), (day, time, day[:7]))
    t.equal(month_interval("2028-02")[1] - month_interval("2028-02")[0], 29 * DAY)
    t.equal(next_month("2030-12"), "2031-01")

def test_bad_formats(t):
    t.deploy(cap = 0)
    for number in ["", "1.234", "x", "1e", "--1", "1.2.3", "1e999"]:
        t.refused(BAD_FORMAT, "parse", number = number)
    for month in ["2030-13", "2030-00", "2030", "2030/01"]:
        t.refused(BAD_FORMAT, "parse", month = month)

def test_points(t):
    t.deploy(cap = 100)
    t.refused(ABOVE_CAP, "trade", issued = 101, paid = 10)
    t.refused(TOO_FEW_POINTS, "trade", issued = 9, paid = 10)
    t.refused(BAD_AMOUNT, "trade", issued = -1, paid = 10)
    t.equal(t.call("trade", issued = 100, paid = 10), [90, 7, 1, 1, {"issued": 100, "redeemed": 1}, None])

def test_pki(t):
    t.deploy(cap = 0)
    lock, person = t.device("op", "lock", "room"), t.bare_key("op", "person")
    t.own("op", "plmn", "00101")
    t.put("k", 5, contract = "other")
    t.equal(t.call("pass", lock, person, key = lock.key), {
        "signers": [["service", "submitter", False], ["device", "op", True], ["key", None, False]],
        "holder": "op",
        "roles": [{"name": "lock", "scope": "room", "organisation": "op"}],
        "no roles": [],
        "owns": [True, False],
        "other": [5, "absent", None],
    })
    t.dismiss(lock, "lock")
    t.equal(t.call("pass", lock, key = lock.key)["roles"], [])
    t.revoke(lock)
    t.fails("revoked", "pass", lock, key = lock.key)

def test_a_role_needs_its_appointer(t):
    t.deploy(cap = 0)
    for how, message in enumerate(["by", "by", "by", "roles"]):
        t.fails(message, "anybodys_role", t.service_key("op", "lock"), how = how)

def test_can_halt(t):
    t.deploy(cap = 0)
    base = t.set_time("2040-01-01T00:00:00Z")
    for members in ["abcd", "abc", "abcd"]:
        t.members(*members.elems())
        t.advance(100)
    for name, start, end, want in [("a", 0, 100, False), ("a", 0, 101, True), ("a", 50, 250, True), ("a", 200, 201, True),
                                   ("a", 201, 999, False), ("a", 150, 150, False), ("d", 0, 999, False)]:
        t.equal((name, start, t.query("can_halt", organisation = name, start = base + start, end = base + end)), (name, start, want))
