"""Tests of spectrum.star."""

load("lib.star", "BAD_FORMAT", "DAY", "HOUR", "MISSING_ROLE", "NOT_DELAYED", "month_interval")

def market(t):
    """Has a offer 3620 to 3640 MHz, and returns the regulator, the traders of a and b, and the licence's terms."""
    regulator = t.service_key(t.organisation("agency", "regulator"), "regulator")
    a, b = [t.service_key(t.organisation(name, "operator"), "trader") for name in ("a", "b")]
    terms = {"owner": "a", "mhz": [3590, 3640], "latitude": [0, 10], "longitude": [0, 10], "term": hours(0, 1000), "max_eirp": 20}
    t.call("licence", regulator, terms, id = "L")
    t.call("offer", a, id = "O", licence = "L", mhz = [3620, 3640], window = hours(0, 1000), price = "120")
    return regulator, a, b, terms

def hours(start, end):
    return [month_interval("2030-01")[0] + n * HOUR for n in (start, end)]

def test_licences_do_not_overlap(t):
    regulator, a, _, terms = market(t)
    t.refused(MISSING_ROLE, "licence", t.service_key("a", "regulator"), terms, id = "M")
    t.refused(LICENCES_OVERLAP, "licence", regulator, dict(terms, mhz = [3639, 3800]), id = "M")
    t.refused(LICENCES_OVERLAP, "licence", regulator, dict(terms, mhz = [3400, 3591]), id = "M")
    t.refused(BAD_ARGUMENT, "licence", regulator, dict(terms, mhz = [3700]), id = "M")
    for name, beside in {"mhz": [3640, 3650], "latitude": [10, 11], "longitude": [-5, 0], "term": hours(1000, 1001)}.items():
        t.call("licence", regulator, dict(terms.items() + [(name, beside)]), id = name)
    t.equal(len(t.query("records", kind = "licence")), 5)

def test_an_offer_stays_inside_its_licence(t):
    _, a, b, _ = market(t)
    terms = {"id": "P", "licence": "L", "price": "1"}
    t.refused(OUTSIDE_LICENCE, "offer", a, terms, mhz = [3630, 3641], window = hours(0, 1))
    t.refused(OUTSIDE_LICENCE, "offer", a, terms, mhz = [3630, 3640], window = hours(0, 1001))
    t.refused(MISSING_ROLE, "offer", b, terms, mhz = [3630, 3640], window = hours(0, 1))

def test_leases_do_not_overlap(t):
    _, a, b, _ = market(t)
    t.call("offer", a, id = "P", licence = "L", mhz = [3620, 3640], window = hours(0, 24), price = "1")
    t.call("lease", b, id = "1", offer = "O", mhz = [3620, 3630], window = hours(10, 14))
    t.refused(LEASES_OVERLAP, "lease", b, id = "2", offer = "P", mhz = [3629, 3635], window = hours(13, 15))
    t.refused(OUTSIDE_OFFER, "lease", b, id = "2", offer = "P", mhz = [3610, 3620], window = hours(13, 15))
    t.call("lease", b, id = "2", offer = "O", mhz = [3630, 3640], window = hours(10, 14))
    t.call("lease", b, id = "3", offer = "O", mhz = [3620, 3630], window = hours(14, 15))
    t.advance(1)
    t.refused(IN_THE_PAST, "lease", b, id = "4", offer = "O", mhz = [3620, 3630], window = hours(0, 1))

def test_only_an_operator_leases_and_only_for_itself(t):
    _, _, b, _ = market(t)
    terms = {"id": "1", "offer": "O", "mhz": [3620, 3630], "window": hours(1, 2)}
    t.refused(MISSING_ROLE, "lease", t.service_key("vendor", "trader"), terms)
    t.call("lease", t.appoint(t.service_key("b"), t.organisation("rival", "operator"), "trader"), b, terms)
    t.equal(t.get("lease/1")["tenant"], "b")

