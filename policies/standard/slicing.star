"""Records which CAs speak for a PLMN, and which slice links exist between two PLMNs.

The key "anchor/PLMN/SHA-256 of the CA certificate" holds a trust anchor. The key "link/ID" holds a link, whose id is a
salted commitment to terms that only its two parties have.

A contract is not notified when the PKI changes. A relying party therefore checks for itself that an anchor's CA is
registered for the PLMN, and that the keys that signed a link have not been bulk-revoked.
"""

load("lib.star", "MISSING_ROLE", "role")

BAD_PLMN = 1
BAD_ANCHOR = 2
UNKNOWN_ANCHOR = 3
BAD_LINK = 4
LINK_EXISTS = 5
UNKNOWN_LINK = 6
LINK_ENDED = 7
NOT_SUSPENDED = 8

def padded(plmn):
    """Returns the six digits under which the ledger knows a PLMN such as 001-01."""
    mcc, _, mnc = plmn.partition("-")
    require(len(mcc) == 3 and len(mnc) in (2, 3) and (mcc + mnc).isdigit(), BAD_PLMN, "a PLMN is written as MCC-MNC, such as 001-01")
    return mcc + "0" * (3 - len(mnc)) + mnc

def has_role(signer, name):
    """Reports whether a signer is a service key to which its own organisation gave a role."""
    return signer.kind == "service" and role(signer, name, by = signer.organisation) != None

def signer_for(plmn, name):
    """Returns a signer that has a role from the owner of a PLMN."""
    for s in signers():
        if has_role(s, name) and pki.owns(s.organisation, "plmn", plmn):
            return s
    refuse(MISSING_ROLE, "the call needs a service key of the owner of %s that has the role %s" % (plmn, name))

def anchor_key(plmn, ca):
    return "anchor/%s/%s" % (padded(plmn), sha256(ca).hex())

def anchor(plmn, ca, above = []):
    """Makes a CA certificate a trust anchor of a PLMN. above holds the certificates from its issuer up to the root."""
    key = anchor_key(plmn, ca)
    owner = signer_for(plmn, "anchor").organisation
    require(len(ca) > 0 and len(above) <= 3, BAD_ANCHOR, "an anchor is one CA certificate, with at most three above it")
    state.put(key, {"plmn": plmn, "organisation": owner, "ca": ca, "above": above})
    emit("anchored", plmn = plmn, ca = sha256(ca))

def withdraw(plmn, ca):
    """Withdraws a trust anchor."""
    key = anchor_key(plmn, ca)
    signer_for(plmn, "anchor")
    require(state.get(key), UNKNOWN_ANCHOR, "this CA is not an anchor of " + plmn)
    state.delete(key)
    emit("withdrawn", plmn = plmn, ca = sha256(ca))

def open_link(id):
    """Returns a link that has not ended."""
    record = require(len(id) == 32 and state.get("link/" + id.hex()), UNKNOWN_LINK, "there is no such link")
    require(not record["ended"], LINK_ENDED, "the link has ended")
    return record

def save(event, record):
    """Stores a link. Its field stopped is the time since which it has been suspended or ended, or 0."""
    record["stopped"] = (record["stopped"] or now()) if record["ended"] or record["suspended_by"] else 0
    state.put("link/" + record["id"].hex(), record)
    emit(event, id = record["id"], visited = record["visited"]["plmn"], home = record["home"]["plmn"])

def party(plmn):
    signer = signer_for(plmn, "link")
    return {"plmn": plmn, "organisation": signer.organisation, "key": signer.key}

def link(id, visited, home, replaces = b""):
    """Creates a link. Both sides must sign. A link that it replaces ends, and passes on its suspensions."""
    require(len(id) == 32, BAD_LINK, "the id is a commitment of 32 bytes")
    require(padded(visited) != padded(home), BAD_LINK, "a link joins two different PLMNs")
    record = {"id": id, "visited": party(visited), "home": party(home), "created": now(), "suspended_by": [], "ended": False, "stopped": 0}
    require(not state.get("link/" + id.hex()), LINK_EXISTS, "a link with this id exists or has ended")
    if replaces:
        old = open_link(replaces)
        for side in ("visited", "home"):
            same = all([old[side][field] == record[side][field] for field in ("plmn", "organisation")])
            require(same, BAD_LINK, "a link replaces only a link between the same parties")
        record.update(replaces = replaces, suspended_by = old["suspended_by"], stopped = old["stopped"])
        save("ended", dict(old, ended = True))
    save("linked", record)

def own_link(id):
    """Returns a link that has not ended, and the caller's organisation, which must be a party to it."""
    record, caller = open_link(id), signers()[0]
    parties = [record[side]["organisation"] for side in ("visited", "home")]
    allowed = caller.organisation in parties and has_role(caller, "link")
    require(allowed, MISSING_ROLE, "the call needs a service key of %s or %s that has the role link" % tuple(parties))
    return record, caller.organisation

def suspend(id):
    """Suspends a link on behalf of the caller's side."""
    record, caller = own_link(id)
    if caller not in record["suspended_by"]:
        record["suspended_by"].append(caller)
        save("suspended", record)

def resume(id):
    """Lifts the suspension by the caller's side. A suspension by the other side stays."""
    record, caller = own_link(id)
    require(caller in record["suspended_by"], NOT_SUSPENDED, caller + " has not suspended this link")
    record["suspended_by"].remove(caller)
    save("resumed", record)

def end(id):
    """Ends a link for good."""
    record, _ = own_link(id)
    save("ended", dict(record, ended = True))

def anchors():
    """Lists the trust anchors."""
    return state.page("anchor/", lambda key, a: {"plmn": a["plmn"], "organisation": a["organisation"], "ca": sha256(a["ca"])})

def links(plmn = ""):
    """Lists the links of a PLMN, or all links."""
    return state.page("link/", lambda key, l: l if plmn in ("", l["visited"]["plmn"], l["home"]["plmn"]) else None)

command(anchor, plmn = str, ca = bytes, above = [bytes])
command(withdraw, plmn = str, ca = bytes)
command(link, id = bytes, visited = str, home = str, replaces = bytes)
command(suspend, id = bytes)
command(resume, id = bytes)
command(end, id = bytes)
paged_query(anchors)
paged_query(links, plmn = str)
