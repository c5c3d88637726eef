"""Lists the operators that exchange fraud warnings, and how many blinded elements each pair exchanged on each day.

Both sides of a pair report their own counts, so anyone can compare them. No number and no tag is stored here.

Every command needs a submitting key to which its own admins gave the role "identity".
"""

load("lib.star", "require_submitter")

NOT_AN_OPERATOR = 1
BAD_MEMBER = 2
BAD_COUNT = 3

def submitter():
    organisation = pki.organisation(require_submitter("identity"))
    require("operator" in organisation.kinds, NOT_AN_OPERATOR, "only an operator can exchange fraud warnings")
    return organisation.name

def join(url, root, key):
    """Publishes the operator's URL, the root certificate of that URL, and the Ed25519 key of its TLS client."""
    operator = submitter()
    require(len(url) <= 256 and url.startswith("https://"), BAD_MEMBER, "the URL must be https")
    require(len(root) <= 4096 and len(key) == 32, BAD_MEMBER, "the root has at most 4096 bytes, and the key has 32")
    state.put("member/" + operator, {"url": url, "root": root, "key": key})

command(join, url = str, root = bytes, key = bytes)

def leave():
    """Removes the operator. Its counts stay."""
    key = "member/" + submitter()
    if state.get(key):
        state.delete(key)

command(leave)

def count(day, peer, sent, answered):
    """Records the operator's totals with one peer for a UTC day, given as YYYY-MM-DD. A total never decreases."""
    operator = submitter()
    require(len(day) == 10 and day.replace("-", "").isdigit(), BAD_COUNT, "a day has the form YYYY-MM-DD")
    require(pki.organisation(peer), BAD_COUNT, "the peer is not an organisation")
    key = "count/%s/%s/%s" % (day, operator, peer)
    old = state.get(key, {"sent": 0, "answered": 0})
    new = {"day": day, "operator": operator, "peer": peer, "sent": max(sent, old["sent"]), "answered": max(answered, old["answered"])}
    if new != old:
        state.put(key, new)

command(count, day = str, peer = str, sent = int, answered = int)

def counts():
    """Lists the counts, oldest first."""
    return state.page("count/", lambda key, record: record)

paged_query(counts)
