"""Anchors the audit trails of operators' services, so that nobody can rewrite a trail unnoticed.

The key of a trail is its organisation's short name, a slash and the trail's name. Its value is the newest anchor, which
has the heads of the hash chains that have grown since the anchor before it. The key's history has all anchors.

Every command needs a submitting key to which its own admins gave the role "identity".
"""

load("lib.star", "DAY", "require_submitter")

BAD_ANCHOR = 1
NOT_NEWEST = 2
BACKWARDS = 3

MAX_HEADS = 32
MIN_RETENTION = 30 * DAY
MAX_RETENTION = 11000 * DAY
MAX_INTEGER = 1 << 53
MAX_STEP = 1 << 20  # so that nobody can use up the numbers of a trail

# A head covers the records from + 1 to size of a chain. The hash and the time, in milliseconds, are those of the last.
HEAD = {"chain": str, "from": int, "size": int, "hash": bytes, "time": int}

def check_name(name):
    require(len(name) <= 32 and name.isalnum(), BAD_ANCHOR, "a name has 1 to 32 letters or digits")

def anchor(trail, previous, number, heads, retention, restored_to = None):
    """Adds an anchor after the one with the number previous, and promises to keep its records for retention seconds.

    With restored_to, it declares that the database was restored to that anchor, and has lost the records of later ones.
    """
    key = require_submitter("identity") + "/" + trail
    check_name(trail)
    require(MIN_RETENTION <= retention and retention <= MAX_RETENTION, BAD_ANCHOR, "the retention is 30 to 11000 days")
    require(len(heads) <= MAX_HEADS, BAD_ANCHOR, "there are too many heads")
    old = state.get(key, {"number": 0, "heads": [], "keep_until": 0, "accepted": 0})
    require(previous == old["number"], NOT_NEWEST, "the newest anchor has the number %d" % old["number"])
    require(previous < number and number <= previous + MAX_STEP, BACKWARDS, "the number must grow, by at most %d" % MAX_STEP)
    require(restored_to == None or 0 <= restored_to and restored_to < number, BAD_ANCHOR, "restored_to is no earlier anchor")

    sizes = {h["chain"]: h["size"] for h in old["heads"]} if restored_to == None else {}
    for h in heads:
        check_name(h["chain"])
        valid = 0 <= h["from"] and h["from"] < h["size"] and h["size"] < MAX_INTEGER and abs(h["time"]) < MAX_INTEGER
        require(valid and len(h["hash"]) == 32, BAD_ANCHOR, "a head is malformed")
        require(h["from"] >= sizes.get(h["chain"], 0), BACKWARDS, "chain %s is anchored further" % h["chain"])
        sizes[h["chain"]] = h["size"]
    state.put(key, {
        "number": number,
        "previous": previous,
        "time": now(),
        "heads": heads,
        "keep_until": now() + retention,
        "earlier_until": max(old["keep_until"], old.get("earlier_until", 0)),  # when all earlier promises have ended
        "restored_to": restored_to,
        "accepted": old["accepted"] if restored_to == None else number,
    })

def trails():
    """Lists each trail with the number and the time of its newest anchor."""
    return state.page("", lambda key, a: {"trail": key, "number": a["number"], "time": a["time"]})

command(anchor, trail = str, previous = int, number = int, heads = [HEAD], retention = int, restored_to = int)
paged_query(trails)
