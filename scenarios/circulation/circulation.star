"""Lets a data holder release data only against payment, consent or internal approval, and records which it was.

The data stays off the ledger. Each organisation has an account of points. People give and withdraw their consent in
the contract "consent", with its commands grant and withdraw_grant.
"""

load("lib.star", "DAY", "MISSING_ROLE", "acting_for", "balance", "contains", "escrow_points")
load("lib.star", "issue_points", "release_points", "require_role", "role", "shares", "signers_with")
load("lib.star", "line_amount", "parse_price", "require_arbiter", "require_certificate", "require_choice")
load("lib.star", "require_hash", "require_organisation", "require_range", "require_text", "time_of")
load("lib.star", "timed_out", "uses_device")

# issuer is the organisation that issues points, and cap is the most that it can ever issue. deputy is an organisation
# that resolves the disputes which a regulator leaves open.
PARAMETERS = parameters(issuer = str, cap = int, deputy = optional(str))

BAD_ARGUMENT = 1
ID_TAKEN = 2
UNKNOWN = 3
DUPLICATE_DIGEST = 4
NEEDS_CONSENT = 5
CONSENT_NOT_LIVE = 6
WRONG_PURPOSE = 7
NOT_COVERED = 8
SELF_APPROVAL = 9
WRONG_STATE = 10
ALTERED = 11
BAD_RECIPIENT = 12
WRONG_TIME = 13
WITHDRAWN = 14
NO_ARBITER = 15

REVIEW = 7 * DAY  # from the first release, for the buyer to confirm or dispute
ARBITRATION = 30 * DAY  # from a dispute, for the regulator to resolve it before the deputy may

MIN_MARKED_ROWS = 200  # package watermark derives this number
LONGEST_INQUIRY = 366 * DAY

def check_id(id):
    require_text(BAD_ARGUMENT, "the id", id, 40)
    valid = id.replace("-", "").replace("_", "").isalnum()
    require(valid, BAD_ARGUMENT, "the id %r must consist of letters and digits, with any hyphens and underscores" % id)

def check_text(name, text):
    require_text(BAD_ARGUMENT, "the " + name, text, 128)

def new_key(kind, id):
    check_id(id)
    require(not state.get(kind + "/" + id), ID_TAKEN, "the %s id %r is in use" % (kind, id))
    return kind + "/" + id

def find(kind, id):
    return require(state.get(kind + "/" + id), UNKNOWN, "there is no %s %r" % (kind, id))

def require_gateway(owner):
    gateways = signers_with("gateway", by = owner)
    require(gateways, MISSING_ROLE, "a gateway device of %s must sign" % owner)
    require(any([s.device for s in gateways]), MISSING_ROLE,
            "the gateway key %s is not a device of this channel; publish or import it" % gateways[0].key.hex())

def issue(organisation, amount):
    """Issues points to an organisation. The issuer signs."""
    require_role("issuer", by = PARAMETERS.issuer)
    require_organisation(UNKNOWN, "the recipient", organisation)
    issue_points(organisation, amount, PARAMETERS.cap)

command(issue, organisation = str, amount = int)

def grade(id, price, personal):
    """Defines a grade of data and its price, a decimal number of points per 1,000 rows. A regulator signs.

    The same regulator can change the price for later publications, but not whether the grade is personal.
    """
    regulator = acting_for("regulator", kind = "regulator")
    check_id(id)
    units = parse_price(price)
    require(not (personal and units), BAD_ARGUMENT, "personal data is not sold, so its price must be 0, not " + price)
    old = state.get("grade/" + id)
    if old:
        require(old["regulator"] == regulator, ID_TAKEN, "the grade %r belongs to %s" % (id, old["regulator"]))
        require(old["personal"] == personal, ID_TAKEN,
                "personal is %s for the grade %r, and cannot change" % (old["personal"], id))
    state.put("grade/" + id, {"id": id, "regulator": regulator, "price": price, "personal": personal})

command(grade, id = str, price = str, personal = bool)

def may_publish(owner, digest):
    """Reports whether a digest is free. An owner that withdraws a dataset keeps the digest, and a regulator takes it away."""
    old = state.get("dataset/" + state.get("digest/" + digest.hex(), ""))
    return not old or old["withdrawn_by"] == ("owner" if old["owner"] == owner else "regulator")