def test_ending_a_lease_frees_its_spectrum(t):
    regulator, a, b, _ = market(t)
    terms = {"offer": "O", "mhz": [3620, 3630], "window": hours(10, 14)}
    t.call("lease", b, terms, id = "1")
    t.refused(MISSING_ROLE, "end", t.service_key("rival", "trader"), lease = "1")
    t.equal(t.call("end", regulator, lease = "1"), 0)
    t.refused(ALREADY_ENDED, "end", b, lease = "1")
    for id, signed, charge in [("2", [b], 1200), ("3", [a, b], 0), ("4", [a], 0)]:
        t.call("lease", b, terms, id = id)
        t.equal(t.call("end", lease = id, *signed), charge)
    t.call("lease", b, terms, id = "5")
    t.set_time(hours(11, 11)[0])
    t.equal(t.call("end", a, lease = "5"), 2400)
    t.refused(LEASES_OVERLAP, "lease", b, terms, id = "6", window = hours(11, 13))
    t.call("withdraw", a, offer = "O")
    t.refused(OUTSIDE_OFFER, "lease", b, terms, id = "6", window = hours(12, 13))
    t.true(t.query("running", lease = "5"), "the lease runs during the notice")
    t.equal(t.query("statement", payer = "a", payee = "b", month = "2030-01"), {"owes": 0, "is_owed": 3600, "net": -3600, "final": False})
    t.equal(t.query("statement", payer = "a", payee = "b", month = "2030-02")["net"], 0)

def test_revoking_a_licence_ends_its_leases(t):
    regulator, a, b, terms = market(t)
    t.call("lease", b, id = "1", offer = "O", mhz = [3620, 3630], window = hours(0, 900))
    t.advance(HOUR)
    t.refused(MISSING_ROLE, "revoke", t.service_key(t.organisation("abroad", "regulator"), "regulator"), licence = "L")
    t.call("revoke", regulator, licence = "L")
    t.equal(t.query("running", lease = "1"), False)
    t.refused(REVOKED, "lease", b, id = "2", offer = "O", mhz = [3630, 3640], window = hours(2, 3))
    t.call("licence", regulator, dict(terms, owner = "b"), id = "M")
    t.advance(31 * DAY)
    t.refused(ALREADY_ENDED, "revoke", regulator, licence = "L")
    t.equal(t.query("statement", payer = "b", payee = "a", month = "2030-01"), {"owes": 1200, "is_owed": 0, "net": 1200, "final": True})

def test_a_user_is_admitted_within_their_allowance(t):
    market(t)
    gateway, user = t.service_key("a", "gateway"), t.bare_key("b", "user", "200")
    terms = {"offer": "O", "operator": "b", "mhz": [3620, 3621], "expires": t.now() + HOUR}
    t.refused(MISSING_ROLE, "admit", t.service_key("b", "gateway"), user, terms, id = "1")
    t.refused(MISSING_ROLE, "admit", gateway, t.bare_key("a", "user", "200"), terms, id = "1")
    t.refused(ABOVE_ALLOWANCE, "admit", gateway, t.bare_key("b", "user"), terms, id = "1")
    t.equal(t.call("admit", gateway, user, terms, id = "1"), 120)
    t.equal(t.call("end", user, lease = "1"), 30)
    t.refused(ABOVE_ALLOWANCE, "admit", gateway, user, terms, id = "2")
    t.call("admit", gateway, user, terms, id = "2", expires = t.advance(DAY) + HOUR)

def test_only_the_tenant_transmits_and_only_during_the_lease(t):
    _, _, b, _ = market(t)
    t.call("lease", b, id = "1", offer = "O", mhz = [3620, 3630], window = hours(1, 2))
    radio = t.device("b", activated_by = "b")
    verdict = lambda: t.query("may_transmit", certificate = radio.certificate, latitude = 0, longitude = 9, mhz = [3620, 3630],
                              eirp = 20)["verdict"]
    for hour, user, want in [(0, "b", "no-lease"), (1, "b", "allowed"), (1, "a", "no-lease"), (2, "b", "no-lease")]:
        t.set_time(hours(hour, hour)[0])
        t.update_device(radio, activated_by = user)
        t.equal(verdict(), want)

