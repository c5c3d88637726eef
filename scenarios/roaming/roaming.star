"""Keeps one version of two operators' roaming agreement, and settles their months. All documents are sealed values.

In every command, a "signatory" whom the operator `party` has appointed acts towards the operator `partner`. The
argument `sealed` is a commitment. Its context is roaming/FIRST/SECOND/KIND/MONTH, with the operators in alphabetical order.
"""

load("lib.star", "DAY", "MISSING_ROLE", "month_interval", "require_role", "require_sealed", "signers_with")
load("lib.star", "month_of", "require_arbiter", "require_choice", "require_organisation", "time_of")
load("lib.star", "NOT_DELAYED", "notice_time", "timed_out")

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
LOOK_BACK = 90 * DAY  # how far in the past a notice that is dated back can take effect
UNSETTLED = ["open", "disputed"]  # the states in which a month's terms can still change

def pair(party, partner):
    return "/".join(sorted([party, partner]))

def signatories(party, partner):
    """Returns the ids of the party's signatories among the signers, or refuses."""
    require_organisation(INVALID, "the party", party, "operator")

    # A party can still settle with a partner that is no longer active.
    other = require(pki.organisation(partner), INVALID, "the partner %r is not a registered organisation" % partner)
    require("operator" in other.kinds, INVALID, "the partner %s is not of the kind operator" % partner)
    require(partner != party, INVALID, "%s cannot be its own partner" % party)
    ids = [s.device.id if s.device else s.key for s in signers_with("signatory", by = party, kind = "operator")]
    return require(ids, MISSING_ROLE, "no signatory of %s has signed" % party)

def delivered(sealed, sender, party, partner, kind, month):
    return require_sealed(sealed, sender, "roaming/%s/%s/%s" % (pair(party, partner), kind, month), [party, partner])

# Documents. The two parties share one series of tariffs, and each has its own series of AA.14 and of IR.21 documents.

def document_key(party, partner, version):
    return "document/%s/%06d" % (pair(party, partner), version)

def latest_key(party, partner, kind):
    return "latest/%s/%s/%s" % (pair(party, partner), kind, "" if kind == "tariff" else party)

def document(party, partner, version):
    """Returns a document."""
    return require(state.get(document_key(party, partner, version)), UNKNOWN,
                   "%r and %r have no version %d" % (party, partner, version))

def require_successor(d):
    status = settlement(d["party"], d["partner"], d["month"])["state"]
    require(status in UNSETTLED, BACK_DATED, "the month %s is %s, so its terms cannot change" % (d["month"], status))
    latest = state.get(latest_key(d["party"], d["partner"], d["kind"]), 0)
    require(d["replaces"] == latest, NOT_LATEST,
            "the document replaces version %d, but the latest agreed one is %d" % (d["replaces"], latest))

def add_document(d):
    counter = "versions/" + pair(d["party"], d["partner"])
    d["version"] = state.get(counter, 0) + 1
    state.put(counter, d["version"])
    state.put(document_key(d["party"], d["partner"], d["version"]), dict(d, signed = {d["party"]: [], d["partner"]: []}, acknowledged = {}))
    return d["version"]

def propose(party, partner, kind, month, sealed, replaces = 0, arbiter = "", until = "", year = ""):
    """Proposes a "tariff", "aa14" or "ir21" that applies from an unsettled month on, and returns its version.

    until is its last month, if it has one. It takes precedence over earlier versions, but a settled month keeps its
    tariff. A tariff names the organisation that decides disputes about its months. If it names the first month of a
    year, its tiers and commitments run over that year and each following one.
    """
    signatories(party, partner)
    require_organisation(INVALID, "the partner", partner)
    require_choice(INVALID, "the kind", kind, ["tariff", "aa14", "ir21"])
    first = month_interval(month)
    require(first <= month_interval(until or month), INVALID,
            "the last month %s is before the first month %s" % (until, month))
    require(month_interval(year or month) <= first, INVALID,
            "the year begins in %s, after the first month %s" % (year, month))
    if kind == "tariff":
        require(arbiter, INVALID, "a tariff needs an arbiter")
        require_arbiter(INVALID, arbiter, [party, partner], PARAMETERS.deputy)
    else:
        require(not arbiter, INVALID, "only a tariff has an arbiter, but this %s names %r" % (kind, arbiter))
        require(not year, INVALID, "only a tariff has a year, but this %s names %s" % (kind, year))
    d = {"party": party, "partner": partner, "kind": kind, "month": month, "until": until, "year": year,
         "replaces": replaces, "arbiter": arbiter, "agreed": None}
    require_successor(d)
    version = add_document(dict(d, sealed = delivered(sealed, party, party, partner, kind, month)))
    emit("proposed", party = party, partner = partner, version = version)
    return version

