"""Keeps one version of two operators' roaming agreement, and settles their months. All documents are sealed values.

In every command, a "signatory" whom the operator `party` has appointed acts towards the operator `partner`. The
argument `sealed` is a commitment. Its context is roaming/FIRST/SECOND/KIND/MONTH, with the operators in alphabetical order.
"""

load("lib.star", "DAY", "MISSING_ROLE", "month_interval", "require_role", "require_sealed", "signers_with")
load("lib.star", "notice_time", "timed_out")

# deputy is an organisation that decides the disputes which an arbiter has left open for ARBITRATION.
PARAMETERS = parameters(deputy = optional(str))
ARBITRATION = 30 * DAY

UNKNOWN = 1
INVALID = 2
ALREADY_SIGNED = 3
BACK_DATED = 4
NOT_LATEST = 5
WRONG_VALUE = 6
WRONG_STATE = 7
NOT_CURRENT = 8
OWN_SETTLEMENT = 9
NOT_CREDITOR = 10
MONTH_NOT_OVER = 11
TOO_EARLY = 12

ANSWER_TIME = 30 * DAY  # after which one side can go on without the other
NOTICE = 90 * DAY

def pair(party, partner):
    return "/".join(sorted([party, partner]))

def signatories(party, partner):
    """Returns the ids of the party's signatories among the signers, or refuses."""
    other = pki.organisation(partner)
    require(other and "operator" in other.kinds and partner != party, INVALID, "the partner must be another operator")
    ids = [s.device.id if s.device else s.key for s in signers_with("signatory", by = party, kind = "operator")]
    return require(ids, MISSING_ROLE, "no signatory of the party has signed")

def delivered(sealed, sender, party, partner, kind, month):
    return require_sealed(sealed, sender, "roaming/%s/%s/%s" % (pair(party, partner), kind, month), [party, partner])

# Documents. The two parties share one series of tariffs, and each has its own series of AA.14 and of IR.21 documents.

def document_key(party, partner, version):
    return "document/%s/%06d" % (pair(party, partner), version)

def latest_key(party, partner, kind):
    return "latest/%s/%s/%s" % (pair(party, partner), kind, "" if kind == "tariff" else party)

def document(party, partner, version):
    """Returns a document."""
    return require(state.get(document_key(party, partner, version)), UNKNOWN, "there is no such version")

def require_successor(d):
    require(now() < month_interval(d["month"])[0], BACK_DATED, "the effective month has begun")
    latest = state.get(latest_key(d["party"], d["partner"], d["kind"]), 0)
    require(d["replaces"] == latest, NOT_LATEST, "the document must replace version %d" % latest)
    if latest:
        replaced = document(d["party"], d["partner"], latest)
        require(not replaced["sealed"] or replaced["month"] <= d["month"], BACK_DATED, "the replaced version begins later")

def add_document(d):
    counter = "versions/" + pair(d["party"], d["partner"])
    d["version"] = state.get(counter, 0) + 1
    state.put(counter, d["version"])
    state.put(document_key(d["party"], d["partner"], d["version"]), dict(d, signed = {d["party"]: [], d["partner"]: []}, acknowledged = {}))
    return d["version"]

def propose(party, partner, kind, month, sealed, replaces = 0, arbiter = ""):
    """Proposes a "tariff", "aa14" or "ir21" that applies from a month on, and returns its version.

    A tariff names the organisation that decides disputes about its months.
    """
    signatories(party, partner)
    require(kind in ["tariff", "aa14", "ir21"], INVALID, "the kind is tariff, aa14 or ir21")
    valid = pki.organisation(arbiter) and arbiter not in [party, partner] if kind == "tariff" else not arbiter
    require(valid, INVALID, "a tariff, and no other document, names a third organisation as its arbiter")
    d = {"party": party, "partner": partner, "kind": kind, "month": month, "replaces": replaces, "arbiter": arbiter, "agreed": None}
    require_successor(d)
    version = add_document(dict(d, sealed = delivered(sealed, party, party, partner, kind, month)))
    emit("proposed", party = party, partner = partner, version = version)
    return version

def withdraw(party, partner, version):
    """Takes back the party's signatures of a document that is not agreed yet."""
    signatories(party, partner)
    d = document(party, partner, version)
    require(d["agreed"] == None, WRONG_STATE, "the document is agreed already")
    d["signed"][party] = []
    state.put(document_key(party, partner, version), d)

