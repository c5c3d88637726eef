"""Holds each operator's keys for signing credentials, and the hash of its current status list.

The key of a record is the operator's short name. One proof of the record lets a verifier check credentials offline.

Every command needs a submitting key to which its own admins gave the role "identity".
"""

load("lib.star", "require_submitter")

NOT_AN_OPERATOR = 1
BAD_ISSUER = 2
CHANGED = 3

def publish(version, keys, url, digest):
    """Replaces the submitting operator's record. The version must be one more than the current one."""
    organisation = pki.organisation(require_submitter("identity"))
    require("operator" in organisation.kinds, NOT_AN_OPERATOR, "only an operator can issue credentials")
    require(len(keys) in range(65, 21 * 65, 65), BAD_ISSUER, "the keys must be 1 to 20 uncompressed P-256 points")
    require(len(url) <= 256 and url.partition("://")[0] in ("http", "https"), BAD_ISSUER, "the URL must be http or https")
    require(len(digest) == 32, BAD_ISSUER, "the digest must have 32 bytes")
    current = state.get(organisation.name, {"version": 0})
    require(version == current["version"] + 1, CHANGED, "the record has changed in the meantime")
    state.put(organisation.name, {"version": version, "keys": keys, "url": url, "digest": digest})

command(publish, version = int, keys = bytes, url = str, digest = bytes)