def check_marks(graded, rows, marks, mark_key):
    require(not graded["personal"], BAD_ARGUMENT,
            "the grade %r is personal, and such data is never marked" % graded["id"])
    require_range(BAD_ARGUMENT, "the number of rows of a marked table", rows, MIN_MARKED_ROWS)
    require_range(BAD_ARGUMENT, "the number of marked columns", len(marks), 1, 8)
    require_hash(BAD_ARGUMENT, "mark_key", mark_key)
    for mark in marks:
        check_text("marked column", mark["column"])
        tolerance = mark["tolerance"]
        require_text(BAD_ARGUMENT, "the tolerance", tolerance, 40)
        require(tolerance.replace(".", "", 1).isdigit() and tolerance.strip("0."), BAD_ARGUMENT,
                "the tolerance %r is not a positive decimal number" % tolerance)

def publish(id, title, grade, rows, digest, scope = "", payees = [], parent = "", source = "", subject_column = "",
            marks = [], mark_key = b""):
    """Publishes a dataset, and returns its price. The owner's data administrator and its gateway device sign.

    digest is the file's SHA-256, or a commitment to it if the data is personal. Personal data needs the scope that a
    consent must name. Each payee gets a share of a sale, in basis points, and the owner gets the rest. parent is the
    owner's previous version of the dataset. source is any dataset from which it was derived.

    Personal data about many people names the subject_column with their ids. Its digest is then the root of a Merkle
    tree of salted rows. marks lists the columns in which a watermark may change a value, and by how much. All other
    columns stay exact. mark_key is the SHA-256 of the watermark's key.
    """
    owner = acting_for("administrator")
    require_gateway(owner)
    key = new_key("dataset", id)
    graded = find("grade", grade)
    check_text("title", title)
    if graded["personal"]:
        check_text("scope", scope)
        require(not payees, BAD_ARGUMENT, "the grade %r is personal, so the dataset has no payees" % grade)
    require(graded["personal"] or not scope, BAD_ARGUMENT,
            "the grade %r is not personal, so the dataset cannot have the scope %r" % (grade, scope))
    require_range(BAD_ARGUMENT, "rows", rows, 1, (1 << 40) - 1)
    require_hash(BAD_ARGUMENT, "the digest", digest)
    require_range(BAD_ARGUMENT, "the number of payees", len(payees), 0, 8)
    shares(0, [payee["share"] for payee in payees])  # refuses shares that add up to more than the whole
    for payee in payees:
        name = payee["organisation"]
        require_organisation(UNKNOWN, "the payee", name)
        require(name not in (graded["regulator"], PARAMETERS.deputy), NO_ARBITER,
                "%s resolves the disputes about this dataset, so it cannot be a payee" % name)
    require(not (parent and source), BAD_ARGUMENT,
            "the dataset has the parent %r, so it cannot also have the source %r" % (parent, source))
    if parent:
        other = find("dataset", parent)["owner"]
        require(other == owner, BAD_ARGUMENT, "the parent %r belongs to %s, not to %s" % (parent, other, owner))
    if source:
        find("dataset", source)
    if subject_column:
        require(graded["personal"], BAD_ARGUMENT,
                "the grade %r is not personal, so the dataset has no subject column" % grade)
        check_text("subject column", subject_column)
    if marks or mark_key:
        check_marks(graded, rows, marks, mark_key)
    require(may_publish(owner, digest), DUPLICATE_DIGEST,
            "the digest is already published as the dataset %r" % state.get("digest/" + digest.hex()))
    price = line_amount(graded["price"], rows, 1000)
    state.put("digest/" + digest.hex(), id)
    state.put(key, {"id": id, "owner": owner, "title": title, "grade": grade, "personal": graded["personal"], "scope": scope, "rows": rows,
                    "digest": digest, "price": price, "payees": payees, "parent": parent, "source": source,
                    "subject_column": subject_column, "marks": marks, "mark_key": mark_key,
                    "regulator": graded["regulator"], "withdrawn_by": None})
    emit("published", dataset = id)
    return price

command(publish, id = str, title = str, grade = str, rows = int, digest = bytes, scope = str,
        payees = [{"organisation": str, "share": int}], parent = str, source = str, subject_column = str,
        marks = [{"column": str, "tolerance": str}], mark_key = bytes)