def terminate(party, partner, month, given = None):
    """Ends the tariffs before a month that is at least 90 days away. Two of the party's signatories sign the call.

    The notice becomes the latest version of the tariff, without a sealed value. If the partner could halt the channel
    at the time given, the tariff's arbiter can also sign to count the 90 days from then.
    """
    require(len({id: 1 for id in signatories(party, partner)}) >= 2, MISSING_ROLE, "a notice needs two signatories")
    since = notice_time(given, party, partner, (in_force(party, partner, "tariff", given) or {}).get("arbiter"))
    require(since + NOTICE <= month_interval(month)[0], TOO_EARLY, "the month begins in less than 90 days")
    key = latest_key(party, partner, "tariff")
    last = document(party, partner, state.get(key, 0))
    require(last["sealed"] or month < last["month"], WRONG_STATE, "the tariffs end before that month already")

    # A notice skips an earlier notice, so that one side cannot lengthen the chain that in_force follows.
    replaces = last["version"] if last["sealed"] else last["replaces"]
    state.put(key, add_document({"party": party, "partner": partner, "kind": "tariff", "month": month, "replaces": replaces, "sealed": None, "agreed": now()}))
    emit("terminated", party = party, partner = partner, month = month)

def sign(party, partner, version, sealed, arbiter = ""):
    """Signs a document. It is agreed once two signatories of each side have signed. Returns whether it is."""
    ids = signatories(party, partner)
    d = document(party, partner, version)
    require(d["sealed"] == sealed and d["arbiter"] == arbiter, WRONG_VALUE, "the version has another sealed value or arbiter")
    require(d["agreed"] == None, WRONG_STATE, "the document is agreed already")
    require_successor(d)
    signed = d["signed"]
    new = [id for id in ids if id not in signed[party] + signed[partner]]
    signed[party] += require(new, ALREADY_SIGNED, "the signatory has signed already")
    if len(signed[party]) >= 2 and len(signed[partner]) >= 2:
        d["agreed"] = now()
        state.put(latest_key(d["party"], d["partner"], d["kind"]), version)
        emit("agreed", party = d["party"], partner = d["partner"], version = version)
    state.put(document_key(party, partner, version), d)
    return d["agreed"] != None

def acknowledge(party, partner, version):
    """Records that the party has configured an agreed document."""
    signatories(party, partner)
    d = document(party, partner, version)
    require(d["agreed"] != None and party not in d["acknowledged"], WRONG_STATE, "the document is not agreed, or is acknowledged already")
    d["acknowledged"][party] = now()
    state.put(document_key(party, partner, version), d)

def in_force(party, partner, kind = "tariff", time = None):
    """Returns the tariff, or the party's own AA.14 or IR.21, that applies at a time (by default now), or None."""
    version = state.get(latest_key(party, partner, kind), 0)
    while version:
        d = document(party, partner, version)
        if month_interval(d["month"])[0] <= (now() if time == None else time):
            return d if d["sealed"] else None
        version = d["replaces"]
    return None

def history(party, partner):
    """Lists all documents between two operators."""
    return state.page("document/%s/" % pair(party, partner))

# Months. A month is "open", then "settled", "accepted", perhaps "remitted", and "paid". A settlement that is "disputed"
# ends with a new one or with the arbiter's decision. A settlement or remittance without an answer becomes final,
# unless its author could halt the channel. It then awaits the answer or the arbiter's decision.

def month_key(party, partner, month):
    return "month/%s/%s" % (pair(party, partner), month)

def current(m):
    if m["state"] in ["settled", "remitted"] and timed_out(m["since"], m["since"] + ANSWER_TIME, [m["by"]]):
        m.update(state = "accepted" if m["state"] == "settled" else "paid", since = m["since"] + ANSWER_TIME)
    return m

def settlement(party, partner, month):
    """Returns the record of a month."""
    return current(state.get(month_key(party, partner, month), {"month": month, "state": "open", "reports": {}, "reported": {}}))

def month_in(states, party, partner, month):
    signatories(party, partner)
    m = settlement(party, partner, month)
    require(m["state"] in states, WRONG_STATE, "the month is " + m["state"])
    return m

def advance(m, party, partner, to):
    state.put(month_key(party, partner, m["month"]), dict(m, state = to, since = now(), by = party))
    emit(to, party = party, partner = partner, month = m["month"])

def report(party, partner, month, sealed):
    """Records or replaces the party's usage report for a past month."""
    m = month_in(["open", "disputed"], party, partner, month)
    require(month_interval(month)[1] <= now(), MONTH_NOT_OVER, "the month is not over")
    m["reports"][party] = delivered(sealed, party, party, partner, "report", month)
    m["reported"].setdefault(party, now())
    state.put(month_key(party, partner, month), m)

