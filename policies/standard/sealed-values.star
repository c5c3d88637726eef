"""Lists each organisation's encryption keys, and delivers sealed values.

A sealed value is named by its sender and its commitment, and never changes. Other contracts check one with
require_sealed from lib.star.

Every command needs a submitting key to which its own admins gave the role "identity". Publishing an encryption key
also needs the role "custodian", so that the thief of an everyday service key cannot divert an organisation's values.
"""

load("lib.star", "HOUR", "require_submitter")

BAD_KEY = 1
BAD_VALUE = 2
OLD_KEY = 3
WRONG_PART = 4

MAX_RECIPIENTS = 8
MAX_PARTS = 420

def key_name(organisation, id):
    return "key/%s/%s" % (organisation, id.hex())

def rotate(public):
    """Makes a public key of MLKEM768-X25519 the current encryption key of the caller's organisation."""
    organisation = require_submitter("identity")
    require_submitter("custodian")
    require(len(public) == 1216, BAD_KEY, "a public key has 1216 bytes")

    # This is the modulus check of FIPS 203, section 7.2. An invalid key would stop others from sealing to its owner.
    b = list(public[:1152].elems())
    for i in range(0, 1152, 3):
        if b[i + 1] % 16 * 256 + b[i] >= 3329 or b[i + 2] * 16 + b[i + 1] // 16 >= 3329:
            refuse(BAD_KEY, "the ML-KEM key is not valid")

    id, old = sha256(public), state.get("current/" + organisation)
    require(not state.get(key_name(organisation, id)), BAD_KEY, "the key has been published before")
    if old:
        state.put(key_name(organisation, old), dict(state.get(key_name(organisation, old)), replaced = now()))
    state.put(key_name(organisation, id), {"organisation": organisation, "id": id, "public": public, "published": now()})
    state.put("current/" + organisation, id)
    emit("rotated", organisation = organisation, id = id)

def check_recipients(recipients):
    names = [r["organisation"] for r in recipients]
    require(names and len(names) <= MAX_RECIPIENTS and len({n: 1 for n in names}) == len(names), BAD_VALUE, "a value has 1 to 8 distinct recipients")
    for r in recipients:
        # A replaced key counts for an hour, so that a recipient cannot avoid a delivery by rotating all the time.
        key = state.get(key_name(r["organisation"], r["key"]))
        require(key and now() < key.get("replaced", now()) + HOUR, OLD_KEY, "that is not the current key of " + r["organisation"])

def store(commitment, context, recipients, parts, index, data):
    """Stores one part of a value's ciphertext. The parts are stored in order, each with the same other arguments."""
    sender = require_submitter("identity")
    valid = len(commitment) == 32 and len(context) <= 256 and 1 <= parts and parts <= MAX_PARTS and data
    require(valid, BAD_VALUE, "the commitment, the context or the size is not valid")
    name = "%s/%s" % (sender, commitment.hex())
    header = {"sender": sender, "commitment": commitment, "context": context, "recipients": recipients, "parts": parts}
    value = state.get("value/" + name, dict(header, stored = 0))
    require(value == dict(header, stored = index) and index < parts, WRONG_PART, "that is not the value's next part")
    if index == 0:
        check_recipients(recipients)
    state.put("part/%s/%d" % (name, index), data)
    value["stored"] += 1
    if value["stored"] == parts:
        value["delivered"] = now()
        emit("delivered", sender = sender, commitment = commitment, recipients = [r["organisation"] for r in recipients])
    state.put("value/" + name, value)

def keys(organisation = ""):
    """Lists the encryption keys of one organisation, or of all."""
    return state.page("key/" + (organisation and organisation + "/"), lambda _, k: {f: k[f] for f in k if f != "public"})

def values(sender = "", recipient = ""):
    """Lists the delivered values, or only those of a sender or for a recipient."""
    def item(_, v):
        return v if "delivered" in v and recipient in [""] + [r["organisation"] for r in v["recipients"]] else None

    return state.page("value/" + (sender and sender + "/"), item)

command(rotate, public = bytes)
command(store, commitment = bytes, context = str, recipients = [{"organisation": str, "key": bytes}], parts = int, index = int, data = bytes)
paged_query(keys, organisation = str)
paged_query(values, sender = str, recipient = str)
