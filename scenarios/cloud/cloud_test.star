"""Tests of cloud.star."""

load("lib.star", "DAY", "MISSING_ROLE", "NOT_DELAYED", "NOT_SEALED")

def ordered(t):
    """Places the order "1", and returns the seller, the portal and their meters."""
    seller, portal = t.service_key("a", "seller"), t.service_key("b", "portal")
    seller_meter, portal_meter = t.device("a", "meter"), t.device("b", "meter")
    t.call("product", seller, id = "line")
    t.call("agree", portal, offer(t, seller, "first"))
    t.call("order", portal, basket(t, "1", portal_meter))
    return seller, portal, seller_meter, portal_meter

def deliver(t, sender, context, text):
    value = {"context": context, "recipients": [{"organisation": "a"}, {"organisation": "b"}], "delivered": 1}
    t.put("value/%s/%s" % (sender, sha256(text).hex()), value, contract = "sealed-values")
    return sha256(text)

def offer(t, seller, text):
    terms = {"product": "line", "prices": deliver(t, "a", "cloud/prices/line", text), "arbiter": t.organisation("court")}
    t.call("authorise", seller, terms, portal = "b", start = t.now(), end = t.now() + DAY)
    return terms

def basket(t, id, meter):
    return {"id": id, "product": "line", "quantity": 1, "meter": meter.key, "sealed": deliver(t, "b", "cloud/order/" + id, id)}

def test_only_an_authorised_portal_orders(t):
    seller, portal, seller_meter, portal_meter = ordered(t)
    t.refused(UNAUTHORISED_PORTAL, "order", t.service_key("c", "portal"), basket(t, "2", t.device("c", "meter")))
    t.refused(WRONG_METER, "order", portal, basket(t, "2", seller_meter))
    t.refused(ID_TAKEN, "product", t.service_key("b", "seller"), id = "line")
    terms = offer(t, seller, "dearer")
    t.refused(UNAUTHORISED_PORTAL, "order", portal, basket(t, "2", portal_meter))
    t.refused(BAD_ARGUMENT, "agree", portal, dict(terms, prices = sha256("first")))
    t.call("agree", portal, terms)
    t.equal(t.get("order/1")["prices"], sha256("first"))
    t.advance(DAY)
    t.refused(UNAUTHORISED_PORTAL, "order", portal, basket(t, "2", portal_meter))

def test_the_seller_confirms_within_a_day(t):
    seller, portal, seller_meter, portal_meter = ordered(t)
    t.appoint(portal, "b", "seller")
    t.refused(NOT_THE_SELLER, "confirm", portal, order = "1", meter = seller_meter.key)
    t.advance(DAY)
    t.refused(TOO_LATE, "confirm", seller, order = "1", meter = seller_meter.key)
    t.call("reject", seller, order = "1")
    t.refused(WRONG_STATE, "confirm", seller, order = "1", meter = seller_meter.key)
    t.equal([entry["event"] for entry in t.query("history", order = "1")], ["acknowledged", "rejected"])

def test_each_named_meter_reports_once(t):
    seller, portal, seller_meter, portal_meter = ordered(t)
    t.call("confirm", seller, order = "1", meter = seller_meter.key)
    report = {"order": "1", "day": t.now(), "peak": 1, "off_peak": 1}
    t.refused(BAD_DAY, "meter", seller_meter, report)
    t.advance(DAY)
    t.refused(BAD_DAY, "meter", seller_meter, dict(report, day = report["day"] - DAY))
    t.refused(WRONG_METER, "meter", t.device("a", "meter"), report)
    t.call("meter", seller_meter, report)
    t.refused(ALREADY_REPORTED, "meter", seller_meter, report)
    t.dismiss(portal_meter, "meter")
    t.refused(WRONG_METER, "meter", portal_meter, report)

