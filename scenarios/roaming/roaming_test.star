"""Tests of roaming.star."""

load("lib.star", "DAY", "MISSING_ROLE", "NOT_DELAYED", "month_interval")

def test_two_signatories_of_each_side_agree(t):
    a, b = {"party": t.organisation("a", "operator"), "partner": "b"}, {"party": t.organisation("b", "operator"), "partner": "a"}
    keys = [t.service_key(name, role = "signatory") for name in ["a", "a", "b", "b"]]
    value = {"context": "roaming/a/b/ir21/2030-02", "recipients": [{"organisation": "a"}, {"organisation": "b"}], "delivered": 1}
    t.put("value/a/" + sha256("x").hex(), value, contract = "sealed-values")
    t.refused(BACK_DATED, "propose", keys[0], a, kind = "ir21", month = "2030-01", sealed = sha256("x"))
    t.call("propose", keys[0], a, kind = "ir21", month = "2030-02", sealed = sha256("x"))
    t.equal([t.call("sign", key, side, version = 1, sealed = sha256("x")) for key, side in zip(keys, [a, a, b, b])], [False, False, False, True])
    t.equal(t.query("in_force", a, kind = "ir21"), None)
    t.set_time("2030-02-01T00:00:00Z")
    t.equal(t.query("in_force", a, kind = "ir21")["version"], 1)

def test_a_dispute_outlives_its_arbiter(t):
    t.deploy(deputy = "appeal")
    a, b = {"party": t.organisation("a", "operator"), "partner": "b"}, {"party": t.organisation("b", "operator"), "partner": "a"}
    keys, deputy, x = [t.service_key(name, "signatory") for name in ["a", "a", "b", "b"]], t.service_key("appeal", "arbiter"), {}
    for sender, kind in [("a", "tariff"), ("a", "report"), ("a", "result"), ("b", "dispute"), ("appeal", "decision")]:
        x[kind] = sha256(kind)
        value = {"context": "roaming/a/b/%s/2030-02" % kind, "recipients": [{"organisation": "a"}, {"organisation": "b"}], "delivered": 1}
        t.put("value/%s/%s" % (sender, x[kind].hex()), value, contract = "sealed-values")
    t.call("propose", keys[0], a, kind = "tariff", month = "2030-02", sealed = x["tariff"], arbiter = t.organisation("court"))
    for key, side in zip(keys, [a, a, b, b]):
        t.call("sign", key, side, version = 1, sealed = x["tariff"], arbiter = "court")
    a["month"], b["month"] = "2030-02", "2030-02"
    t.set_time("2030-03-01T00:00:00Z")
    t.call("report", keys[0], a, sealed = x["report"])
    offer = {"tariff": x["tariff"], "ours": x["report"], "theirs": None, "result": x["result"], "creditor": "a"}
    t.refused(TOO_EARLY, "settle", keys[0], a, offer = offer)
    t.advance(ANSWER_TIME)
    for _ in range(2):
        t.call("settle", keys[0], a, offer = offer)
        t.call("dispute", keys[2], b, sealed = x["dispute"])
        t.refused(MISSING_ROLE, "decide", deputy, a, sealed = x["decision"], creditor = "b")
        t.advance(ARBITRATION // 2)
    t.call("decide", deputy, a, sealed = x["decision"], creditor = "b")

def seal(t, sender, kind, month):
    commitment = sha256(kind + month)
    value = {"context": "roaming/a/b/%s/%s" % (kind, month),
             "recipients": [{"organisation": "a"}, {"organisation": "b"}], "delivered": 1}
    t.put("value/%s/%s" % (sender, commitment.hex()), value, contract = "sealed-values")
    return commitment

def partners(t):
    """Agrees on a tariff from February 2030. It returns each side's arguments and two signatories, and the tariff."""
    t.deploy(deputy = t.organisation("appeal"))
    a, b = {"party": t.organisation("a", "operator"), "partner": "b"}, {"party": t.organisation("b", "operator"), "partner": "a"}
    a, b = [[t.service_key(side["party"], "signatory") for _ in range(2)] + [side] for side in (a, b)]
    terms = {"sealed": seal(t, "a", "tariff", "2030-02"), "arbiter": t.organisation("court")}
    t.call("propose", kind = "tariff", month = "2030-02", *(a + [terms]))
    for side in (a, b):
        t.call("sign", version = 1, *(side + [terms]))
    return a, b, terms["sealed"]

def test_silence_is_no_consent_to_a_side_that_can_halt(t):
    a, b, tariff = partners(t)
    t.set_time("2031-01-01T00:00:00Z")
    for i, (members, waiting, ended_by, want) in enumerate([
        ("abcd", "settled", None, "accepted"),
        ("bc", "settled", None, "accepted"),
        ("ab", "settled", "b", "disputed"),
        ("a", "settled", "court", "accepted"),
        ("ab", "settled", "appeal", "accepted"),
        ("abcd", "remitted", None, "paid"),
        ("bc", "remitted", None, "paid"),
        ("ab", "remitted", "b", "accepted"),
        ("ab", "remitted", "court", "paid"),
    ]):
        month = "2030-%02d" % (i + 2)
        status = lambda: t.query("settlement", a[2], month = month)["state"]
        decide = lambda name: [t.service_key(name, "arbiter"),
                               dict(a[2], month = month, sealed = seal(t, name, "decision", month), creditor = "b",
                                    paid = want == "paid")]
        t.members(*members.elems())
        offer = {"tariff": tariff, "ours": seal(t, "a", "report", month), "result": seal(t, "a", "result", month),
                 "creditor": "b"}
        t.call("report", month = month, sealed = offer["ours"], *a)
        t.advance(ANSWER_TIME)
        t.call("settle", month = month, offer = offer, *a)
        if waiting == "remitted":
            t.call("accept", month = month, offer = offer, *b)
            t.call("paid", month = month, *a)
        t.advance(ANSWER_TIME - 1)
        t.refused(WRONG_STATE, "decide", *decide("court"))
        t.advance(1)
        t.members("a", "b")  # A later change of members decides nothing.
        if ended_by:
            t.equal((month, status()), (month, waiting))
            t.refused(MISSING_ROLE, "decide", *decide("a"))
            t.refused(MISSING_ROLE, "decide", *decide("appeal"))
            if ended_by == "court":
                t.members("a", "appeal")
            t.advance(ARBITRATION)
        if ended_by == "court":  # A deputy that can halt does not take over.
            t.refused(MISSING_ROLE, "decide", *decide("appeal"))
        if ended_by == "b":
            t.call("dispute", month = month, sealed = seal(t, "b", "dispute", month), *b)
        elif ended_by:
            t.call("decide", *decide(ended_by))
        t.equal((month, status()), (month, want))

def test_the_arbiter_dates_back_a_notice_that_a_halt_delayed(t):
    a, b, _ = partners(t)
    arbiter, halted = [t.service_key("court", "arbiter")], t.set_time(month_interval("2030-07")[0] - NOTICE)
    t.members("b", "c")
    t.advance(DAY)
    for code, signed, given in [(TOO_EARLY, a, None), (MISSING_ROLE, a, halted), (NOT_DELAYED, arbiter + a, halted - 1),
                                (NOT_DELAYED, arbiter + b, halted), (TOO_EARLY, arbiter + a, halted + 1)]:
        t.refused(code, "terminate", month = "2030-07", given = given, *signed)
    t.call("terminate", month = "2030-07", given = halted, *(arbiter + a))
