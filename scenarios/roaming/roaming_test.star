"""Tests of roaming.star."""

load("lib.star", "BAD_FORMAT", "DAY", "MISSING_ROLE", "NOT_DELAYED", "month_interval")

def test_two_signatories_of_each_side_agree(t):
    a, b = {"party": t.organisation("a", "operator"), "partner": "b"}, {"party": t.organisation("b", "operator"), "partner": "a"}
    keys = [t.service_key(name, role = "signatory") for name in ["a", "a", "b", "b"]]
    value = {"context": "roaming/a/b/ir21/2030-02", "recipients": [{"organisation": "a"}, {"organisation": "b"}], "delivered": 1}
    t.put("value/a/" + sha256("x").hex(), value, contract = "sealed-values")
    t.call("propose", keys[0], a, kind = "ir21", month = "2030-02", sealed = sha256("x"))
    terms = {"version": 1, "month": "2030-02", "sealed": sha256("x")}
    t.equal([t.call("sign", key, side, terms) for key, side in zip(keys, [a, a, b, b])], [False, False, False, True])
    t.equal(t.query("in_force", a, kind = "ir21"), None)
    t.set_time("2030-02-01T00:00:00Z")
    t.equal(t.query("in_force", a, kind = "ir21")["version"], 1)

def test_a_dispute_outlives_its_arbiter(t):
    t.deploy(deputy = t.organisation("appeal"))
    a, b = {"party": t.organisation("a", "operator"), "partner": "b"}, {"party": t.organisation("b", "operator"), "partner": "a"}
    keys, deputy, x = [t.service_key(name, "signatory") for name in ["a", "a", "b", "b"]], t.service_key("appeal", "arbiter"), {}
    for sender, kind in [("a", "tariff"), ("a", "report"), ("a", "result"), ("b", "dispute"), ("appeal", "decision")]:
        x[kind] = sha256(kind)
        value = {"context": "roaming/a/b/%s/2030-02" % kind, "recipients": [{"organisation": "a"}, {"organisation": "b"}], "delivered": 1}
        t.put("value/%s/%s" % (sender, x[kind].hex()), value, contract = "sealed-values")
    t.call("propose", keys[0], a, kind = "tariff", month = "2030-02", sealed = x["tariff"], arbiter = t.organisation("court"))
    for key, side in zip(keys, [a, a, b, b]):
        t.call("sign", key, side, version = 1, month = "2030-02", sealed = x["tariff"], arbiter = "court")
    a["month"], b["month"] = "2030-02", "2030-02"
    t.set_time("2030-03-01T00:00:00Z")
    t.call("report", keys[0], a, sealed = x["report"])
    offer = {"tariff": x["tariff"], "ours": x["report"], "theirs": None, "result": x["result"], "creditor": "a"}
    t.refused(TOO_EARLY, "settle", keys[0], a, offer = offer)
    t.advance(ANSWER_TIME)
    for _ in range(2):
        t.call("settle", keys[0], a, offer = offer)
        t.call("dispute", keys[2], b, sealed = x["dispute"])
        t.refused(TOO_EARLY, "decide", deputy, a, sealed = x["decision"], creditor = "b")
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
        t.call("sign", version = 1, month = "2030-02", *(side + [terms]))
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
            t.refused(TOO_EARLY, "decide", *decide("appeal"))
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

def refuses(t, name, arguments, cases):
    """Checks the code and the text of a refusal for each change to the arguments."""
    for changes, code, text in cases:
        t.equal(t.refused(code, name, *(arguments + [changes])), text)

def operators(t):
    """Returns two signatories and the common arguments of each of the operators a and b."""
    t.organisation("court")
    return [[t.service_key(t.organisation(party, "operator"), "signatory"), t.bare_key(party, "signatory"),
             {"party": party, "partner": partner}] for party, partner in [("a", "b"), ("b", "a")]]

def sealed_by(t, sender, kind, month):
    context = "roaming/a/b/%s/%s" % (kind, month)
    value = {"context": context, "recipients": [{"organisation": "a"}, {"organisation": "b"}], "delivered": 1}
    t.put("value/%s/%s" % (sender, sha256(context).hex()), value, contract = "sealed-values")
    return sha256(context)