def withdraw(party, partner, version):
    """Takes back the party's signatures of a document that is not agreed yet."""
    signatories(party, partner)
    d = document(party, partner, version)
    require(d["agreed"] == None, WRONG_STATE, "version %d is agreed already" % version)
    d["signed"][party] = []
    state.put(document_key(party, partner, version), d)

def terminate(party, partner, month, given = None):
    """Ends the tariffs before a month that is at least 90 days away. Two of the party's signatories sign the call.

    The notice becomes the latest version of the tariff, without a sealed value. If the partner could halt the channel
    at the time given, the latest tariff's arbiter can also sign to count the 90 days from then.
    """
    signed = {id: True for id in signatories(party, partner)}
    require(len(signed) >= 2, MISSING_ROLE, "a notice needs two signatories of %s, but one has signed" % party)
    key = latest_key(party, partner, "tariff")
    last = document(party, partner,
                    require(state.get(key), UNKNOWN, "%s and %s have agreed on no tariff" % (party, partner)))
    tariff = last if last["sealed"] else document(party, partner, last["replaces"])
    start, since = month_interval(month)[0], notice_time(given, party, partner, tariff["arbiter"])
    require(tariff["agreed"] <= since, NOT_DELAYED,
            "given is before version %d was agreed, at %s" % (tariff["version"], time_of(tariff["agreed"])))
    require(since + NOTICE <= start, TOO_EARLY,
            "the month %s begins before the notice of 90 days ends, at %s" % (month, time_of(since + NOTICE)))
    require(now() - LOOK_BACK <= start, NOT_DELAYED, "the month %s began more than 90 days ago" % month)
    require(last["sealed"] or month < last["month"], WRONG_STATE, "the tariffs end before %s already" % last["month"])

    following = year_months(month, month)
    for other in [other for other in following if other < month_of(now())]:
        require(party not in settlement(party, partner, other)["reports"], NOT_DELAYED,
                "%s has itself reported %s, so its notice cannot remove that month's tariff" % (party, other))

    # Otherwise the side that is paid could collect a year's commitment for a part of the year.
    for other, d in zip(following, applying(party, partner, "tariff", following)):
        first = year_months(d["year"], other)[0] if d and d["year"] else month
        require(month <= first, TOO_EARLY, "a notice cannot cut short the year that begins in " + first)

    # A notice skips an earlier notice, so that one side cannot lengthen the chain that in_force follows.
    state.put(key, add_document({"party": party, "partner": partner, "kind": "tariff", "month": month,
                                 "replaces": tariff["version"], "sealed": None, "agreed": now()}))
    emit("terminated", party = party, partner = partner, month = month)

def sign(party, partner, version, month, sealed, arbiter = "", until = "", year = ""):
    """Signs a document, whose terms the call repeats. Returns whether two signatories of each side have signed."""
    ids = signatories(party, partner)
    d = document(party, partner, version)
    require(d["agreed"] == None, WRONG_STATE, "version %d is agreed already" % version)
    require(d["sealed"] == sealed, WRONG_VALUE,
            "version %d has the sealed value %s, not %s" % (version, d["sealed"].hex(), sealed.hex()))
    for name, value in [("month", month), ("arbiter", arbiter), ("until", until), ("year", year)]:
        require(d[name] == value, WRONG_VALUE, "version %d has %s=%r, not %r" % (version, name, d[name], value))
    if arbiter:
        require_organisation(INVALID, "the arbiter", arbiter)
    require_successor(d)
    signed = d["signed"]
    new = [id for id in ids if id not in signed[party] + signed[partner]]
    signed[party] += require(new, ALREADY_SIGNED,
                             "the signatory %s has signed version %d already" % (ids[0].hex(), version))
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
    require(d["agreed"] != None, WRONG_STATE, "version %d is not agreed" % version)
    require(party not in d["acknowledged"], WRONG_STATE, "%s has acknowledged version %d already" % (party, version))
    d["acknowledged"][party] = now()
    state.put(document_key(party, partner, version), d)

