"""Tests of circulation.star."""

load("lib.star", "BAD_AMOUNT", "BAD_FORMAT", "DAY", "MISSING_ROLE", "time_of")

def holder(t):
    """Has "one" publish the dataset "air" and the personal dataset "trips". It returns the administrator and the gateway."""
    t.deploy(deputy = t.organisation("court"), issuer = "agency", cap = 1000)
    regulator = t.service_key(t.organisation("agency", "regulator"), "regulator")
    t.call("grade", regulator, id = "open", price = "400", personal = False)
    t.call("grade", regulator, id = "private", price = "0", personal = True)
    t.refused(ID_TAKEN, "grade", regulator, id = "private", price = "0", personal = False)
    t.call("issue", t.service_key("agency", "issuer"), organisation = t.organisation("two"), amount = 1000)
    administrator, gateway = t.service_key("one", "administrator"), t.device("one", "gateway")
    t.call("publish", administrator, gateway, sample("air"))
    t.call("publish", administrator, gateway, dict(sample("trips"), grade = "private", scope = "location"))
    return administrator, gateway

def sample(id):
    return {"id": id, "title": "A sample", "grade": "open", "rows": 1000, "digest": sha256(id)}

def release(dataset, basis):
    return {"dataset": dataset, "digest": sha256(dataset), "recipient": "two", "purpose": "study", "basis": basis, "reference": "1"}

def test_a_digest_has_one_owner_and_a_lineage(t):
    administrator, gateway = holder(t)
    other, other_gateway = t.service_key("two", "administrator"), t.device("two", "gateway")
    t.refused(DUPLICATE_DIGEST, "publish", other, other_gateway, dict(sample("air"), id = "copy"))
    t.refused(MISSING_ROLE, "publish", other, gateway, sample("new"))
    t.refused(BAD_ARGUMENT, "publish", other, other_gateway, sample("new"), parent = "air")
    t.call("publish", administrator, gateway, sample("air-2"), parent = "air")
    t.call("publish", other, other_gateway, sample("forecast"), source = "air-2")
    t.equal([d["id"] for d in t.query("lineage", digest = sha256("forecast"))], ["forecast", "air-2", "air"])

def test_a_purchase_is_refunded_only_until_it_is_provided(t):
    _, gateway = holder(t)
    buyer = t.service_key("two", "buyer")
    t.refused(NEEDS_CONSENT, "buy", buyer, id = "0", dataset = "trips")
    t.call("buy", buyer, id = "0", dataset = "air")
    t.call("buy", buyer, id = "1", dataset = "air")
    t.refused(MISSING_ROLE, "refund", t.service_key("one", "buyer"), purchase = "0")
    t.call("refund", buyer, purchase = "0")
    t.refused(WRONG_STATE, "provide", gateway, dict(release("air", "purchase"), reference = "0"))
    t.refused(NOT_COVERED, "provide", gateway, dict(release("air", "purchase"), recipient = "agency"))
    t.refused(NEEDS_CONSENT, "provide", gateway, release("trips", "purchase"))
    t.refused(ALTERED, "provide", gateway, dict(release("air", "purchase"), digest = sha256("other")))
    t.refused(MISSING_ROLE, "provide", t.device("two", "gateway"), release("air", "purchase"))
    t.refused(BAD_RECIPIENT, "provide", gateway, release("air", "purchase"), certificate = t.device("one", activated_by = "one").certificate)
    t.call("provide", gateway, release("air", "purchase"))
    t.refused(WRONG_STATE, "refund", buyer, purchase = "1")
    t.call("confirm", buyer, purchase = "1")
    t.refused(WRONG_STATE, "confirm", buyer, purchase = "1")
    t.equal([t.query("points", organisation = name) for name in ("one", "two")], [400, 600])