def settle(party, partner, month, offer):
    """Offers a result. The offer names the current tariff, the reports, the result and who is owed money.

    The partner's report can be left out 30 days after the party's first.
    """
    m = month_in(["open", "disputed"], party, partner, month)
    d = in_force(party, partner, "tariff", month_interval(month)[0])
    require(d and d["sealed"] == offer["tariff"], NOT_CURRENT, "that is not the current tariff")
    theirs = offer.get("theirs")
    require(offer["ours"] == m["reports"].get(party) and theirs in [None, m["reports"].get(partner)], WRONG_VALUE, "those are not the month's reports")
    require(theirs or m["reported"][party] + ANSWER_TIME <= now(), TOO_EARLY, "the partner has 30 days to report")
    require(offer["creditor"] in [party, partner], INVALID, "the creditor must be one of the two")
    delivered(offer["result"], party, party, partner, "result", month)
    advance(dict(m, settler = party, version = d["version"], offer = offer, creditor = offer["creditor"]), party, partner, "settled")

def accept(party, partner, month, offer):
    """Accepts the other side's offer."""
    m = month_in(["settled"], party, partner, month)
    require(m["settler"] != party, OWN_SETTLEMENT, "only the other side can accept a settlement")
    require(m["offer"] == offer, WRONG_VALUE, "the month has another offer")
    advance(m, party, partner, "accepted")

def dispute(party, partner, month, sealed):
    """Rejects a settlement, which allows new reports and a new settlement. The creditor can also reject a remittance."""
    m = month_in(["settled", "remitted"], party, partner, month)
    require(m["state"] == "settled" or m["creditor"] == party, NOT_CREDITOR, "only the creditor can reject a remittance")

    # A new offer or remittance does not restart the arbiter's time.
    since = m["dispute"]["since"] if m.get("dispute", {}).get("of") == m["state"] else now()
    m["dispute"] = {"party": party, "sealed": delivered(sealed, party, party, partner, "dispute", month), "of": m["state"], "since": since}
    advance(m, party, partner, "disputed" if m["state"] == "settled" else "accepted")

def decide(party, partner, month, sealed, creditor, paid = False):
    """Ends a dispute with a sealed decision. An "arbiter" of the tariff's arbiter signs.

    After 30 days, so can one of the deputy. It also ends a settlement or remittance that has had no answer for 30 days,
    and has not become final.
    """
    m = settlement(party, partner, month)
    disputed = ["disputed", "settled"] if m.get("dispute", {}).get("of") == "settled" else ["accepted", "remitted"]
    in_dispute = "dispute" in m and m["state"] in disputed
    overdue = m["state"] in ["settled", "remitted"] and m["since"] + ANSWER_TIME <= now()
    require(in_dispute or overdue, WRONG_STATE, "the month is not in dispute")
    since = m["dispute"]["since"] if in_dispute else m["since"] + ANSWER_TIME
    arbiter = document(party, partner, m["version"])["arbiter"]
    deputy = PARAMETERS.deputy
    by_deputy = deputy not in [None, party, partner] and signers()[0].organisation == deputy
    if by_deputy and timed_out(since, since + ARBITRATION, [deputy]):
        arbiter = deputy
    require_role("arbiter", by = arbiter)
    require(creditor in [party, partner], INVALID, "the creditor must be one of the two")
    m.pop("dispute", None)
    m.update(decision = delivered(sealed, arbiter, party, partner, "decision", month), creditor = creditor)
    advance(m, party, partner, "paid" if paid else "accepted")

def paid(party, partner, month):
    """Closes an accepted month if the party is the creditor. From the debtor, it is a remittance that awaits an answer."""
    m = month_in(["accepted", "remitted"], party, partner, month)
    advance(m, party, partner, "paid" if m["creditor"] == party else "remitted")

def months(party, partner, status = None):
    """Lists the months that have a report, or only those in one state."""
    return state.page("month/%s/" % pair(party, partner), lambda key, m: m if status in [current(m)["state"], None] else None)

OFFER = {"tariff": bytes, "ours": bytes, "theirs": optional(bytes), "result": bytes, "creditor": str}

command(propose, party = str, partner = str, kind = str, month = str, sealed = bytes, replaces = int, arbiter = str)
command(sign, party = str, partner = str, version = int, sealed = bytes, arbiter = str)
command(withdraw, party = str, partner = str, version = int)
command(acknowledge, party = str, partner = str, version = int)
command(terminate, party = str, partner = str, month = str, given = int)
command(report, party = str, partner = str, month = str, sealed = bytes)
command(settle, party = str, partner = str, month = str, offer = OFFER)
command(accept, party = str, partner = str, month = str, offer = OFFER)
command(dispute, party = str, partner = str, month = str, sealed = bytes)
command(decide, party = str, partner = str, month = str, sealed = bytes, creditor = str, paid = bool)
command(paid, party = str, partner = str, month = str)
query(document, party = str, partner = str, version = int)
query(in_force, party = str, partner = str, kind = str, time = int)
paged_query(history, party = str, partner = str)
query(settlement, party = str, partner = str, month = str)
paged_query(months, party = str, partner = str, status = str)