def applying(party, partner, kind, months):
    """Returns the latest agreed document for each of some months. It is None after a notice, or if there is none."""
    found, version = {}, state.get(latest_key(party, partner, kind), 0)
    while version and len(found) < len(months):
        d = document(party, partner, version)
        for month in months:
            if d["month"] <= month and month <= (d.get("until") or month):
                found.setdefault(month, d if d["sealed"] else None)
        version = d["replaces"]
    return [found.get(month) for month in months]

def in_force(party, partner, kind = "tariff", time = None):
    """Returns the tariff, or the party's own AA.14 or IR.21, that applies at a time (by default now), or None."""
    require_choice(INVALID, "the kind", kind, ["tariff", "aa14", "ir21"])
    month = month_of(now() if time == None else time)
    m = settlement(party, partner, month)
    if kind == "tariff" and m["state"] not in UNSETTLED:
        return document(party, partner, m["version"])
    return applying(party, partner, kind, [month])[0]

def history(party, partner):
    """Lists all documents between two operators."""
    return state.page("document/%s/" % pair(party, partner))

def pairs():
    """Lists the pairs of operators that have a document."""
    return state.page("versions/", lambda key, _: key.split("/")[1:])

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
    month_interval(month)  # refuses a malformed month
    return current(state.get(month_key(party, partner, month), {"month": month, "state": "open", "reports": {}, "reported": {}}))

def month_in(states, party, partner, month):
    signatories(party, partner)
    m = settlement(party, partner, month)
    require(m["state"] in states, WRONG_STATE, "the month %s is %s, not %s" % (month, m["state"], " or ".join(states)))
    return m

def advance(m, party, partner, to):
    state.put(month_key(party, partner, m["month"]), dict(m, state = to, since = now(), by = party))
    emit(to, party = party, partner = partner, month = m["month"])

def report(party, partner, month, sealed):
    """Records or replaces the party's usage report for a past month."""
    m = month_in(UNSETTLED, party, partner, month)
    require(month_interval(month)[1] <= now(), MONTH_NOT_OVER, "the month %s is not over" % month)
    m["reports"][party] = delivered(sealed, party, party, partner, "report", month)
    m["reported"].setdefault(party, now())
    state.put(month_key(party, partner, month), m)

# Years. Under a tariff with a year, a month costs what it adds to the months of that year that are final. The total is
# therefore the same in any order, provided that each month counts all those that became final before it. That holds
# only for the months of one tariff, so a month waits for the earlier months of its year that have another.