def test_no_silent_party_keeps_the_price_in_escrow(t):
    _, gateway = holder(t)
    buyer, regulator = t.service_key("two", "buyer"), t.service_key("agency", "regulator")
    deputy = t.service_key("court", "arbiter")
    for id, disputed, wait, paid in [("1", False, REVIEW, 400), ("2", True, ARBITRATION, 200), ("3", True, 0, 0)]:
        t.call("buy", buyer, id = id, dataset = "air")
        t.refused(WRONG_STATE, "confirm", buyer, purchase = id)
        t.call("provide", gateway, release("air", "purchase"), reference = id)
        if disputed:
            t.refused(MISSING_ROLE, "dispute", gateway, purchase = id)
            t.call("dispute", buyer, purchase = id)
            t.refused(WRONG_TIME, "resolve", deputy, purchase = id, refund = 0)
        t.refused(WRONG_STATE if disputed else WRONG_TIME, "collect", gateway, purchase = id)
        t.advance(wait)
        t.refused(WRONG_STATE if disputed else WRONG_TIME, "dispute", buyer, purchase = id)
        t.refused(MISSING_ROLE if disputed else WRONG_STATE, "resolve", buyer, purchase = id, refund = 400)
        if disputed:
            t.refused(WRONG_STATE, "collect", buyer, purchase = id)
            t.equal(t.call("resolve", deputy if wait else regulator, purchase = id, refund = 400 - paid), [paid])
        else:
            t.equal(t.call("collect", gateway, purchase = id), [paid])
    t.refused(WRONG_STATE, "provide", gateway, release("air", "purchase"), reference = "3")
    t.equal([t.query("points", organisation = name) for name in ("one", "two")], [600, 400])

def test_a_dataset_can_be_withdrawn(t):
    administrator, gateway = holder(t)
    other = [t.service_key("two", "administrator"), t.device("two", "gateway")]
    t.refused(MISSING_ROLE, "withdraw", other[0], dataset = "air")
    t.call("withdraw", administrator, dataset = "air")
    t.refused(WITHDRAWN, "provide", gateway, release("air", "purchase"))
    t.refused(DUPLICATE_DIGEST, "publish", other[0], other[1], sample("air"), id = "copy")
    t.call("publish", administrator, gateway, sample("air"), id = "again")
    t.call("withdraw", t.service_key("agency", "regulator"), dataset = "again")
    t.refused(WITHDRAWN, "withdraw", administrator, dataset = "again")
    t.refused(DUPLICATE_DIGEST, "publish", administrator, gateway, sample("air"), id = "copy")
    t.refused(BAD_ARGUMENT, "publish", other[0], other[1], sample("air"), id = "copy", scope = "location")
    t.call("publish", other[0], other[1], sample("air"), id = "copy")
    t.equal([d["id"] for d in t.query("catalogue", owner = "one")], ["trips"])

def test_a_consent_covers_only_its_terms(t):
    _, gateway = holder(t)
    grant = {"pseudonym": b"alice", "provider": "one", "recipients": ["two"], "scope": "location", "purpose": "study", "start": t.now(),
             "end": t.now() + 1, "withdrawn": False}
    for field, value, code in [("withdrawn", True, CONSENT_NOT_LIVE), ("end", t.now(), CONSENT_NOT_LIVE), ("purpose", "ads", WRONG_PURPOSE),
                               ("provider", "two", NOT_COVERED), ("recipients", ["one"], NOT_COVERED), ("scope", "calls", NOT_COVERED),
                               ("pseudonym", b"bob", NOT_COVERED)]:
        t.put("grant/1", dict(grant.items() + [(field, value)]), contract = "consent")
        t.refused(code, "provide", gateway, release("trips", "consent"), subject = b"alice")
        t.equal(t.query("consent_valid", consent = "1"), code != CONSENT_NOT_LIVE)
    t.put("grant/1", grant, contract = "consent")
    t.call("provide", gateway, release("trips", "consent"), subject = b"alice")
    t.equal(len(t.query("provisions", dataset = "trips")), 1)
    t.equal(t.query("provisions", consent = "1"), t.query("provisions", dataset = "trips"))