def test_usage_is_summed_from_the_meters(t):
    seller, portal, seller_meter, portal_meter = ordered(t)
    start = t.now()
    t.call("confirm", seller, order = "1", meter = seller_meter.key)
    t.advance(2 * DAY)
    t.refused(NOT_THE_SELLER, "change", portal, order = "1", quantity = 0)
    t.call("change", portal, seller, order = "1", quantity = 0)
    t.advance(5 * DAY)
    for day, peak, off_peak in [(start, 99000000, 101000000), (start + DAY, 100000000, 101000001)]:
        t.call("meter", seller_meter, order = "1", day = day, peak = 100000000, off_peak = 100000000)
        t.call("meter", portal_meter, order = "1", day = day, peak = peak, off_peak = off_peak)
    period = {"order": "1", "start": 0, "end": start + 30 * DAY}
    t.equal(t.query("usage", period), {"peak_bytes": 99000000, "off_peak_bytes": 100000000, "unit_days": 3, "disputed": ["2030-01-02"], "unreported": ["2030-01-03"]})
    agreed = {"order": "1", "day": start + DAY, "peak": 1000000, "off_peak": 0}
    t.refused(MISSING_ROLE, "resolve", seller, agreed)
    t.refused(ALREADY_BILLED, "resolve", portal, seller, dict(agreed, day = start))
    t.call("resolve", portal, seller, agreed)
    t.equal([t.query("usage", period)[field] for field in ("peak_bytes", "disputed")], [100000000, []])

def test_the_deputy_resolves_what_the_arbiter_leaves(t):
    t.deploy(deputy = t.organisation("appeal"))
    seller, _, seller_meter, portal_meter = ordered(t)
    t.call("confirm", seller, order = "1", meter = seller_meter.key)
    report, deputy = {"order": "1", "day": t.now(), "peak": 100, "off_peak": 0}, t.service_key("appeal", "arbiter")
    t.advance(DAY)
    t.call("meter", seller_meter, report)
    t.call("meter", portal_meter, report, peak = 0)
    t.advance(ARBITRATION - 1)
    t.refused(TOO_EARLY, "resolve", deputy, report)
    t.advance(1)
    t.call("resolve", deputy, report)

def test_the_portal_cannot_keep_the_seller_from_replacing_its_meter(t):
    seller, _, seller_meter, _ = ordered(t)
    t.call("confirm", seller, order = "1", meter = seller_meter.key)
    spare = t.device("a", "meter")
    t.call("replace_meter", t.appoint(seller, "b", "portal"), order = "1", meter = spare.key)
    t.equal(t.get("order/1")["meters"]["seller"], spare.id)

def test_a_rival_cannot_claim_a_product_or_an_order(t):
    _, portal, _, portal_meter = ordered(t)
    seller = t.appoint(t.service_key("a"), t.organisation("rival"), "seller")
    t.refused(MISSING_ROLE, "product", seller, id = "disk")
    t.appoint(seller, "a", "seller")
    t.call("product", seller, id = "disk")
    t.equal(t.get("product/disk")["seller"], "a")
    t.call("order", t.appoint(t.service_key("b"), "rival", "portal"), portal, basket(t, "2", portal_meter))
    t.equal(t.get("order/2")["portal"], "b")

def refuses(t, name, arguments, cases):
    """Checks the code and the text of a refusal for each change to the arguments."""
    for changes, code, text in cases:
        t.equal(t.refused(code, name, *(arguments + [changes])), text)