def agree_on(t, a, b, month, replaces = 0, more = {}):
    terms = dict(more, month = month, sealed = sealed_by(t, "a", "tariff", month))
    terms.setdefault("arbiter", "court")
    terms["version"] = t.call("propose", kind = "tariff", replaces = replaces, *(a + [terms]))
    for side in [a, b]:
        t.call("sign", *(side + [terms]))
    return terms

def offer_for(t, a, b, month, tariff):
    """Has both sides report a month, and returns the offer of a."""
    for name, side in [("a", a), ("b", b)]:
        report = sealed_by(t, name, "report", month)
        t.call("report", month = month, sealed = report, *side)
    return {"tariff": tariff["sealed"], "ours": report, "theirs": report, "result": sealed_by(t, "a", "result", month),
            "creditor": "a", "year": t.query("year", a[-1], month = month)}

def test_a_past_month_can_be_agreed_until_it_is_settled(t):
    a, b = operators(t)
    first = agree_on(t, a, b, "2029-06")
    t.call("settle", month = "2029-08", offer = offer_for(t, a, b, "2029-08", first), *a)
    again = {"kind": "tariff", "month": "2029-08", "replaces": 1, "arbiter": "court", "sealed": b""}
    refuses(t, "propose", a, [(again, BACK_DATED, "the month 2029-08 is settled, so its terms cannot change")])
    agree_on(t, a, b, "2029-05", 1, {"until": "2029-09"})
    versions = lambda: [t.query("in_force", a[-1],
                                time = month_interval("2029-%02d" % n)[0])["version"] for n in range(5, 11)]
    t.equal(versions(), [2, 2, 2, 1, 2, 1])
    t.call("dispute", month = "2029-08", sealed = sealed_by(t, "b", "dispute", "2029-08"), *b)
    t.equal(versions(), [2, 2, 2, 2, 2, 1])
    agree_on(t, a, b, "2029-08", 2)

def test_refusals_of_a_document(t):
    a, b = operators(t)
    refuses(t, "terminate", a, [({"month": "2031-01"}, UNKNOWN, "a and b have agreed on no tariff")])
    sealed = sealed_by(t, "a", "tariff", "2030-01")
    tariff = {"kind": "tariff", "month": "2030-01", "sealed": sealed, "arbiter": "court"}
    refuses(t, "propose", a + [tariff], [
        ({"party": "aa"}, INVALID, 'the party "aa" is not a registered organisation'),
        ({"party": "b", "partner": "a"}, MISSING_ROLE, "no signatory of b has signed"),
        ({"partner": "bb"}, INVALID, 'the partner "bb" is not a registered organisation'),
        ({"partner": "court"}, INVALID, "the partner court is not of the kind operator"),
        ({"partner": "a"}, INVALID, "a cannot be its own partner"),
        ({"partner": t.organisation("gone", "operator", active = False)}, INVALID, "the partner gone is not active"),
        ({"kind": "tarif"}, INVALID, 'the kind is "tarif", but must be one of: tariff, aa14, ir21'),
        ({"month": "January"}, BAD_FORMAT, '"January" is not a month such as 2030-01'),
        ({"until": "2030-13"}, BAD_FORMAT, '"2030-13" is not a month such as 2030-01'),
        ({"until": "2029-12"}, INVALID, "the last month 2029-12 is before the first month 2030-01"),
        ({"year": "2030-02"}, INVALID, "the year begins in 2030-02, after the first month 2030-01"),
        ({"arbiter": ""}, INVALID, "a tariff needs an arbiter"),
        ({"arbiter": "cuort"}, INVALID, 'the arbiter "cuort" is not a registered organisation'),
        ({"arbiter": "b"}, INVALID, "the arbiter b is a party, but must be a third organisation"),
        ({"kind": "ir21"}, INVALID, 'only a tariff has an arbiter, but this ir21 names "court"'),
        ({"kind": "ir21", "arbiter": "", "year": "2030-01"}, INVALID,
         "only a tariff has a year, but this ir21 names 2030-01"),
        ({"replaces": 3}, NOT_LATEST, "the document replaces version 3, but the latest agreed one is 0"),
    ])
    one = {"version": t.call("propose", *(a + [tariff]))}
    terms = dict(one, month = "2030-01", sealed = sealed, arbiter = "court")
    t.call("sign", *(a + [terms]))
    refuses(t, "sign", a + [terms], [
        ({"version": 2}, UNKNOWN, '"a" and "b" have no version 2'),
        ({"sealed": b"x"}, WRONG_VALUE, "version 1 has the sealed value %s, not 78" % sealed.hex()),
        ({"month": "2031-01"}, WRONG_VALUE, 'version 1 has month="2030-01", not "2031-01"'),
        ({"arbiter": "cuort"}, WRONG_VALUE, 'version 1 has arbiter="court", not "cuort"'),
        ({"year": "2030-01"}, WRONG_VALUE, 'version 1 has year="", not "2030-01"'),
        ({}, ALREADY_SIGNED, "the signatory %s has signed version 1 already" % a[0].key.hex()),
    ])
    refuses(t, "acknowledge", a, [(one, WRONG_STATE, "version 1 is not agreed")])
    t.call("sign", *(b + [terms]))
    t.call("acknowledge", *(a + [one]))
    refuses(t, "acknowledge", a, [(one, WRONG_STATE, "a has acknowledged version 1 already")])
    refuses(t, "withdraw", a, [(one, WRONG_STATE, "version 1 is agreed already")])
    t.call("terminate", month = "2031-01", *a)
    refuses(t, "terminate", [a[0], a[2]],
            [({"month": "2030-09"}, MISSING_ROLE, "a notice needs two signatories of a, but one has signed")])
    refuses(t, "terminate", a, [
        ({"month": "2030-03"}, TOO_EARLY,
         "the month 2030-03 begins before the notice of 90 days ends, at 2030-04-01T00:00:00Z"),
        ({"month": "2031-02"}, WRONG_STATE, "the tariffs end before 2031-01 already"),
    ])