def withdraw(dataset):
    """Stops all sales and releases of a dataset. The owner's data administrator or the grade's regulator signs."""
    record = find("dataset", dataset)
    if signers_with("regulator", by = record["regulator"], kind = "regulator"):
        record["withdrawn_by"] = "regulator"
    else:
        require_role("administrator", by = offered(dataset)["owner"])
        record["withdrawn_by"] = "owner"
    state.put("dataset/" + dataset, record)
    emit("withdrawn", dataset = dataset)

command(withdraw, dataset = str)

def offered(dataset):
    record = find("dataset", dataset)
    require(not record["withdrawn_by"], WITHDRAWN,
            "the %s has withdrawn the dataset %r" % (record["withdrawn_by"], dataset))
    return record

def non_personal(dataset):
    record = offered(dataset)
    require(not record["personal"], NEEDS_CONSENT,
            "the dataset %r is personal, so it is released only under a consent" % dataset)
    return record

def sellers(dataset):
    """Returns the organisations that a sale of a dataset pays."""
    return [dataset["owner"]] + [payee["organisation"] for payee in dataset["payees"]]

def arbiters(dataset, buyer):
    """Returns the regulator and the deputy of a purchase. Each is None unless it is a third organisation."""
    parties = sellers(dataset) + [buyer]
    names = [dataset["regulator"], PARAMETERS.deputy]
    return [name if name and name not in parties and pki.organisation(name) else None for name in names]

def buy(id, dataset):
    """Buys non-personal data and puts its price in escrow. A buyer signs."""
    buyer = acting_for("buyer")
    key = new_key("purchase", id)
    listed = non_personal(dataset)
    price, (regulator, _) = listed["price"], arbiters(listed, buyer)
    require(regulator or PARAMETERS.deputy, NO_ARBITER,
            "the regulator %s is a party; deploy the contract with an outsider as deputy" % listed["regulator"])
    require_arbiter(NO_ARBITER, regulator or PARAMETERS.deputy, sellers(listed) + [buyer], PARAMETERS.deputy)
    escrow_points(buyer, id, price)
    state.put(key, {"id": id, "dataset": dataset, "buyer": buyer, "price": price, "state": "escrowed", "deadline": None})
    return price

command(buy, id = str, dataset = str)

def purchase_in(id, *states):
    record = find("purchase", id)
    require(record["state"] in states, WRONG_STATE,
            "the purchase %r is %s, not %s" % (id, record["state"], " or ".join(states)))
    return record

def pay_out(record, refund):
    """Returns some points of a purchase to the buyer. It pays the rest to the owner and the payees, and returns their parts."""
    dataset = find("dataset", record["dataset"])
    parts = shares(record["price"] - refund, [payee["share"] for payee in dataset["payees"]])
    accounts = [record["buyer"]] + sellers(dataset)
    for account, part in zip(accounts, [refund] + parts):
        release_points(record["id"], account, part)
    refunded = record["state"] == "escrowed" or (refund and refund == record["price"])
    state.put("purchase/" + record["id"], dict(record, state = "refunded" if refunded else "paid", refund = refund, deadline = None))
    return parts

def confirm(purchase):
    """Pays for data that was provided, and returns the parts of the owner and the payees. The buyer signs."""
    record = purchase_in(purchase, "provided", "disputed")
    require_role("buyer", by = record["buyer"])
    return pay_out(record, 0)

command(confirm, purchase = str)

def refund(purchase):
    """Cancels a purchase whose data was not provided. The buyer signs."""
    record = purchase_in(purchase, "escrowed")
    require_role("buyer", by = record["buyer"])
    pay_out(record, record["price"])

command(refund, purchase = str)

def review_is_over(record):
    """Reports whether the buyer's silence counts as consent. It never does if a seller could halt the channel."""
    return timed_out(record["deadline"] - REVIEW, record["deadline"], sellers(find("dataset", record["dataset"])))

def dispute(purchase):
    """States that the data did not arrive as published. The buyer signs, within 7 days of the first release.

    There is no such limit if the owner or a payee could halt the channel during those days.
    """
    record = purchase_in(purchase, "provided")
    require_role("buyer", by = record["buyer"])
    require(not review_is_over(record), WRONG_TIME, "the time for a dispute ended at " + time_of(record["deadline"]))
    state.put("purchase/" + purchase, dict(record, state = "disputed", deadline = now() + ARBITRATION))
    emit("disputed", purchase = purchase)