def test_a_request_needs_two_other_approvers(t):
    _, gateway = holder(t)
    staff, head, security = t.bare_key("one", "staff", "sales"), t.bare_key("one", "head", "sales"), t.bare_key("one", "security")
    t.appoint(staff, "one", "head", "sales")
    t.appoint(head, "one", "security")
    t.call("request", staff, id = "1", dataset = "air", recipient = "two", purpose = "study")
    t.refused(SELF_APPROVAL, "approve", staff, request = "1")
    t.refused(MISSING_ROLE, "approve", security, request = "1")
    t.refused(MISSING_ROLE, "approve", t.bare_key("one", "head", "legal"), request = "1")
    t.call("approve", head, request = "1")
    t.refused(SELF_APPROVAL, "approve", head, request = "1")
    t.refused(WRONG_STATE, "provide", gateway, release("air", "request"))
    t.call("approve", security, request = "1")
    t.refused(WRONG_PURPOSE, "provide", gateway, dict(release("air", "request"), purpose = "ads"))
    t.call("provide", gateway, release("air", "request"))
    t.refused(MISSING_ROLE, "cancel", t.bare_key("one", "staff", "sales"), request = "1")
    t.call("cancel", security, request = "1")
    t.refused(WRONG_STATE, "approve", t.bare_key("one", "security"), request = "1")
    t.refused(WRONG_STATE, "provide", gateway, release("air", "request"))

def test_a_rival_cannot_claim_a_dataset(t):
    administrator, gateway = holder(t)
    submitter = t.appoint(t.service_key("one"), "two", "administrator")
    t.appoint(gateway, "two", "gateway")
    t.call("publish", submitter, administrator, gateway, sample("new"))
    t.equal(t.query("describe", dataset = "new")["owner"], "one")
    t.refused(MISSING_ROLE, "buy", t.appoint(submitter, "two", "buyer"), id = "1", dataset = "air")

def refuses(t, name, arguments, cases):
    """Checks the code and the text of a refusal for each change to the arguments."""
    for changes, code, text in cases:
        t.equal(t.refused(code, name, *(arguments + [changes])), text)

def test_a_small_price_is_rounded_once(t):
    administrator, gateway = holder(t)
    t.call("grade", t.service_key("agency", "regulator"), id = "bulk", price = "0.000125", personal = False)
    for id, rows, want in [("a", 3999999, 0), ("b", 4000000, 1), ("c", 1000000000000, 125000)]:
        t.equal(t.call("publish", administrator, gateway, sample(id), grade = "bulk", rows = rows), want)

