"""Holds a copy of the number ranges that the members have granted, and the keys with which their holders sign statements.

A range is a namespace of the type e164. The log does not show when a vote on a namespace takes effect, but it shows the
values of a contract, and each has a proof. Any operator can bring the copy of any range up to date.

Every command needs a submitting key to which its own admins gave the role "identity".
"""

load("lib.star", "require_submitter")

BAD_KEY = 1

def count_ranges(holder, change):
    """Keeps the number of an organisation's ranges, so that one read tells whether it has any."""
    if holder:
        state.put("count/" + holder, (state.get("count/" + holder) or 0) + change or None)

def record(prefix, holder):
    """Records that an organisation holds a prefix, if it does. Otherwise it deletes the prefix's record if that is outdated."""
    require_submitter("identity")
    old = state.get("range/" + prefix)
    if old and pki.owns(old, "e164", prefix):
        return
    new = holder if pki.owns(holder, "e164", prefix) else None
    if new != old:
        state.put("range/" + prefix, new)
        count_ranges(old, -1)
        count_ranges(new, 1)

command(record, prefix = str, holder = str)

def ranges(holder):
    """Lists the prefixes that an organisation holds."""
    return state.page("range/", lambda key, name: key.removeprefix("range/") if name == holder else None)

paged_query(ranges, holder = str)

def set_key(key):
    """Replaces the Ed25519 key with which the submitting operator signs statements about ported numbers."""
    operator = require_submitter("identity")
    require(len(key) == 32, BAD_KEY, "an Ed25519 key has 32 bytes")
    state.put("key/" + operator, key)

command(set_key, key = bytes)