command(dispute, purchase = str)

def require_resolver(record, end):
    """Refuses unless the regulator of a purchase has signed, or the deputy has and may replace it from the time end."""
    regulator, deputy = arbiters(find("dataset", record["dataset"]), record["buyer"])
    if regulator and signers_with("regulator", by = regulator, kind = "regulator"):
        return
    if not PARAMETERS.deputy or not signers_with("arbiter", by = PARAMETERS.deputy):
        require(regulator, MISSING_ROLE,
                "the regulator is a party to the purchase, so an arbiter of the deputy must sign")
        require_role("regulator", by = regulator, kind = "regulator")
    require(deputy, NO_ARBITER, "the deputy %s is a party to the purchase, so it cannot resolve it" % PARAMETERS.deputy)
    if regulator:
        require(end <= now(), WRONG_TIME,
                "the deputy can resolve the purchase from %s; until then only %s can" % (time_of(end), regulator))
        require(timed_out(end - ARBITRATION, end, [deputy]), NO_ARBITER,
                "the deputy %s could halt the channel, so only %s can resolve the purchase" % (deputy, regulator))

def resolve(purchase, refund):
    """Ends a dispute by returning so many points to the buyer, and paying out the rest.

    It also ends a purchase that is past its 7 days, and that cannot be collected. The grade's regulator signs, or after
    30 days an arbiter of the deputy. If the regulator is a party, only the deputy decides, and need not wait.
    """
    record = purchase_in(purchase, "disputed", "provided")
    end = record["deadline"]
    if record["state"] == "provided":
        require(end <= now(), WRONG_STATE, "the purchase is not disputed, and the buyer has until " + time_of(end))
        require(not review_is_over(record), WRONG_STATE, "the purchase is not disputed; call collect")
        end += ARBITRATION
    require_resolver(record, end)
    require_range(BAD_ARGUMENT, "the refund", refund, 0, record["price"])
    return pay_out(record, refund)

command(resolve, purchase = str, refund = int)

def collect(purchase):
    """Pays out a purchase that the buyer has not disputed in time. Anyone may call it."""
    record = purchase_in(purchase, "provided")
    require(now() >= record["deadline"], WRONG_TIME,
            "the purchase can be collected from " + time_of(record["deadline"]))
    require(review_is_over(record), WRONG_TIME,
            "a seller could halt the channel during the review, so the buyer must confirm or the regulator resolve")
    return pay_out(record, 0)

command(collect, purchase = str)

def identity(signer):
    return signer.device.id if signer.device else signer.key

def request(id, dataset, recipient, purpose):
    """Asks for approval to release non-personal data. A member of the owner's staff signs.

    The scope of their role is their department.
    """
    owner = non_personal(dataset)["owner"]
    staff = signers_with("staff", by = owner)
    require(len(staff) == 1, MISSING_ROLE, "one member of the staff of %s must sign, but %d did" % (owner, len(staff)))
    key = new_key("request", id)
    require_organisation(UNKNOWN, "the recipient", recipient)
    check_text("purpose", purpose)
    state.put(key, {"id": id, "dataset": dataset, "owner": owner, "recipient": recipient, "purpose": purpose, "state": "requested",
                    "department": role(staff[0], "staff", by = owner).scope, "signed": [identity(staff[0])]})

command(request, id = str, dataset = str, recipient = str, purpose = str)

def approve(request):
    """Approves a request. The department's head signs first, then security. Nobody signs a request twice."""
    record = find("request", request)
    require(record["state"] in ("requested", "endorsed"), WRONG_STATE,
            "the request %r is %s already" % (request, record["state"]))
    if record["state"] == "requested":
        name, scope, record["state"] = "head", record["department"], "endorsed"
    else:
        name, scope, record["state"] = "security", None, "approved"
    require_role(name, record["owner"], scope)
    approvers = signers_with(name, record["owner"], scope)
    others = [identity(s) for s in approvers if identity(s) not in record["signed"]]
    require(others, SELF_APPROVAL,
            "the signer with the role %s has signed the request %r before; another must approve" % (name, request))
    record["signed"].append(others[0])
    state.put("request/" + request, record)

command(approve, request = str)