def test_refusals_of_a_listing(t):
    administrator, gateway = holder(t)
    grade = {"id": "open", "price": "1", "personal": False}
    refuses(t, "grade", [t.service_key("agency", "regulator"), grade], [
        ({"id": ""}, BAD_ARGUMENT, "the id is empty"),
        ({"id": "a b"}, BAD_ARGUMENT,
         'the id "a b" must consist of letters and digits, with any hyphens and underscores'),
        ({"price": "0,5"}, BAD_FORMAT, '"0,5" is not a decimal number such as 0.015'),
        ({"price": "1e-13"}, BAD_FORMAT, "1e-13 has more than 12 decimals"),
        ({"price": "-1"}, BAD_AMOUNT, "the price -1 is negative"),
        ({"price": "1e9"}, BAD_AMOUNT, "the price 1e9 is not below 1000000000"),
        ({"personal": True}, BAD_ARGUMENT, "personal data is not sold, so its price must be 0, not 1"),
        ({"id": "private"}, ID_TAKEN, 'personal is True for the grade "private", and cannot change'),
    ])
    abroad = t.service_key(t.organisation("abroad", "regulator"), "regulator")
    refuses(t, "grade", [abroad], [(grade, ID_TAKEN, 'the grade "open" belongs to agency')])
    payee = {"organisation": "two", "share": 6000}
    refuses(t, "publish", [administrator, gateway, sample("new")], [
        ({"id": "air"}, ID_TAKEN, 'the dataset id "air" is in use'),
        ({"grade": "opne"}, UNKNOWN, 'there is no grade "opne"'),
        ({"title": "x" * 129}, BAD_ARGUMENT, "the title has 129 bytes, but may have at most 128"),
        ({"grade": "private", "scope": "s", "payees": [payee]}, BAD_ARGUMENT,
         'the grade "private" is personal, so the dataset has no payees'),
        ({"scope": "s"}, BAD_ARGUMENT, 'the grade "open" is not personal, so the dataset cannot have the scope "s"'),
        ({"rows": 0}, BAD_ARGUMENT, "rows is 0, but must be at least 1"),
        ({"digest": b"abc"}, BAD_ARGUMENT, "the digest has 3 bytes, but must have 32"),
        ({"payees": [payee] * 9}, BAD_ARGUMENT, "the number of payees is 9, but must be at most 8"),
        ({"payees": [payee] * 2}, BAD_AMOUNT, "the sum of the shares is 12000, but must be at most 10000"),
        ({"payees": [dict(payee, share = -1)]}, BAD_AMOUNT, "a share is -1, but must be at least 0"),
        ({"payees": [dict(payee, organisation = "tow")]}, UNKNOWN, 'the payee "tow" is not a registered organisation'),
        ({"parent": "a", "source": "b"}, BAD_ARGUMENT,
         'the dataset has the parent "a", so it cannot also have the source "b"'),
        ({"digest": sha256("air")}, DUPLICATE_DIGEST, 'the digest is already published as the dataset "air"'),
    ])
    refuses(t, "publish", [administrator], [(sample("new"), MISSING_ROLE, "a gateway device of one must sign")])
    bare = t.bare_key("one", "gateway")
    refuses(t, "publish", [administrator, bare], [
        (sample("new"), MISSING_ROLE,
         "the gateway key %s is not a device of this channel; publish or import it" % bare.key.hex()),
    ])
    refuses(t, "publish", [t.service_key("two", "administrator"), t.device("two", "gateway"), sample("new")], [
        ({"parent": "air"}, BAD_ARGUMENT, 'the parent "air" belongs to one, not to two'),
    ])
    refuses(t, "provisions", [], [
        ({}, BAD_ARGUMENT, "name a dataset or a consent"),
        ({"dataset": "a", "consent": "b"}, BAD_ARGUMENT, 'name the dataset "a" or the consent "b", but not both'),
    ])

def test_refusals_of_a_sale(t):
    administrator, gateway = holder(t)
    buyer, order = t.service_key("two", "buyer"), {"id": "1", "dataset": "air"}
    refuses(t, "buy", [buyer, order],
            [({"dataset": "trips"}, NEEDS_CONSENT,
              'the dataset "trips" is personal, so it is released only under a consent')])
    t.call("buy", buyer, order)
    t.call("request", t.bare_key("one", "staff", "sales"), order, recipient = "two", purpose = "study")
    refuses(t, "confirm", [buyer],
            [({"purchase": "1"}, WRONG_STATE, 'the purchase "1" is escrowed, not provided or disputed')])
    refuses(t, "approve", [buyer],
            [({"request": "1"}, MISSING_ROLE, 'the call needs a signer to which one gave the role head for "sales"')])
    refuses(t, "provide", [gateway, release("air", "purchase")], [
        ({"reference": ""}, BAD_ARGUMENT, "the reference is empty"),
        ({"basis": "gift"}, BAD_ARGUMENT, 'the basis is "gift", but must be one of: purchase, request'),
        ({"basis": "request"}, WRONG_STATE, 'the request "1" is requested, not approved'),
        ({"subject": b"x"}, BAD_ARGUMENT, 'the dataset "air" is not personal, so it has no subject'),
        ({"recipient": "three"}, NOT_COVERED, 'the purchase names the buyer "two", not "three"'),
        ({"dataset": "trips"}, NEEDS_CONSENT, 'the dataset is personal, so the basis must be consent, not "purchase"'),
        ({"digest": sha256("x")}, ALTERED, 'the file differs from the one that was published as "air"'),
        ({"certificate": b"x"}, BAD_RECIPIENT,
         "the certificate with the SHA-256 %s is not published" % sha256("x").hex()),
    ])
    t.call("withdraw", administrator, dataset = "air")
    refuses(t, "buy", [buyer, order], [({"id": "2"}, WITHDRAWN, 'the owner has withdrawn the dataset "air"')])

