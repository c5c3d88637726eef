"""Lists each organisation's service URLs and token keys. They appear in its DID document.

The key of a record is the organisation's short name. Only that organisation can change the record.

Every command needs a submitting key to which its own admins gave the role "identity".
"""

load("lib.star", "require_submitter")

BAD_ID = 1
BAD_SERVICE = 2
BAD_KEY = 3
TOO_MANY = 4

MAX_SERVICES = 16
MAX_KEYS = 8

SERVICE = {"id": str, "type": str, "url": str}

# A public JWK (RFC 7517). The runtime rejects other members, so a private key is never stored.
JWK = {
    "kid": str,
    "kty": str,
    "alg": optional(str),
    "use": optional(str),
    "crv": optional(str),
    "x": optional(str),
    "y": optional(str),
    "n": optional(str),
    "e": optional(str),
}
MEMBERS = {"EC": ["crv", "x", "y"], "OKP": ["crv", "x"], "RSA": ["e", "n"]}

def made_of(text, punctuation, longest):
    """Reports whether a text has 1 to longest characters, which are letters, digits or the given punctuation."""
    if len(text) > longest:
        return False
    for c in punctuation.elems():
        text = text.replace(c, "a")
    return text.isalnum()

def check_service(service):
    require(made_of(service["type"], "-_.", 64), BAD_SERVICE, "a service's type has 1 to 64 letters, digits, -, _ or .")
    scheme, _, rest = service["url"].partition("://")
    valid = scheme in ("http", "https") and made_of(rest, "-._~:/?[]!$&'()*+,;=%", 256) and rest[0] not in "/?:"
    require(valid, BAD_SERVICE, "a service's URL is a short http or https URL without a user or a fragment")

def check_key(key):
    members = require(MEMBERS.get(key["kty"]), BAD_KEY, "kty must be EC, OKP or RSA")
    present = sorted([name for name in key if name not in ("kid", "kty", "alg", "use")])
    require(present == members, BAD_KEY, "a key of this type has the members " + ", ".join(members))
    require(key.get("use", "sig") == "sig", BAD_KEY, "use must be sig")
    for name, value in key.items():
        require(made_of(value, "-_.", 700 if name == "n" else 90), BAD_KEY, "the member %s is malformed" % name)

def update(services = [], keys = [], remove = []):
    """Adds or replaces services and keys of the caller's organisation, and removes those whose ids are in remove."""
    organisation = require_submitter("identity")
    require(len(services) <= MAX_SERVICES and len(keys) <= MAX_KEYS, TOO_MANY, "there are too many services or keys")
    ids = [s["id"] for s in services] + [k["kid"] for k in keys]
    for i, id in enumerate(ids):
        require(made_of(id, "-_.", 64), BAD_ID, "an id has 1 to 64 letters, digits, -, _ or .")
        require(id not in ids[:i] and id not in remove, BAD_ID, "the id %s is given twice" % id)
    for s in services:
        check_service(s)
    for k in keys:
        check_key(k)

    old = state.get(organisation, {"keys": [], "services": []})
    replaced = ids + remove
    new = {
        "keys": sorted([k for k in old["keys"] if k["kid"] not in replaced] + keys, key = lambda k: k["kid"]),
        "services": sorted([s for s in old["services"] if s["id"] not in replaced] + services, key = lambda s: s["id"]),
    }
    require(len(new["services"]) <= MAX_SERVICES and len(new["keys"]) <= MAX_KEYS, TOO_MANY, "there are too many services or keys")
    if new != old:
        state.put(organisation, new)
        emit("updated", organisation = organisation)

def organisations():
    """Lists each organisation's services and keys."""
    return state.page("", lambda name, record: dict(record, organisation = name))

command(update, services = [SERVICE], keys = [JWK], remove = [str])
paged_query(organisations)
