"""Records a regulator's requests to identify the person behind one account, and the operators' approvals.

The sub and the person's DID appear only in salted commitments. An operator approves a request by appointing the
regulator's service key to the role "disclose", with the request's id as the scope. The ledger lets only an
organisation's admins appoint a service key, so an operator's own service key cannot approve.

Every command needs a submitting key to which its own admins gave the role "identity".
"""

load("lib.star", "DAY", "require_submitter")

NOT_A_REGULATOR = 1
BAD_REQUEST = 2
UNKNOWN_REQUEST = 3
NOT_A_PARTY = 4
NOT_APPROVED = 5
EXPIRED = 6
OTHER_PERSON = 7

def request(id, app, reference, commitment, recipient, expires):
    """Files a request. The commitment covers the sub, and the recipient is the regulator's age public key."""
    by = require_submitter("identity")
    require("regulator" in pki.organisation(by).kinds, NOT_A_REGULATOR, "only a regulator can request a disclosure")
    require(len(id) == 32 and id == id.lower() and unhex(id), BAD_REQUEST, "an id has 32 lower-case hexadecimal digits")
    require(not state.get("request/" + id), BAD_REQUEST, "the id is in use")
    require(reference.strip() and len(reference) <= 200, BAD_REQUEST, "a reference has 1 to 200 bytes")
    require(len(commitment) == 32, BAD_REQUEST, "a commitment has 32 bytes")
    require(len(recipient) == 62 and recipient.startswith("age1"), BAD_REQUEST, "the recipient is not an age X25519 key")
    require(now() < expires and expires <= now() + 90 * DAY, BAD_REQUEST, "a request expires within 90 days")
    entry = require(len(app) <= 64 and state.read("apps", "app/" + app), BAD_REQUEST, "no app has this client id")
    state.put("request/" + id, {
        "id": id, "regulator": by, "key": signers()[0].key, "reference": reference, "recipient": recipient,
        "expires": expires, "app": app, "operator": entry["operator"], "commitment": commitment,
        "home": "", "person": b"", "approvals": [], "results": [],
    })
    emit("requested", id = id, operator = entry["operator"])

command(request, id = str, app = str, reference = str, commitment = bytes, recipient = str, expires = int)

def find(id):
    return require(len(id) == 32 and state.get("request/" + id), UNKNOWN_REQUEST, "there is no such request")

def current(id, parties):
    """Returns a request that has not expired, and in which the caller is one of the named parties."""
    by, r = require_submitter("identity"), find(id)
    require(by in [r[p] for p in parties], NOT_A_PARTY, "this step belongs to another operator")
    require(now() < r["expires"] and pki.organisation(r["regulator"]).active, EXPIRED, "the request has ended")

    # The thief of a regulator's key would have named a recipient of its own.
    require(pki.roles(r["key"], "identity", r["regulator"]), EXPIRED, "the request has ended with the key that filed it")
    return r

def approvers(r):
    """Returns the parties whose admins have approved a request."""
    parties = {name: True for name in [r["operator"], r["home"]]}
    return [name for name in parties if name in r["approvals"] or pki.roles(r["key"], "disclose", name, r["id"])]

def confirm(id):
    """Makes the approval of the caller's admins permanent, so that they can withdraw the appointment."""
    r, by = current(id, ["operator", "home"]), signers()[0].organisation
    require(by in approvers(r), NOT_APPROVED, "the admins of %s have not approved the request" % by)
    if by not in r["approvals"]:
        state.put("request/" + id, dict(r, approvals = r["approvals"] + [by]))

command(confirm, id = str)

def refer(id, home, person):
    """Names the home operator, and commits to the person's DID. After a porting, only the home operator can change."""
    r = current(id, ["operator"])
    require(r["operator"] in r["approvals"], NOT_APPROVED, "the app's operator has not approved the request")
    organisation = pki.organisation(home)
    require(organisation and "operator" in organisation.kinds and len(person) == 32, BAD_REQUEST, "the referral is malformed")
    require(r["person"] in (b"", person), OTHER_PERSON, "the request concerns another person")
    state.put("request/" + id, dict(r, home = home, person = person))
    emit("referred", id = id, operator = home)

command(refer, id = str, home = str, person = bytes)

def disclose(id, digest):
    """Records the SHA-256 of an encrypted result, and the operator that wrote it. The state keeps the last eight."""
    r = current(id, ["home"])
    require(r["home"] in r["approvals"], NOT_APPROVED, "the home operator has not approved the request")
    require(len(digest) == 32, BAD_REQUEST, "a digest has 32 bytes")
    state.put("request/" + id, dict(r, results = r["results"][-7:] + [{"operator": r["home"], "digest": digest}]))
    emit("disclosed", id = id)

command(disclose, id = str, digest = bytes)

def requests(id = ""):
    """Lists the requests whose ids start with a text. The approvals include those that are not yet confirmed."""
    return state.page("request/" + id, lambda key, r: dict(r, approvals = approvers(r)))

paged_query(requests, id = str)

def spent(key, operator):
    """Lists the scopes of an operator's appointments of a key that are no longer needed."""
    scopes = [x.scope for x in pki.roles(key, "disclose", operator) if len(x.scope) == 32]
    found = [state.get("request/" + id) for id in scopes]
    return [r["id"] for r in found if r and (operator in r["approvals"] or now() >= r["expires"])]

query(spent, key = bytes, operator = str)