def test_refusals_of_a_consent(t):
    _, gateway = holder(t)
    grant = {"pseudonym": b"alice", "provider": "one", "recipients": ["two"], "scope": "location", "purpose": "study",
             "start": t.now(), "end": t.now() + 9, "withdrawn": False}
    for changes, code, text in [
        (None, CONSENT_NOT_LIVE, 'there is no consent "1"'),
        ({"withdrawn": True}, CONSENT_NOT_LIVE, 'the consent "1" is withdrawn'),
        ({"start": t.now() + 1}, CONSENT_NOT_LIVE, 'the consent "1" begins at 2030-01-01T00:00:01Z'),
        ({"end": t.now() - 1}, CONSENT_NOT_LIVE, 'the consent "1" expired at 2029-12-31T23:59:59Z'),
        ({"provider": "two"}, NOT_COVERED, 'the consent names the provider "two", not "one"'),
        ({"recipients": []}, NOT_COVERED, 'the consent does not name the recipient "two"'),
        ({"scope": "calls"}, NOT_COVERED, 'the consent names the scope "calls", not "location"'),
        ({"purpose": "ads"}, WRONG_PURPOSE, 'the consent names the purpose "ads", not "study"'),
        ({"pseudonym": b"bob"}, NOT_COVERED, "the consent \"1\" is not that of the dataset's subject"),
    ]:
        if changes:
            t.put("grant/1", dict(grant.items() + changes.items()), contract = "consent")
        refuses(t, "provide", [gateway, release("trips", "consent")], [({"subject": b"alice"}, code, text)])

def provided(t, id, gateway, dataset = "air"):
    """Has "two" buy a dataset, which the owner then provides. It returns the buyer."""
    t.put("points/balance/two", 400)
    buyer = t.service_key("two", "buyer")
    t.call("buy", buyer, id = id, dataset = dataset)
    t.call("provide", gateway, release(dataset, "purchase"), reference = id)
    return buyer

