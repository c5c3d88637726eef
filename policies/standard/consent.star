"""Records people's consents without identifying the people.

A consent to an app is a salted commitment under a random id, at receipt/<id>. The home operator records it.
A consent to the circulation of data is in clear and signed by a pseudonym, at grant/<id>. Other contracts read it there.

Every command needs a submitting key to which its own admins gave the role "identity".
"""

load("lib.star", "MISSING_ROLE", "require_submitter", "signers_with")

NOT_AN_OPERATOR = 1
BAD_CONSENT = 2
ID_TAKEN = 3
UNKNOWN_CONSENT = 4
NOT_YOURS = 5
TOO_MANY_GRANTS = 6
OTHER_PROVIDER = 7

# One call must be able to withdraw all of a pseudonym's grants.
MAX_GRANTS = 30

def check_id(id):
    require(len(id) == 32 and id == id.lower() and unhex(id), BAD_CONSENT,
            "the id %r must have 32 lower-case hexadecimal digits" % id[:40])

def give(id, commitment):
    """Records the commitment of a consent to an app. The id must be fresh and random."""
    organisation = pki.organisation(require_submitter("identity"))
    require("operator" in organisation.kinds, NOT_AN_OPERATOR, "only an operator can record a consent")
    check_id(id)
    require(len(commitment) == 32, BAD_CONSENT, "a commitment has 32 bytes")
    require(not state.get("receipt/" + id), ID_TAKEN, "the id %s is in use" % id)
    state.put("receipt/" + id, {"operator": organisation.name, "commitment": commitment, "withdrawn": False})

command(give, id = str, commitment = bytes)

def withdraw(id):
    """Withdraws a consent to an app for good."""
    by = require_submitter("identity")
    consent = require(state.get("receipt/" + id), UNKNOWN_CONSENT, "there is no consent %r" % id[:40])
    require(consent["operator"] == by, NOT_YOURS, "another operator recorded this consent")
    if not consent["withdrawn"]:
        consent["withdrawn"] = True
        state.put("receipt/" + id, consent)

command(withdraw, id = str)

def open_grants(pseudonym):
    """Returns the ids of a pseudonym's grants that have not ended, each with its end."""
    return {id: end for id, end in state.get("open/" + pseudonym.hex(), {}).items() if end > now()}

def bind_pseudonym(person, operator, provider):
    """Ties a pseudonym to the operator and the provider of its first grant.

    A rival cannot then take the operator's place. A provider knows whose pseudonym it is, so grants at a second one
    would show it where else that person has records.
    """
    key = "pseudonym/" + person.key.hex()
    first = state.get(key)
    if not first:
        state.put(key, {"operator": operator, "provider": provider})
        return
    require(first["operator"] == operator, MISSING_ROLE, "the pseudonym belongs to another operator")
    require(first["provider"] == provider, OTHER_PROVIDER,
            "the pseudonym is for another provider; the person needs a new one for " + provider)

def grant(id, operator, recipients, scope, purpose, start, end, sealed = b""):
    """Allows the submitting organisation to provide data to the recipients from start until end, in Unix seconds.

    A pseudonym that the operator appointed signs the call. It can consent at only one provider. The id is 32 random
    lower-case hexadecimal digits. sealed is an optional commitment to terms that stay off the ledger.
    """
    provider = require_submitter("identity")
    people = [s for s in signers_with("person", by = operator, kind = "operator") if s.kind == "key"]
    require(len(people) == 1, MISSING_ROLE,
            "one pseudonym that %r appointed on this channel must sign, but %d did" % (operator[:40], len(people)))
    person = people[0]
    bind_pseudonym(person, operator, provider)
    check_id(id)
    require(len(recipients) >= 1 and len(recipients) <= 8, BAD_CONSENT, "a grant has 1 to 8 recipients")
    for name in recipients:
        require(pki.organisation(name), BAD_CONSENT, "the recipient %r is not a registered organisation" % name[:40])
    require(scope and purpose and len(scope) <= 128 and len(purpose) <= 128, BAD_CONSENT, "scope and purpose have 1 to 128 bytes")
    require(start >= 0 and start < end and now() < end and end < 1 << 40, BAD_CONSENT, "the validity is empty or out of range")
    require(len(sealed) in (0, 32), BAD_CONSENT, "a commitment has 32 bytes")
    require(not state.get("grant/" + id), ID_TAKEN, "the id %s is in use" % id)
    open = open_grants(person.key)
    require(len(open) < MAX_GRANTS, TOO_MANY_GRANTS, "the pseudonym has too many open grants")
    open[id] = end
    state.put("open/" + person.key.hex(), open)
    state.put("grant/" + id, {
        "pseudonym": person.key,
        "operator": operator,
        "provider": provider,
        "recipients": recipients,
        "scope": scope,
        "purpose": purpose,
        "start": start,
        "end": end,
        "sealed": sealed,
        "withdrawn": False,
    })

command(grant, id = str, operator = str, recipients = [str], scope = str, purpose = str, start = int, end = int, sealed = bytes)

def end_grant(id, record):
    record["withdrawn"] = True
    state.put("grant/" + id, record)

def withdraw_grant(id):
    """Withdraws a grant for good. Its pseudonym signs the call, or the pseudonym's operator submits it."""
    by = require_submitter("identity")
    record = require(state.get("grant/" + id), UNKNOWN_CONSENT, "there is no grant %r" % id[:40])
    allowed = record["pseudonym"] in [s.key for s in signers()] or record["operator"] == by
    require(allowed, NOT_YOURS, "only the person or their operator can withdraw a grant")
    if not record["withdrawn"]:
        end_grant(id, record)
        open = open_grants(record["pseudonym"])
        open.pop(id, None)
        state.put("open/" + record["pseudonym"].hex(), open or None)

command(withdraw_grant, id = str)

def withdraw_grants(pseudonym):
    """Withdraws all grants that a pseudonym made as a subscriber of the submitting operator."""
    by = require_submitter("identity")
    open = open_grants(pseudonym)
    before = len(open)
    for id in list(open.keys()):
        record = state.get("grant/" + id)
        if record["operator"] == by:
            end_grant(id, record)
            open.pop(id)
    if len(open) < before:
        state.put("open/" + pseudonym.hex(), open or None)

command(withdraw_grants, pseudonym = bytes)

def allows(id, recipient, scope, purpose):
    """Reports whether a grant allows this use now."""
    g = state.get("grant/" + id)
    if not g or g["withdrawn"] or now() < g["start"] or now() >= g["end"]:
        return False
    return recipient in g["recipients"] and scope == g["scope"] and purpose == g["purpose"]

query(allows, id = str, recipient = str, scope = str, purpose = str)