def test_refusals_of_an_offer(t):
    seller, portal, _, meter = ordered(t)
    terms, start = offer(t, seller, "second"), t.now()
    term = {"portal": "b", "start": start, "end": start + DAY}
    refuses(t, "authorise", [seller, terms, term], [
        ({"product": "lime"}, UNKNOWN, 'there is no product "lime"'),
        ({"portal": "bb"}, BAD_ARGUMENT, 'the portal "bb" is not a registered organisation'),
        ({"arbiter": "cuort"}, BAD_ARGUMENT, 'the arbiter "cuort" is not a registered organisation'),
        ({"arbiter": "b"}, BAD_ARGUMENT, "the arbiter b is a party, but must be a third organisation"),
        ({"arbiter": t.organisation("gone", active = False)}, BAD_ARGUMENT, "the arbiter gone is not active"),
        ({"start": 2, "end": 1}, BAD_ARGUMENT, "the term [2, 1] does not end after its start"),
        ({"start": 0, "end": start}, BAD_ARGUMENT, "the term ended at 2030-01-01T00:00:00Z"),
        ({"end": 1000 * start}, BAD_ARGUMENT, "the end of the term is 1893456000000, but must be at most 137438953472"),
        ({"prices": sha256("x")}, NOT_SEALED, "a has delivered no sealed value " + sha256("x").hex()),
        ({"prices": deliver(t, "a", "other", "y")}, NOT_SEALED,
         'the value is sealed for "other", not for "cloud/prices/line"'),
    ])
    refuses(t, "agree", [portal, terms], [
        ({"product": "lime"}, UNAUTHORISED_PORTAL, 'there is no offer of the product "lime" to "b"'),
        ({"arbiter": "cuort"}, BAD_ARGUMENT, 'the offer has the arbiter court, not "cuort"'),
        ({"prices": b"x"}, BAD_ARGUMENT, "the offer has the prices %s, not 78" % terms["prices"].hex()),
    ])
    order = lambda text: refuses(t, "order", [portal], [(basket(t, "2", meter), UNAUTHORISED_PORTAL, text)])
    order('b has not agreed to the latest prices of "line"')
    t.call("authorise", seller, terms, term, start = start + 60)
    t.call("agree", portal, terms)
    order('the prices of "line" apply only from 2030-01-01T00:01:00Z')
    t.advance(DAY)
    expired = 'the prices of "line" expired at 2030-01-02T00:00:00Z; the seller must offer new ones'
    order(expired)
    refuses(t, "agree", [portal], [(terms, UNAUTHORISED_PORTAL, expired)])
    t.call("authorise", seller, terms, term, end = start)
    order('there is no offer of the product "line" to "b"')

def test_a_misspelt_deputy_binds_nobody(t):
    t.deploy(deputy = "apeal")
    seller = t.service_key("a", "seller")
    t.call("product", seller, id = "line")
    terms = {"product": "line", "portal": t.organisation("b"), "start": 0, "end": t.now() + 1, "prices": b"",
             "arbiter": t.organisation("court")}
    text = "the contract's deputy \"apeal\" is not a registered organisation; deploy it with another"
    refuses(t, "authorise", [seller], [(terms, BAD_ARGUMENT, text)])

def test_refusals_of_an_order(t):
    seller, portal, seller_meter, meter = ordered(t)
    start, revoked, one = t.now(), t.device("b", "meter"), {"order": "1"}
    t.update_device(revoked, good = False)
    refuses(t, "order", [portal, basket(t, "2", meter)], [
        ({"id": "1"}, ID_TAKEN, 'the order id "1" is in use'),
        ({"id": "a/b"}, BAD_ARGUMENT, 'the id "a/b" contains a slash'),
        ({"quantity": 0}, BAD_ARGUMENT, "the quantity is 0, but must be at least 1"),
        ({"start": start + 1}, TOO_EARLY,
         "an order cannot start in the future, at 2030-01-01T00:00:01Z; billing starts when the seller confirms"),
        ({"meter": b"x"}, WRONG_METER, "the meter has 1 bytes, but must have 32"),
        ({"meter": portal.key}, WRONG_METER, "the meter %s is not the key id of a published device" % portal.key.hex()),
        ({"meter": revoked.key}, WRONG_METER, "the meter %s is a device whose status is not good" % revoked.key.hex()),
        ({"meter": seller_meter.key}, WRONG_METER,
         "b has not given the role meter to the device " + seller_meter.key.hex()),
    ])
    refuses(t, "change", [portal, seller, one],
            [({"quantity": 2}, WRONG_STATE, 'the order "1" is acknowledged, not completed')])
    refuses(t, "end", [meter], [(one, MISSING_ROLE, "neither the portal b nor the seller a has signed")])
    t.call("confirm", seller, one, meter = seller_meter.key)
    refuses(t, "reject", [seller], [(one, WRONG_STATE, 'the order "1" is completed already')])
    refuses(t, "replace_meter", [portal, one],
            [({"meter": meter.key}, WRONG_METER, "the order has the meter %s already" % meter.key.hex())])
    t.call("end", seller, one)
    refuses(t, "end", [seller], [(one, WRONG_STATE, "the order ends already, on 2030-02-01")])
    t.advance(DAY)
    report = dict(one, day = start, peak = 1, off_peak = 1)
    t.call("meter", meter, report)
    refuses(t, "meter", [meter, report], [
        ({"off_peak": -1}, BAD_ARGUMENT, "off_peak is -1, but must be at least 0"),
        ({"day": start + 1}, BAD_DAY, "the day is 2030-01-01T00:00:01Z, which is not a midnight in UTC"),
        ({"day": start + DAY}, BAD_DAY, "the day 2030-01-02 is not over"),
        ({"day": start - DAY}, BAD_DAY, "the order was not in service on 2029-12-31"),
        ({}, ALREADY_REPORTED, "the portal's meter has already reported 2030-01-01"),
    ])
    refuses(t, "meter", [portal], [(report, WRONG_METER, 'no meter that the order "1" names has signed')])
    t.call("meter", seller_meter, report)
    refuses(t, "resolve", [portal, seller], [(report, ALREADY_BILLED, "the day 2030-01-01 is already billed")])
    t.advance(40 * DAY)
    refuses(t, "end", [seller], [(one, WRONG_STATE, 'the service of the order "1" has ended')])