def test_the_review_does_not_run_out_for_a_seller_that_can_halt(t):
    administrator, gateway = holder(t)
    t.call("publish", administrator, gateway, sample("shared"),
           payees = [{"organisation": t.organisation("payee"), "share": 1}])
    regulator, many = t.service_key("agency", "regulator"), "one two payee agency"

    # The members at the start of the review, in its middle, and from its end on.
    for i, (history, binding) in enumerate([
        ([many, many, many], True),
        (["two agency"] * 3, True),
        ([many, many, "one two"], True),
        (["one two"] * 3, False),
        (["payee two"] * 3, False),
        (["one two", many, many], False),
        ([many, "one two", many], False),
    ]):
        t.members(*history[0].split())
        t.advance(1)
        late, silent = "late%d" % i, "silent%d" % i
        buyer = provided(t, late, gateway, "shared")
        provided(t, silent, gateway, "shared")
        for members in history[1:]:
            t.refused(WRONG_STATE, "resolve", regulator, purchase = silent, refund = 0)
            t.advance(REVIEW // 2)
            t.members(*members.split())
        t.advance(DAY)
        if binding:
            t.refused(WRONG_TIME, "dispute", buyer, purchase = late)
            t.refused(WRONG_STATE, "resolve", regulator, purchase = silent, refund = 400)
            t.call("collect", gateway, purchase = silent)
        else:
            t.refused(WRONG_TIME, "collect", gateway, purchase = late)
            t.call("dispute", buyer, purchase = late)
            t.call("resolve", regulator, purchase = silent, refund = 0)

def test_the_deputy_ends_what_the_regulator_leaves(t):
    _, gateway = holder(t)
    deputy = t.service_key("court", "arbiter")
    for id, members, disputed, decides in [("1", "one two", True, True), ("2", "one two", False, True),
                                           ("3", "one court", True, False)]:
        t.members(*members.split())
        buyer = provided(t, id, gateway)
        t.advance(REVIEW)
        if disputed:
            t.call("dispute", buyer, purchase = id)
        t.advance(ARBITRATION - 1)
        t.equal(t.refused(WRONG_TIME, "resolve", deputy, purchase = id, refund = 0),
                "the deputy can resolve the purchase from %s; until then only agency can" % time_of(t.now() + 1))
        t.advance(1)
        if decides:
            t.call("resolve", deputy, purchase = id, refund = 0)
        else:
            t.equal(t.refused(NO_ARBITER, "resolve", deputy, purchase = id, refund = 0),
                    "the deputy court could halt the channel, so only agency can resolve the purchase")

def test_no_party_is_its_own_arbiter(t):
    administrator, gateway = holder(t)
    t.call("grade", t.service_key(t.organisation("one", "regulator"), "regulator"), id = "own", price = "400",
           personal = False)
    t.call("publish", administrator, gateway, sample("own"), grade = "own")
    for deputy in [None, "one", "two", "cuort"]:
        t.deploy(deputy = deputy, issuer = "agency", cap = 1000)
        t.refused(NO_ARBITER, "buy", t.service_key("two", "buyer"), id = "1", dataset = "own")
    t.deploy(deputy = "court", issuer = "agency", cap = 1000)
    t.call("dispute", provided(t, "1", gateway, "own"), purchase = "1")
    t.refused(MISSING_ROLE, "resolve", t.service_key("one", "regulator"), purchase = "1", refund = 0)
    t.call("resolve", t.service_key("court", "arbiter"), purchase = "1", refund = 400)

    t.deploy(deputy = "two", issuer = "agency", cap = 1000)
    t.call("dispute", provided(t, "2", gateway), purchase = "2")
    t.advance(400 * DAY)
    t.equal(t.refused(NO_ARBITER, "resolve", t.service_key("two", "arbiter"), purchase = "2", refund = 400),
            "the deputy two is a party to the purchase, so it cannot resolve it")

def test_a_seller_cannot_disqualify_an_arbiter(t):
    administrator, gateway = holder(t)
    refuses(t, "publish", [administrator, gateway, sample("new")], [
        ({"payees": [{"organisation": name, "share": share}]}, NO_ARBITER,
         name + " resolves the disputes about this dataset, so it cannot be a payee")
        for name in ["agency", "court"]
        for share in [0, 1, 5000]
    ])

def test_a_recipient_names_its_imported_devices(t):
    _, gateway = holder(t)
    provided(t, "1", gateway)
    terms = {"dataset": "air", "purpose": "study", "basis": "purchase", "reference": "1"}
    for holder_name, by, name, allowed in [("", "two", "recipient", True), ("", "one", "recipient", False),
                                           ("", "two", "buyer", False),
                                           ("two", "two", "recipient", False)]:
        certificate = t.appoint(t.device(holder_name), by, name).certificate
        if allowed:
            t.equal(t.query("may_fetch", terms, certificate = certificate), "two")
            t.call("provide", gateway, release("air", "purchase"), certificate = certificate)
        else:
            t.refused(BAD_RECIPIENT, "may_fetch", terms, certificate = certificate)
            t.refused(BAD_RECIPIENT, "provide", gateway, release("air", "purchase"), certificate = certificate)

def test_a_marked_listing_and_its_releases(t):
    administrator, gateway = holder(t)
    mark = {"column": "pm25", "tolerance": "0.5"}
    marked = dict(sample("new"), marks = [mark], mark_key = sha256("key"))
    refuses(t, "publish", [administrator, gateway, marked], [
        ({"grade": "private", "scope": "s"}, BAD_ARGUMENT,
         'the grade "private" is personal, and such data is never marked'),
        ({"rows": 199}, BAD_ARGUMENT, "the number of rows of a marked table is 199, but must be at least 200"),
        ({"mark_key": b""}, BAD_ARGUMENT, "mark_key has 0 bytes, but must have 32"),
        ({"marks": [dict(mark, tolerance = "0.0")]}, BAD_ARGUMENT,
         'the tolerance "0.0" is not a positive decimal number'),
        ({"marks": [dict(mark, tolerance = "-1")]}, BAD_ARGUMENT,
         'the tolerance "-1" is not a positive decimal number'),
    ])
    t.call("publish", administrator, gateway, marked)
    t.call("buy", t.service_key("two", "buyer"), id = "1", dataset = "new")
    t.call("buy", t.service_key("two", "buyer"), id = "2", dataset = "air")
    t.refused(BAD_ARGUMENT, "provide", gateway, release("new", "purchase"))
    t.refused(BAD_ARGUMENT, "provide", gateway, release("air", "purchase"), reference = "2", copy = sha256("copy"))
    t.call("provide", gateway, release("new", "purchase"), copy = sha256("copy"))
    t.equal(t.query("provisions", dataset = "new")[0]["copy"], sha256("copy"))

def querier(t, organisation):
    """Returns the id of a new registered key with the role querier."""
    key = t.bare_key(organisation, "querier")
    t.call("register_querier", t.service_key(organisation), key, organisation = organisation)
    return key.key

def test_an_inquiry_serves_only_its_regulator_until_it_ends(t):
    _, gateway = holder(t)
    regulator, inquiry = t.service_key("agency", "regulator"), {"id": "1", "scope": "location", "purpose": "fraud"}
    t.refused(MISSING_ROLE, "inquire", t.service_key("two", "regulator"), inquiry, end = t.now() + DAY)
    t.refused(BAD_ARGUMENT, "inquire", regulator, inquiry, end = t.now() + LONGEST_INQUIRY + 1)
    t.refused(BAD_ARGUMENT, "inquire", regulator, inquiry, end = t.now() + DAY, purpose = "")
    t.call("inquire", regulator, inquiry, end = t.now() + DAY)
    t.refused(MISSING_ROLE, "end_inquiry", gateway, inquiry = "1")
    terms = {"provider": "one", "key": querier(t, "agency"), "organisation": "agency", "inquiry": "1"}
    t.refused(NOT_COVERED, "may_query", terms, key = querier(t, "two"), organisation = "two")
    t.refused(UNKNOWN, "may_query", terms, inquiry = "2")
    t.equal(t.query("may_query", terms), {"regulator": "agency", "scope": "location", "purpose": "fraud"})
    t.advance(DAY)
    t.refused(WRONG_TIME, "may_query", terms)

def test_a_query_needs_a_consent_for_its_provider_and_recipient(t):
    holder(t)
    id = "0" * 32
    terms = {"provider": "one", "key": querier(t, "two"), "organisation": "two", "consent": id}
    permit = {"pseudonym": b"alice", "operator": "one", "scope": "location", "purpose": "study"}
    grant = dict(permit, provider = "one", recipients = ["two"], start = t.now(), end = t.now() + 1, withdrawn = False)
    for change in [("withdrawn", True), ("start", t.now() + 1), ("end", t.now()), ("provider", "two"),
                   ("recipients", ["one"])]:
        t.put("grant/" + id, dict(grant.items() + [change]), contract = "consent")
        t.equal(t.query("may_query", terms), None)
    t.put("grant/" + id, grant, contract = "consent")
    t.equal(t.query("may_query", terms), permit)
    unregistered = t.bare_key("two", "querier").key
    t.equal(t.refused(MISSING_ROLE, "may_query", terms, key = unregistered),
            "the key %s is not registered; call register_querier with it" % unregistered.hex())
    t.refused(MISSING_ROLE, "register_querier", t.service_key("one", "querier"), organisation = "two")

def test_refusals_of_an_arbiter(t):
    holder(t)
    for deputy, buyer, text in [
        (None, "agency", "the regulator agency is a party; deploy the contract with an outsider as deputy"),
        ("one", "agency", "the arbiter one is a party, but must be a third organisation"),
        ("cuort", "two", "the contract's deputy \"cuort\" is not a registered organisation; deploy it with another"),
    ]:
        t.deploy(deputy = deputy, issuer = "agency", cap = 1000)
        refuses(t, "buy", [t.service_key(buyer, "buyer")], [({"id": "1", "dataset": "air"}, NO_ARBITER, text)])