def cancel(request):
    """Ends a request in any state, also after its approval. The requester, the department's head or security signs."""
    record = find("request", request)
    requester = record["signed"][0] in [identity(s) for s in signers_with("staff", record["owner"])]
    approver = signers_with("head", record["owner"], record["department"]) or signers_with("security", record["owner"])
    require(requester or approver, MISSING_ROLE,
            "only the requester or an approver can cancel the request %r" % request)
    state.put("request/" + request, dict(record, state = "cancelled"))

command(cancel, request = str)

def live(grant):
    return grant != None and not grant["withdrawn"] and contains([grant["start"], grant["end"]], now())

def check_covers(code, basis, field, named, wanted):
    if named != wanted:
        refuse(code, "the %s names the %s %r, not %r" % (basis, field, named, wanted))

def check_consent(id, dataset, recipient, purpose, subject):
    grant = state.read("consent", "grant/" + id)
    require(grant, CONSENT_NOT_LIVE, "there is no consent %r" % id)
    require(not grant["withdrawn"], CONSENT_NOT_LIVE, "the consent %r is withdrawn" % id)
    if now() < grant["start"]:
        refuse(CONSENT_NOT_LIVE, "the consent %r begins at %s" % (id, time_of(grant["start"])))
    if now() >= grant["end"]:
        refuse(CONSENT_NOT_LIVE, "the consent %r expired at %s" % (id, time_of(grant["end"])))
    check_covers(NOT_COVERED, "consent", "provider", grant["provider"], dataset["owner"])
    require(recipient in grant["recipients"], NOT_COVERED, "the consent does not name the recipient %r" % recipient)
    check_covers(NOT_COVERED, "consent", "scope", grant["scope"], dataset["scope"])
    check_covers(WRONG_PURPOSE, "consent", "purpose", grant["purpose"], purpose)

    # The message must not show whose data the dataset is.
    require(grant["pseudonym"] == subject, NOT_COVERED, "the consent %r is not that of the dataset's subject" % id)

def check_purchase(id, dataset, recipient):
    record = find("purchase", id)
    check_covers(NOT_COVERED, "purchase", "dataset", record["dataset"], dataset["id"])
    check_covers(NOT_COVERED, "purchase", "buyer", record["buyer"], recipient)
    require(record["state"] != "refunded", WRONG_STATE, "the purchase %r is refunded" % id)
    return record

def check_request(id, dataset, recipient, purpose):
    record = find("request", id)
    check_covers(NOT_COVERED, "request", "dataset", record["dataset"], dataset["id"])
    check_covers(NOT_COVERED, "request", "recipient", record["recipient"], recipient)
    require(record["state"] == "approved", WRONG_STATE, "the request %r is %s, not approved" % (id, record["state"]))
    check_covers(WRONG_PURPOSE, "request", "purpose", record["purpose"], purpose)

def check_basis(dataset, recipient, purpose, basis, reference, subject):
    """Refuses a release that its basis does not cover. It returns the purchase, if that is the basis."""
    check_text("purpose", purpose)
    require_text(BAD_ARGUMENT, "the reference", reference, 40)
    require(not dataset["subject_column"], NOT_COVERED,
            "the dataset %r is about many people, so query it by subject instead" % dataset["id"])
    if dataset["personal"]:
        require(basis == "consent", NEEDS_CONSENT,
                "the dataset is personal, so the basis must be consent, not %r" % basis)
        return check_consent(reference, dataset, recipient, purpose, subject)
    require(not subject, BAD_ARGUMENT, "the dataset %r is not personal, so it has no subject" % dataset["id"])
    if basis == "purchase":
        return check_purchase(reference, dataset, recipient)
    require_choice(BAD_ARGUMENT, "the basis", basis, ["purchase", "request"])
    return check_request(reference, dataset, recipient, purpose)

def user_of(certificate, basis, reference):
    """Returns the organisation that has activated a device.

    An imported device has no such user. It acts for the basis's recipient that gave it the role "recipient".
    """
    device = require_certificate(BAD_RECIPIENT, certificate)
    if device.holder:
        require(device.activated_by, BAD_RECIPIENT, "no organisation has activated the device " + device.key.hex())
        return device.activated_by
    candidates = recipients_under(basis, reference)
    users = [name for name in candidates if uses_device(name, device, "recipient")]
    require(users, BAD_RECIPIENT, "the imported device needs the role recipient from " + " or ".join(candidates))
    return users[0]