def test_an_order_does_not_lapse_for_a_portal_that_can_halt(t):
    seller, portal, seller_meter, portal_meter = ordered(t)
    for members, lapses in [("abcd", True), ("ac", True), ("ab", False), ("b", False)]:
        t.members(*members.elems())
        t.advance(1)
        t.call("agree", portal, offer(t, seller, members))
        late, silent = "late-" + members, "silent-" + members
        for id in (late, silent):
            t.call("order", portal, basket(t, id, portal_meter))
        t.advance(DAY)
        if lapses:
            t.refused(TOO_LATE, "confirm", seller, order = late, meter = seller_meter.key)
            t.call("end", portal, order = silent)
        else:
            t.refused(MISSING_ROLE, "end", portal, t.service_key("b", "arbiter"), order = late)
            t.call("confirm", seller, order = late, meter = seller_meter.key)
            t.call("end", portal, t.service_key("court", "arbiter"), order = silent)
        t.equal(t.get("order/" + silent)["state"], "cancelled")

def test_a_lone_report_is_not_billed_for_a_side_that_can_halt(t):
    t.deploy(deputy = t.organisation("appeal"))
    seller, _, seller_meter, portal_meter = ordered(t)
    t.call("confirm", seller, order = "1", meter = seller_meter.key)
    arbiter, deputy = t.service_key("court", "arbiter"), t.service_key("appeal", "arbiter")
    for members, first, ended_by in [("abcd", seller_meter, None), ("bc", seller_meter, None),
                                     ("ac", portal_meter, None),
                                     ("ab", seller_meter, portal_meter), ("b", portal_meter, seller_meter),
                                     ("ab", seller_meter, arbiter), ("ab", portal_meter, deputy)]:
        t.members(*members.elems())
        report = {"order": "1", "day": t.now(), "peak": 100, "off_peak": 0}
        billed = lambda: t.query("usage", order = "1", start = report["day"], end = report["day"] + DAY)["peak_bytes"]
        t.advance(DAY)
        t.call("meter", first, report)
        t.refused(TOO_EARLY, "resolve", arbiter, report)
        t.advance(ANSWER_TIME)
        t.members("a", "b")  # A later change of members decides nothing.
        t.equal((members, billed()), (members, 0 if ended_by else 100))
        if ended_by == arbiter:  # A deputy that can halt does not take over.
            t.members("a", "appeal")
            t.advance(ARBITRATION)
            t.refused(MISSING_ROLE, "resolve", deputy, report)
        if ended_by == deputy:
            t.refused(TOO_EARLY, "resolve", deputy, report)
            t.advance(ARBITRATION)
        if ended_by:
            t.call("meter" if ended_by.kind == "device" else "resolve", ended_by, report)
        t.equal(billed(), 100)