def test_refusals_of_a_settlement(t):
    a, b = operators(t)
    month = {"month": "2029-12"}
    offer = offer_for(t, a, b, "2029-12", agree_on(t, a, b, "2029-11"))
    changed = lambda name, value: {"offer": dict(offer.items() + [(name, value)])}
    refuses(t, "paid", a, [
        ({"month": "January"}, BAD_FORMAT, '"January" is not a month such as 2030-01'),
        (month, WRONG_STATE, "the month 2029-12 is open, not accepted or remitted"),
    ])
    refuses(t, "report", a, [({"month": "2030-01", "sealed": b""}, MONTH_NOT_OVER, "the month 2030-01 is not over")])
    refuses(t, "settle", a + [month, {"offer": offer}], [
        ({"month": "2029-10"}, NOT_CURRENT, "no agreed tariff applies to 2029-10"),
        ({"month": "2029-11"}, WRONG_VALUE, "a has not reported 2029-11"),
        (changed("tariff", b"x"), NOT_CURRENT, "the tariff of 2029-12 is version 1, not 78"),
        (changed("theirs", b"x"), WRONG_VALUE, "the report of b is %s, not 78" % offer["theirs"].hex()),
        (changed("theirs", None), TOO_EARLY, "b can report until 2030-01-31T00:00:00Z"),
        (changed("creditor", "c"), INVALID, 'the creditor "c" is neither a nor b'),
        (changed("year", {"usage": [], "closes": True, "closed": False}), NOT_CURRENT,
         "the offer's year differs from the query year for 2029-12; settle again"),
    ])
    t.call("settle", offer = offer, *(a + [month]))
    refuses(t, "accept", a + [month],
            [({"offer": offer}, OWN_SETTLEMENT, "a made the offer for 2029-12, so only b can accept it")])
    refuses(t, "accept", b + [month],
            [(changed("creditor", "b"), WRONG_VALUE, "the offer for 2029-12 differs in the field creditor")])
    refuses(t, "decide", a + [month],
            [({"sealed": b"", "creditor": "a"}, WRONG_STATE, "the month 2029-12 is settled, and not in dispute")])
    t.call("accept", offer = offer, *(b + [month]))
    t.call("paid", *(b + [month]))
    refuses(t, "dispute", b + [month], [({"sealed": b""}, NOT_CREDITOR, "only the creditor a can reject a remittance")])

def test_a_year_with_many_tariffs_fits_in_a_call(t):
    a, b = operators(t)
    months = ["2029-%02d" % n for n in range(1, 13)]
    tariffs = [agree_on(t, a, b, month, n, {"year": "2029-01"}) for n, month in enumerate(months)]
    for n, month in enumerate(months):
        offer = offer_for(t, a, b, month, tariffs[n])
        t.equal([len(offer["year"]["usage"]), offer["year"]["closes"]], [n, n == 11])
        t.call("settle", month = month, offer = offer, *a)
        t.call("accept", month = month, offer = offer, *b)