def recipients_under(basis, reference):
    """Returns the organisations that a basis names as recipients."""
    require_choice(BAD_ARGUMENT, "the basis", basis, ["consent", "purchase", "request"])
    if basis == "consent":
        grant = state.read("consent", "grant/" + reference)
        return require(grant, CONSENT_NOT_LIVE, "there is no consent %r" % reference)["recipients"]
    return [find(basis, reference)["buyer" if basis == "purchase" else "recipient"]]

def provide(dataset, digest, recipient, purpose, basis, reference, subject = b"", certificate = b"", copy = b""):
    """Records a release of data, and returns its number. The owner's gateway device signs before it sends anything.

    digest is computed anew from the file. basis is "consent", "purchase" or "request", and reference is its id. For
    personal data, subject is the key id of the person's pseudonym. certificate is that of the recipient's device.
    For a marked dataset, copy is the SHA-256 of the recipient's copy.
    """
    record = offered(dataset)
    require_gateway(record["owner"])
    user = user_of(certificate, basis, reference) if certificate else recipient
    require(user == recipient, BAD_RECIPIENT, "the device acts for %s, not for %r" % (user, recipient))
    purchase = check_basis(record, recipient, purpose, basis, reference, subject)
    require(digest == record["digest"], ALTERED, "the file differs from the one that was published as %r" % dataset)
    if record["marks"]:
        require_hash(BAD_ARGUMENT, "the digest of the marked copy", copy)
    require(record["marks"] or not copy, BAD_ARGUMENT,
            "the dataset %r is not marked, so a release has no copy" % dataset)
    if purchase and purchase["state"] == "escrowed":
        state.put("purchase/" + reference, dict(purchase, state = "provided", deadline = now() + REVIEW))
    number = state.get("count/" + dataset, 0) + 1
    provision = {"dataset": dataset, "number": number, "time": now(), "recipient": recipient, "purpose": purpose, "basis": basis,
                 "reference": reference, "copy": copy}
    state.put("count/" + dataset, number)
    state.put("provision/%s/%010d" % (dataset, number), provision)
    if basis == "consent":
        state.put("consent/%s/%s/%010d" % (reference, dataset, number), provision)
    return number

command(provide, dataset = str, digest = bytes, recipient = str, purpose = str, basis = str, reference = str, subject = bytes,
        certificate = bytes, copy = bytes)

def may_fetch(dataset, certificate, purpose, basis, reference, subject = b""):
    """Returns the organisation that uses a device, or refuses as provide would. A gateway asks before it reads the file."""
    recipient = user_of(certificate, basis, reference)
    check_basis(offered(dataset), recipient, purpose, basis, reference, subject)
    return recipient

query(may_fetch, dataset = str, certificate = bytes, purpose = str, basis = str, reference = str, subject = bytes)

def inquire(id, scope, purpose, end):
    """Records why a regulator queries the personal data of a scope without consent, until end. A regulator signs.

    The inquiry covers only datasets of the regulator's own grades. Nothing in it may identify a person.
    """
    regulator = acting_for("regulator", kind = "regulator")
    key = new_key("inquiry", id)
    check_text("scope", scope)
    check_text("purpose", purpose)
    require_range(BAD_ARGUMENT, "the end", end, now() + 1, now() + LONGEST_INQUIRY)
    state.put(key, {"id": id, "regulator": regulator, "scope": scope, "purpose": purpose, "start": now(), "end": end})

command(inquire, id = str, scope = str, purpose = str, end = int)

def end_inquiry(inquiry):
    """Ends an inquiry now. Its regulator signs."""
    record = find("inquiry", inquiry)
    require_role("regulator", by = record["regulator"], kind = "regulator")
    state.put("inquiry/" + inquiry, dict(record, end = min(record["end"], now())))

command(end_inquiry, inquiry = str)

def check_key(key, name, organisation):
    """Refuses a key that lacks a role. The key of the organisation's own or an imported device must also be valid."""
    require_hash(BAD_ARGUMENT, "the key id", key)
    require_organisation(UNKNOWN, "the organisation", organisation)
    require(pki.roles(key, name, organisation), MISSING_ROLE,
            "%s has not given the key %s the role %s" % (organisation, key.hex(), name))
    device = pki.device(key)
    if device and device.holder in (organisation, None):
        require(device.good, BAD_RECIPIENT, "the status of the device %s is not good" % key.hex())
        require(device.key == key, BAD_RECIPIENT, "the device has replaced its key " + key.hex())