def test_the_arbiter_dates_back_a_notice_that_a_halt_delayed(t):
    seller, portal, seller_meter, _ = ordered(t)
    t.call("confirm", seller, order = "1", meter = seller_meter.key)
    arbiter, before = t.service_key("court", "arbiter"), t.advance(DAY)
    halted = t.advance(DAY)
    t.members("a", "c")
    t.advance(60 * DAY)
    t.call("end", seller, order = "1")  # A later notice is no obstacle.
    for code, signed, given in [(MISSING_ROLE, [portal], halted), (NOT_DELAYED, [portal, arbiter], before),
                                (NOT_DELAYED, [portal, arbiter], t.now() + 1),
                                (NOT_DELAYED, [seller, arbiter], halted)]:
        t.refused(code, "end", order = "1", given = given, *signed)
    t.equal(t.call("end", portal, arbiter, order = "1", given = halted), halted + DAY + NOTICE)

def test_a_notice_is_dated_back_only_so_far(t):
    t.members("a", "b")
    seller, portal, seller_meter, portal_meter = ordered(t)
    start = t.now()
    t.advance(10)
    t.call("confirm", seller, order = "1", meter = seller_meter.key)
    t.advance(300 * DAY)
    signed, on = [portal, t.service_key("court", "arbiter"), {"order": "1"}], lambda n: {"given": start + n * DAY}
    for meter, n in [(portal_meter, 290), (seller_meter, 299)]:
        t.call("meter", meter, order = "1", day = start + n * DAY, peak = 5, off_peak = 5)
    refuses(t, "end", signed, [
        ({"given": start + 9}, NOT_DELAYED,
         "given is before both sides last agreed on the order, at 2030-01-01T00:00:10Z"),
        (on(1), NOT_DELAYED, "the order would end on 2030-02-02, more than 90 days ago"),
        (on(180), NOT_DELAYED, "the notice would remove 2030-10-18, which is reported by the portal"),
    ])
    t.call("resolve", portal, seller, order = "1", day = start + 291 * DAY, peak = 5, off_peak = 5)
    refuses(t, "end", signed, [(on(260), NOT_DELAYED, "the notice would remove 2030-10-19, which is billed")])
    t.call("change", portal, seller, order = "1", quantity = 2)
    refuses(t, "end", signed,
            [(on(299), NOT_DELAYED, "given is before both sides last agreed on the order, at 2030-10-28T00:00:10Z")])

def test_a_notice_over_90_reported_days_fits_in_a_call(t):
    t.members("a", "b")
    seller, portal, seller_meter, _ = ordered(t)
    t.call("confirm", seller, order = "1", meter = seller_meter.key)
    halted = t.now()
    for day in range(halted, t.advance(121 * DAY), DAY):
        t.call("meter", seller_meter, order = "1", day = day, peak = 5, off_peak = 5)
    t.equal(t.call("end", portal, t.service_key("court", "arbiter"), order = "1", given = halted), halted + 31 * DAY)

def test_an_early_arbiter_learns_when_it_can_resolve(t):
    t.deploy(deputy = t.organisation("appeal"))
    seller, _, seller_meter, _ = ordered(t)
    t.call("confirm", seller, order = "1", meter = seller_meter.key)
    report = {"order": "1", "day": t.now(), "peak": 5, "off_peak": 5}
    t.advance(DAY)
    refusal = lambda name: t.refused(TOO_EARLY, "resolve", t.service_key(name, "arbiter"), report)
    t.equal(refusal("court"), "no meter has reported 2030-01-01, so only both sides can resolve it")
    t.call("meter", seller_meter, report)
    t.equal(refusal("court"), "the arbiter can resolve 2030-01-01 from 2030-01-09T00:00:00Z")
    t.equal(refusal("appeal"), "the deputy can resolve 2030-01-01 from 2030-02-08T00:00:00Z")