def year_months(start, month):
    """Returns the twelve months that contain a month, if years begin in the month start."""
    first, number = [12 * int(text[:4], 10) + int(text[5:], 10) - 1 for text in (start, month)]
    first = number - (number - first) % 12
    return ["%04d-%02d" % (n // 12, n % 12 + 1) for n in range(first, first + 12)]

def year_so_far(party, partner, month, start):
    """Returns what a month's price builds on, the record of any other month of its year that has an open offer, and
    the tariff's version of each other month that is not final.
    """
    months = year_months(start, month)
    usage, closed, offered, unsettled = [], False, None, {}
    for other, tariff in zip(months, applying(party, partner, "tariff", months)):
        m = state.get(month_key(party, partner, other))
        if other == month:
            continue
        has_offer = m and current(m)["state"] == "settled" and m["year"] == months[0]
        if has_offer:
            offered = m
        if has_offer or not m or m["state"] in UNSETTLED:
            if tariff and tariff["year"][5:] == start[5:]:
                unsettled[other] = tariff["version"]
        elif m["year"] == months[0]:
            usage.append(m["usage"])
            closed = closed or m["closes"]
    return {"usage": usage, "closes": closed or not (unsettled or offered), "closed": closed}, offered, unsettled

def year(party, partner, month):
    """Returns the field year of a new offer for a month, or None unless the month's tariff has a year.

    usage lists the reports of the year's final months. closes is whether commitments fall due with this month, because
    no other is left. closed is whether they fell due before.
    """
    d = in_force(party, partner, "tariff", month_interval(month)[0])
    return year_for_offer(party, partner, month, d)[0] if d else None

def year_for_offer(party, partner, month, tariff):
    """Returns the field year of a new offer, and the record of a month whose open offer the new one withdraws.

    Only the partner's offer for a disputed month gives way. Otherwise the partner could hold up the whole year by
    repeating a wrong offer after each dispute.
    """
    if not tariff["year"]:
        return None, None
    so_far, offered, unsettled = year_so_far(party, partner, month, tariff["year"])
    if offered and (offered["settler"] == party or "dispute" not in offered):
        refuse(WRONG_STATE, "the offer for %s in the same year is open; accept or dispute it first" % offered["month"])
    for other, version in unsettled.items():
        require(month < other or version == tariff["version"], TOO_EARLY,
                "%s is in the same year and has another tariff; settle it first" % other)
    return so_far, offered

def count_decision(m, party, partner, arbiter, usage):
    """Makes the arbiter's report a month's part of its year. It withdraws an open offer that does not count it."""
    require(usage, INVALID, "the tariff of %s has a year, so the decision needs the usage" % m["month"])
    so_far, offered, _ = year_so_far(party, partner, m["month"], m["year"])
    if offered:
        advance(offered, party, partner, "disputed" if "dispute" in offered else "open")
    delivered(usage, arbiter, party, partner, "report", m["month"])
    m.update(closes = so_far["closes"],
             usage = {"month": m["month"], "party": party, "sender": arbiter, "ours": usage, "theirs": b""})

def check_creditor(creditor, party, partner):
    require(creditor in [party, partner], INVALID, "the creditor %r is neither %s nor %s" % (creditor, party, partner))

def check_report(m, sender, sealed):
    latest = require(m["reports"].get(sender), WRONG_VALUE, "%s has not reported %s" % (sender, m["month"]))
    require(sealed == latest, WRONG_VALUE, "the report of %s is %s, not %s" % (sender, latest.hex(), sealed.hex()))

def settle(party, partner, month, offer):
    """Offers a result. The offer names the current tariff, the reports, the result and who is owed money.

    The partner's report can be left out 30 days after the party's first. year is the result of that query.
    """
    m = month_in(UNSETTLED, party, partner, month)
    d = in_force(party, partner, "tariff", month_interval(month)[0])
    require(d, NOT_CURRENT, "no agreed tariff applies to " + month)
    require(d["sealed"] == offer["tariff"], NOT_CURRENT,
            "the tariff of %s is version %d, not %s" % (month, d["version"], offer["tariff"].hex()))
    check_report(m, party, offer["ours"])
    if offer.get("theirs") != None:
        check_report(m, partner, offer["theirs"])
    else:
        due = m["reported"][party] + ANSWER_TIME
        require(due <= now(), TOO_EARLY, "%s can report until %s" % (partner, time_of(due)))
    check_creditor(offer["creditor"], party, partner)
    so_far, withdrawn = year_for_offer(party, partner, month, d)
    require(offer.get("year") == so_far, NOT_CURRENT,
            "the offer's year differs from the query year for %s; settle again" % month)
    if withdrawn:
        advance(withdrawn, party, partner, "disputed")
    m.update(year = year_months(d["year"], month)[0] if so_far else "", closes = bool(so_far and so_far["closes"]))
    m["usage"] = {"month": month, "party": party, "sender": party, "ours": offer["ours"],
                  "theirs": offer.get("theirs") or b""}
    delivered(offer["result"], party, party, partner, "result", month)
    advance(dict(m, settler = party, version = d["version"], offer = offer, creditor = offer["creditor"]), party, partner, "settled")

def accept(party, partner, month, offer):
    """Accepts the other side's offer."""
    m = month_in(["settled"], party, partner, month)
    require(m["settler"] != party, OWN_SETTLEMENT,
            "%s made the offer for %s, so only %s can accept it" % (party, month, partner))
    for name in OFFER:
        require(m["offer"].get(name) == offer.get(name), WRONG_VALUE,
                "the offer for %s differs in the field %s" % (month, name))
    advance(m, party, partner, "accepted")

def dispute(party, partner, month, sealed):
    """Rejects a settlement, which allows new reports and a new settlement. The creditor can also reject a remittance."""
    m = month_in(["settled", "remitted"], party, partner, month)
    require(m["state"] == "settled" or m["creditor"] == party, NOT_CREDITOR,
            "only the creditor %s can reject a remittance" % m["creditor"])

    # A new offer or remittance does not restart the arbiter's time.
    since = m["dispute"]["since"] if m.get("dispute", {}).get("of") == m["state"] else now()
    m["dispute"] = {"party": party, "sealed": delivered(sealed, party, party, partner, "dispute", month), "of": m["state"], "since": since}
    advance(m, party, partner, "disputed" if m["state"] == "settled" else "accepted")

def decide(party, partner, month, sealed, creditor, paid = False, usage = None):
    """Ends a dispute with a sealed decision. An "arbiter" of the tariff's arbiter signs.

    After 30 days, so can one of the deputy. It also ends a settlement or remittance that has had no answer for 30 days,
    and has not become final. If it ends a settlement under a tariff with a year, usage is the party's true report,
    sealed by the arbiter.
    """
    m = settlement(party, partner, month)
    disputed = ["disputed", "settled"] if m.get("dispute", {}).get("of") == "settled" else ["accepted", "remitted"]
    in_dispute = "dispute" in m and m["state"] in disputed
    overdue = m["state"] in ["settled", "remitted"] and m["since"] + ANSWER_TIME <= now()
    require(in_dispute or overdue, WRONG_STATE, "the month %s is %s, and not in dispute" % (month, m["state"]))
    since = m["dispute"]["since"] if in_dispute else m["since"] + ANSWER_TIME
    arbiter = document(party, partner, m["version"])["arbiter"]
    deputy = PARAMETERS.deputy
    by_deputy = deputy not in [None, party, partner] and signers()[0].organisation == deputy
    if by_deputy and timed_out(since, since + ARBITRATION, [deputy]):
        arbiter = deputy
    elif by_deputy and deputy != arbiter and not signers_with("arbiter", by = arbiter):
        require(since + ARBITRATION <= now(), TOO_EARLY, "the deputy can decide from " + time_of(since + ARBITRATION))
        refuse(MISSING_ROLE, "the deputy %s could halt the channel, so only %s can decide" % (deputy, arbiter))
    require_role("arbiter", by = arbiter)
    check_creditor(creditor, party, partner)
    if m["year"] and m["state"] in ["disputed", "settled"]:
        count_decision(m, party, partner, arbiter, usage)
    else:
        require(usage == None, INVALID, "the decision on %s takes no usage, because it changes no year's total" % month)
    m.pop("dispute", None)
    m.update(decision = delivered(sealed, arbiter, party, partner, "decision", month), creditor = creditor)
    advance(m, party, partner, "paid" if paid else "accepted")

def paid(party, partner, month):
    """Closes an accepted month if the party is the creditor. From the debtor, it is a remittance that awaits an answer."""
    m = month_in(["accepted", "remitted"], party, partner, month)
    advance(m, party, partner, "paid" if m["creditor"] == party else "remitted")

def months(party, partner, status = None):
    """Lists the months that have a report, or only those in one state."""
    if status != None:
        require_choice(INVALID, "the status", status, UNSETTLED + ["settled", "accepted", "remitted", "paid"])
    return state.page("month/%s/" % pair(party, partner), lambda key, m: m if status in [current(m)["state"], None] else None)

YEAR = {"usage": [{"month": str, "party": str, "sender": str, "ours": bytes, "theirs": bytes}], "closes": bool,
        "closed": bool}
OFFER = {"tariff": bytes, "ours": bytes, "theirs": optional(bytes), "result": bytes, "creditor": str,
         "year": optional(YEAR)}

command(propose, party = str, partner = str, kind = str, month = str, sealed = bytes, replaces = int, arbiter = str,
        until = str, year = str)
command(sign, party = str, partner = str, version = int, month = str, sealed = bytes, arbiter = str, until = str,
        year = str)
command(withdraw, party = str, partner = str, version = int)
command(acknowledge, party = str, partner = str, version = int)
command(terminate, party = str, partner = str, month = str, given = int)
command(report, party = str, partner = str, month = str, sealed = bytes)
command(settle, party = str, partner = str, month = str, offer = OFFER)
command(accept, party = str, partner = str, month = str, offer = OFFER)
command(dispute, party = str, partner = str, month = str, sealed = bytes)
command(decide, party = str, partner = str, month = str, sealed = bytes, creditor = str, paid = bool, usage = bytes)
command(paid, party = str, partner = str, month = str)
query(document, party = str, partner = str, version = int)
query(in_force, party = str, partner = str, kind = str, time = int)
paged_query(pairs)
paged_query(history, party = str, partner = str)
query(settlement, party = str, partner = str, month = str)
query(year, party = str, partner = str, month = str)
paged_query(months, party = str, partner = str, status = str)