def test_one_tenant_cannot_fill_the_list(t):
    _, _, b, _ = market(t)
    terms = {"offer": "O", "mhz": [3620, 3640]}
    for i in range(MAX_CURRENT // 2):
        t.call("lease", b, terms, id = str(i), window = hours(i + 1, i + 2))
    t.refused(TOO_MANY, "lease", b, terms, id = "more", window = hours(200, 201))
    t.call("lease", t.service_key(t.organisation("rival", "operator"), "trader"), terms, id = "more", window = hours(200, 201))

def test_full_lists_fit_in_a_call(t):
    regulator, _, b, terms = market(t)
    t.put("current/leases/L", [["%032d" % i, [3620, 3640], hours(i, i + 1), "%032d" % i] for i in range(MAX_CURRENT - 1)])
    t.call("lease", b, id = "1", offer = "O", mhz = [3620, 3640], window = hours(200, 201))
    t.refused(TOO_MANY, "lease", b, id = "2", offer = "O", mhz = [3620, 3640], window = hours(201, 202))
    t.call("end", t.service_key("a", "trader"), lease = "1")
    t.put("current/licences/37", [["%032d" % i, [3700, 3800], [0, 1 << 26], [1 << 26, 1 << 27], hours(0, 9)] for i in range(MAX_CURRENT - 1)])
    t.call("licence", regulator, dict(terms, mhz = [3700, 3800]), id = "M")

def test_a_tenant_cannot_escape_the_notice(t):
    _, a, b, _ = market(t)
    t.call("lease", b, id = "1", offer = "O", mhz = [3620, 3630], window = hours(0, 10))
    t.equal(t.call("end", t.appoint(a, "b", "trader"), lease = "1"), 1200)

def test_a_tenant_cannot_escape_the_notice_of_an_imported_device(t):
    market(t)
    b, token = t.service_key("b", "trader"), t.device("")
    t.appoint(t.appoint(token, "a", "trader"), "b", "trader")
    for id, submitter, charge in [("1", "a", 1200), ("2", "b", 0)]:
        t.call("lease", b, id = id, offer = "O", mhz = [3610 + 10 * int(id), 3620 + 10 * int(id)],
               window = hours(0, 10))
        t.equal(t.call("end", t.service_key(submitter), token, lease = id), charge)

def test_an_operator_names_its_imported_radios(t):
    _, _, b, _ = market(t)
    t.call("lease", b, id = "1", offer = "O", mhz = [3620, 3630], window = hours(0, 1))
    for holder, by, name, want in [("", "b", "radio", "allowed"), ("", "a", "radio", "no-lease"),
                                   ("", "b", "trader", "no-lease"),
                                   ("c", "b", "radio", "no-lease")]:
        radio = t.appoint(t.device(holder), by, name)
        t.equal(t.query("may_transmit", certificate = radio.certificate, latitude = 0, longitude = 9,
                        mhz = [3620, 3630], eirp = 20)["verdict"], want)

def test_the_arbiter_dates_back_an_end_that_a_halt_delayed(t):
    _, a, b, _ = market(t)
    t.call("lease", b, id = "1", offer = "O", mhz = [3620, 3630], window = hours(0, 10))
    arbiter, before = t.service_key("agency", "arbiter"), t.advance(HOUR)
    halted = t.advance(HOUR)
    t.members("a", "b")
    t.advance(DAY)
    for code, signed, given in [(MISSING_ROLE, [b, t.service_key("b", "arbiter")], halted),
                                (ALREADY_ENDED, [a, arbiter], halted),
                                (NOT_DELAYED, [b, arbiter], before), (ALREADY_ENDED, [b], None)]:
        t.refused(code, "end", lease = "1", given = given, *signed)
    t.equal(t.call("end", b, arbiter, lease = "1", given = halted), 2 * 1200 + 8 * 300)

def test_an_end_is_dated_back_only_so_far(t):
    t.members("a", "b")
    _, _, b, _ = market(t)
    agreed = t.advance(HOUR)
    t.call("lease", b, id = "1", offer = "O", mhz = [3620, 3640], window = hours(2, 500))
    t.advance(LOOK_BACK + 1)
    signed = [b, t.service_key("agency", "arbiter"), {"lease": "1"}]
    refuses(t, "end", signed, [
        ({"given": agreed - 1}, NOT_DELAYED, "given is before the lease was agreed, at 2030-01-01T01:00:00Z"),
        ({"given": agreed}, NOT_DELAYED, "the lease would end at 2030-01-01T01:00:00Z, more than 90 days ago"),
    ])
    t.call("end", given = agreed + 1, *signed)

def test_a_halt_does_not_restart_the_owners_notice(t):
    t.members("b", "c")
    _, a, b, _ = market(t)
    arbiter = t.service_key("agency", "arbiter")
    for id, mhz, halt, lasts in [("1", [3620, 3630], HOUR // 2, HOUR), ("2", [3630, 3640], 9 * HOUR, 9 * HOUR)]:
        halted = t.now()
        t.call("lease", b, id = id, offer = "O", mhz = mhz, window = [halted, halted + 100 * HOUR])
        t.advance(halt)
        t.refused(MISSING_ROLE, "end", a, lease = id, given = halted)
        t.equal(t.call("end", a, arbiter, lease = id, given = halted), 1200 * lasts // HOUR)

def refuses(t, name, arguments, cases):
    """Checks the code and the text of a refusal for each change to the arguments."""
    for changes, code, text in cases:
        t.equal(t.refused(code, name, *(arguments + [changes])), text)

def test_a_small_price_is_rounded_once(t):
    _, a, b, _ = market(t)
    terms = {"mhz": [3620, 3640], "window": hours(0, 1000)}
    t.call("offer", a, terms, id = "P", licence = "L", price = "0.000125")
    t.equal(t.call("lease", b, terms, id = "1", offer = "P"), 3)

def test_refusals_name_their_cause(t):
    regulator, a, b, terms = market(t)
    refuses(t, "licence", [regulator, terms, {"id": "M"}], [
        ({"id": "L"}, ID_TAKEN, 'the licence id "L" is in use'),
        ({"owner": "aa"}, UNKNOWN, 'the owner "aa" is not a registered organisation'),
        ({"max_eirp": 200}, BAD_ARGUMENT, "max_eirp is 200, but must be at most 137"),
        ({"mhz": [1]}, BAD_ARGUMENT, "mhz is [1], but must be a pair [start, end]"),
        ({"mhz": [2, 1]}, BAD_ARGUMENT, "mhz [2, 1] does not end after its start"),
        ({"mhz": [0, 2001]}, BAD_ARGUMENT, "the width in MHz is 2001, but must be at most 2000"),
        ({"latitude": [-90000001, 0]}, BAD_ARGUMENT,
         "the start of latitude is -90000001, but must be at least -90000000"),
        ({"term": hours(-1, 0)}, IN_THE_PAST, "the term ended at 2030-01-01T00:00:00Z"),
        ({}, LICENCES_OVERLAP, "the licence overlaps licence L"),
    ])
    part = {"id": "P", "mhz": [3620, 3630], "window": hours(1, 3)}
    offer = dict(part, licence = "L", price = "1")
    refuses(t, "offer", [a, offer], [
        ({"licence": "X"}, UNKNOWN, 'there is no licence "X"'),
        ({"price": "free"}, BAD_FORMAT, '"free" is not a decimal number such as 0.015'),
        ({"notice": 0}, BAD_ARGUMENT, "the notice in seconds is 0, but must be at least 1"),
        ({"cancel_bp": 10001}, BAD_ARGUMENT, "cancel_bp is 10001, but must be at most 10000"),
        ({"window": hours(-1, 0)}, IN_THE_PAST, "the window ended at 2030-01-01T00:00:00Z"),
        ({"mhz": [1, 2]}, OUTSIDE_LICENCE, "mhz [1, 2] is outside the licence's [3590, 3640]"),
        ({"window": hours(0, 1001)}, OUTSIDE_LICENCE,
         "window %r is outside the licence's %r" % (hours(0, 1001), hours(0, 1000))),
    ])
    t.call("offer", a, offer, window = hours(0, 2))
    t.advance(2 * HOUR)
    refuses(t, "lease", [a, part], [({"offer": "O"}, BAD_ARGUMENT, "a cannot lease its own spectrum")])
    refuses(t, "lease", [b, part, {"offer": "O"}], [
        ({"offer": "P"}, OUTSIDE_OFFER, 'the offer "P" ended at 2030-01-01T02:00:00Z'),
        ({"mhz": [3600, 3630]}, OUTSIDE_OFFER, "mhz [3600, 3630] is outside the offer's [3620, 3640]"),
        ({}, IN_THE_PAST, "the lease starts in the past, at 2030-01-01T01:00:00Z"),
    ])
    gateway, stay = t.service_key("a", "gateway"), {"id": "1", "offer": "O", "operator": "b", "mhz": [3620, 3621],
                                                    "expires": t.now() + HOUR}
    refuses(t, "admit", [gateway, stay], [
        ({"operator": "bb"}, UNKNOWN, 'the operator "bb" is not a registered organisation'),
        ({}, MISSING_ROLE, "one user that b appointed must sign, but 0 did"),
    ])
    for scope, text in [("x", "the scope \"x\" of the user's role is not a number of cents"),
                        ("99", "today's admissions would cost 120 cents, above the allowance of 99")]:
        refuses(t, "admit", [gateway, t.bare_key("b", "user", scope)], [(stay, ABOVE_ALLOWANCE, text)])
    refuses(t, "statement", [{"payer": "a", "payee": "b", "month": "2030-01"}], [
        ({"month": "January"}, BAD_FORMAT, '"January" is not a month such as 2030-01'),
        ({"payee": "bb"}, UNKNOWN, '"bb" is not a registered organisation'),
    ])
    t.call("revoke", regulator, licence = "L")
    refuses(t, "revoke", [regulator], [({"licence": "L"}, ALREADY_ENDED, 'the licence "L" is revoked already')])
    refuses(t, "offer", [a, offer], [({"id": "Q"}, REVOKED, 'the licence "L" is revoked')])