def test_repeated_wrong_offers_do_not_hold_up_a_year(t):
    a, b = operators(t)
    tariff = agree_on(t, a, b, "2029-01", 0, {"year": "2029-01"})
    wrong, right, own = [offer_for(t, a, b, month, tariff) for month in ["2029-01", "2029-02", "2029-03"]]
    wrong["result"], own["result"] = sealed_by(t, "b", "result", "2029-01"), sealed_by(t, "b", "result", "2029-03")
    is_open = "the offer for 2029-01 in the same year is open; accept or dispute it first"
    t.call("settle", month = "2029-01", offer = wrong, *b)
    refuses(t, "settle", a, [({"month": "2029-02", "offer": right}, WRONG_STATE, is_open)])
    t.call("dispute", month = "2029-01", sealed = sealed_by(t, "a", "dispute", "2029-01"), *a)
    t.call("settle", month = "2029-01", offer = wrong, *b)
    refuses(t, "settle", b, [({"month": "2029-03", "offer": own}, WRONG_STATE, is_open)])

    t.call("settle", month = "2029-02", offer = right, *a)
    refuses(t, "settle", b, [({"month": "2029-01", "offer": wrong}, WRONG_STATE, is_open.replace("-01", "-02"))])
    t.advance(31 * DAY)
    states = [t.query("settlement", a[-1], month = month)["state"] for month in ["2029-01", "2029-02", "2029-03"]]
    t.equal(states, ["disputed", "accepted", "open"])

def test_an_offer_under_an_earlier_tariff_does_not_give_way(t):
    a, b = operators(t)
    first = agree_on(t, a, b, "2029-01", 0, {"year": "2029-01"})
    agree_on(t, a, b, "2029-02", 1, {"year": "2029-01"})
    offer = offer_for(t, a, b, "2029-01", first)
    t.call("settle", month = "2029-01", offer = offer, *a)
    t.call("dispute", month = "2029-01", sealed = sealed_by(t, "b", "dispute", "2029-01"), *b)
    t.call("settle", month = "2029-01", offer = offer, *a)
    t.refused(TOO_EARLY, "year", b[-1], month = "2029-02")

def test_a_notice_ends_a_yearly_tariff_only_between_years(t):
    a, b = operators(t)
    agree_on(t, a, b, "2030-01", 0, {"year": "2029-10"})
    refuses(t, "terminate", a,
            [({"month": "2030-09"}, TOO_EARLY, "a notice cannot cut short the year that begins in 2029-10")])
    t.call("terminate", month = "2030-10", *a)

def test_a_notice_is_dated_back_only_so_far(t):
    a, b = operators(t)
    t.members("a", "b")
    agree_on(t, a, b, "2030-01")
    agreed = t.advance(DAY)
    agree_on(t, a, b, "2030-02", 1, {"arbiter": t.organisation("newcourt")})
    t.set_time("2031-01-05T00:00:00Z")
    offer_for(t, a, b, "2030-11", {"sealed": b""})
    notice = {"month": "2030-12", "given": agreed}
    refuses(t, "terminate", [t.service_key("court", "arbiter")] + b,
            [(notice, MISSING_ROLE, "the call needs a signer to which newcourt gave the role arbiter")])
    signed = [t.service_key("newcourt", "arbiter")] + b + [notice]
    refuses(t, "terminate", signed, [
        ({"given": agreed - 1}, NOT_DELAYED, "given is before version 2 was agreed, at 2030-01-02T00:00:00Z"),
        ({"month": "2030-10"}, NOT_DELAYED, "the month 2030-10 began more than 90 days ago"),
        ({"month": "2030-11"}, NOT_DELAYED,
         "b has itself reported 2030-11, so its notice cannot remove that month's tariff"),
    ])

    # Neither the partner's report nor the party's later notice is an obstacle.
    t.call("report", month = "2030-12", sealed = sealed_by(t, "a", "report", "2030-12"), *a)
    t.call("terminate", month = "2031-06", *b)
    t.call("terminate", *signed)

def test_a_notice_can_date_from_before_the_first_month(t):
    a, b = operators(t)
    t.members("a", "b")
    agree_on(t, a, b, "2030-03")
    halted = t.advance(10)
    t.advance(100 * DAY)
    t.call("terminate", month = "2030-05", given = halted, *([t.service_key("court", "arbiter")] + b))