def querier_key(organisation, key):
    return "querier/%s/%s" % (organisation, key.hex())

def register_querier(organisation):
    """Records that the signers have the role "querier" from an organisation. A key calls it once, before any query.

    A gateway can verify this record, but not a role. The record allows nothing once the role is withdrawn.
    """
    require_role("querier", by = organisation)
    for signer in signers_with("querier", by = organisation):
        state.put(querier_key(organisation, signer.key), True)

command(register_querier, organisation = str)

def may_query(provider, key, organisation, consent = "", inquiry = ""):
    """Returns what a key may see of a provider's personal data, or None if the consent does not cover the query.

    The organisation must have given the key the role "querier". Without a consent or an inquiry the subject asks, and
    the role is "person". No argument names the subject, so the provider must match the pseudonym to the subject itself.

    No command records a query. Its time and key would tell each provider which others were asked about the same person.
    """
    require(not (consent and inquiry), BAD_ARGUMENT,
            "name the consent %r or the inquiry %r, but not both" % (consent, inquiry))
    if not consent and not inquiry:
        check_key(key, "person", organisation)
        return {"pseudonym": key, "operator": organisation}
    check_key(key, "querier", organisation)
    require(state.get(querier_key(organisation, key)), MISSING_ROLE,
            "the key %s is not registered; call register_querier with it" % key.hex())
    if inquiry:
        record = find("inquiry", inquiry)
        check_covers(NOT_COVERED, "inquiry", "regulator", record["regulator"], organisation)
        require(now() < record["end"], WRONG_TIME, "the inquiry %r ended at %s" % (inquiry, time_of(record["end"])))
        return {field: record[field] for field in ("regulator", "scope", "purpose")}
    grant = state.read("consent", "grant/" + consent) if len(consent) == 32 else None
    if not live(grant) or grant["provider"] != provider or organisation not in grant["recipients"]:
        return None
    return {field: grant[field] for field in ("pseudonym", "operator", "scope", "purpose")}

query(may_query, provider = str, key = bytes, organisation = str, consent = str, inquiry = str)

def check_gateway(provider, certificate):
    """Refuses unless a certificate is that of a provider's gateway. A client asks before it sends a subject's id."""
    check_key(require_certificate(BAD_RECIPIENT, certificate).key, "gateway", provider)
    return True

query(check_gateway, provider = str, certificate = bytes)

def check_device(certificate):
    """Refuses unless a certificate is that of a good device of this channel. Only such a client may see a listing."""
    require_certificate(BAD_RECIPIENT, certificate)
    return True

query(check_device, certificate = bytes)

def consent_valid(consent):
    """Reports whether a consent is valid now."""
    return live(state.read("consent", "grant/" + consent))

query(consent_valid, consent = str)

def provisions(dataset = "", consent = ""):
    """Lists the releases of a dataset, or those under a consent."""
    require(dataset or consent, BAD_ARGUMENT, "name a dataset or a consent")
    require(not (dataset and consent), BAD_ARGUMENT,
            "name the dataset %r or the consent %r, but not both" % (dataset, consent))
    return state.page("provision/%s/" % dataset if dataset else "consent/%s/" % consent)

paged_query(provisions, dataset = str, consent = str)

def lineage(digest):
    """Lists the dataset with this digest, then its parent or source, and so on."""
    chain, id = [], find("digest", digest.hex())
    while id:
        chain.append(find("dataset", id))
        id = chain[-1]["parent"] or chain[-1]["source"]
    return chain

paged_query(lineage, digest = bytes)

def describe(dataset):
    """Returns a dataset."""
    return find("dataset", dataset)

query(describe, dataset = str)

def catalogue(owner):
    """Lists an organisation's datasets, without those that are withdrawn."""
    return state.page("dataset/", lambda key, record: record if record["owner"] == owner and not record["withdrawn_by"] else None)

paged_query(catalogue, owner = str)

def points(organisation):
    """Returns an organisation's points, without those in escrow."""
    return balance(organisation)

query(points, organisation = str)

def records(kind):
    """Lists the records of one kind: "grade", "dataset", "purchase", "request" or "inquiry"."""
    require_choice(BAD_ARGUMENT, "the kind", kind, ["grade", "dataset", "purchase", "request", "inquiry"])
    return state.page(kind + "/")

paged_query(records, kind = str)
