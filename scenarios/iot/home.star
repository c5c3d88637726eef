"""Records which devices belong to a home, and which of them are quarantined.

An MQTT bridge turns the query `allowed` into the broker's access control list.

Roles, both appointed by the owner's operator:
  person   the owner's pseudonym
  gateway  a device that watches a home; the scope is the home's name
"""

load("lib.star", "BAD_FORMAT", "DAY", "MISSING_ROLE", "signers_with")

BAD_CERTIFICATE = 1
NOT_THE_OWNER = 2
UNKNOWN_DEVICE = 3
QUARANTINED = 4
NOT_QUARANTINED = 5

MOVE_AFTER = 30 * DAY  # of quarantine, so that a silent owner cannot block a device that they have sold

def member_key(device):
    # The id survives a rekey, so a new key does not end a quarantine.
    return "device/" + device.id.hex()

def find(key):
    """Returns the state key and the record of the device that has or had a key."""
    device = pki.device(key)
    member = device and state.get(member_key(device))
    require(member, UNKNOWN_DEVICE, "the device has not joined a home")
    return member_key(device), member

def is_quarantined(device):
    return state.get(member_key(device), {}).get("quarantine") != None

def require_owner(home):
    owners = [s for s in signers_with("person", by = home["operator"]) if s.key == home["owner"]]
    require(owners, NOT_THE_OWNER, "the home's owner must sign")

def join(home, certificate, operator = ""):
    """Adds the device with this published certificate to a home. The owner and the device sign.

    The first person to use a home's name becomes its owner, and must name the operator that appointed their pseudonym.
    A device joins again to renew its certificate or to move. A quarantined device can do that only after 30 days.
    """
    require(len(home) <= 40 and home.replace("-", "").isalnum(), BAD_FORMAT, "home: want up to 40 letters, digits and hyphens")
    device = pki.certificate(certificate)
    require(device and device.good, BAD_CERTIFICATE, "the certificate is not published, or is revoked, suspended or expired")
    require(device.key in [s.key for s in signers()], MISSING_ROLE, "the device must sign")
    held = state.get(member_key(device), {}).get("quarantine")
    require(not held or now() >= held["time"] + MOVE_AFTER, QUARANTINED, "the device is quarantined")

    record = state.get("home/" + home)
    if record:
        require_owner(record)
        require(operator in ("", record["operator"]), BAD_FORMAT, "operator: the home belongs to " + record["operator"])
    else:
        # A pseudonym is a bare key. A rival operator could give the role to the submitter's key or to the device.
        persons = [s for s in signers_with("person", by = operator, kind = "operator") if s.kind == "key"]
        owner = require(persons, MISSING_ROLE, "the owner must sign, and name their operator")[0]
        state.put("home/" + home, {"owner": owner.key, "operator": operator})
    state.put(member_key(device), {"home": home, "device": device.key, "certificate": certificate, "quarantine": None})
    emit("joined", home = home, device = device.key)

command(join, home = str, certificate = bytes, operator = str)

def quarantine(device, evidence):
    """Cuts off the device with this key id. Its home's gateway signs, and gives a commitment to the evidence."""
    require(len(evidence) == 32, BAD_FORMAT, "evidence: want a commitment of 32 bytes")
    key, member = find(device)
    operator = state.get("home/" + member["home"])["operator"]
    gateways = [s for s in signers_with("gateway", operator, member["home"]) if s.device and not is_quarantined(s.device)]
    require(gateways, MISSING_ROLE, "a gateway of the home must sign, and must not be quarantined itself")
    require(not member["quarantine"], QUARANTINED, "the device is quarantined already")
    member["quarantine"] = {"gateway": gateways[0].key, "evidence": evidence, "time": now()}
    state.put(key, member)
    emit("quarantined", home = member["home"], device = device)

command(quarantine, device = bytes, evidence = bytes)

def restore(device):
    """Ends the quarantine of the device with this key id. Only the home's owner can do that."""
    key, member = find(device)
    require_owner(state.get("home/" + member["home"]))
    require(member["quarantine"], NOT_QUARANTINED, "the device is not quarantined")
    member["quarantine"] = None
    state.put(key, member)
    emit("restored", home = member["home"], device = device)

command(restore, device = bytes)

def remove(device):
    """Removes the device with this key id from its home. The owner signs, and the device need not."""
    key, member = find(device)
    require_owner(state.get("home/" + member["home"]))
    state.delete(key)
    emit("removed", home = member["home"], device = device)

command(remove, device = bytes)

def allowed(home = None):
    """Lists the devices that are not quarantined and whose certificates are good, in one home or in all."""

    def item(key, member):
        if member["quarantine"] or home not in (None, member["home"]):
            return None
        device = pki.certificate(member["certificate"])
        return member if device and device.good else None

    return state.page("device/", item)

paged_query(allowed, home = str)

# Tests

EVIDENCE = sha256("evidence")

def furnish(t):
    """Returns the owner, the gateway and a camera of the home h-1."""
    t.organisation("op-one", "operator")
    owner, camera = t.bare_key("op-one", "person"), t.device("op-one")
    t.call("join", owner, camera, home = "h-1", certificate = camera.certificate, operator = "op-one")
    return owner, t.device("op-one", "gateway", "h-1"), camera

def allowed_keys(t):
    return [member["device"] for member in t.query("allowed")]

def test_only_the_owner_ends_a_quarantine(t):
    owner, gateway, camera = furnish(t)
    t.refused(NOT_QUARANTINED, "restore", owner, device = camera.key)
    t.call("quarantine", gateway, device = camera.key, evidence = EVIDENCE)
    t.refused(QUARANTINED, "quarantine", gateway, device = camera.key, evidence = EVIDENCE)
    neighbour = t.bare_key("op-one", "person")
    t.refused(NOT_THE_OWNER, "restore", gateway, device = camera.key)
    t.refused(NOT_THE_OWNER, "restore", neighbour, device = camera.key)
    t.refused(QUARANTINED, "join", neighbour, camera, home = "h-2", certificate = camera.certificate)
    t.equal(allowed_keys(t), [])
    t.call("restore", owner, device = camera.key)
    t.equal(allowed_keys(t), [camera.key])
    t.equal(t.query("allowed", home = "h-2"), [])

def test_neither_owner_nor_device_can_trap_the_other(t):
    owner, gateway, camera = furnish(t)
    buyer = t.bare_key("op-one", "person")
    t.refused(BAD_FORMAT, "join", owner, camera, home = "h-1", certificate = camera.certificate, operator = "op-two")
    t.call("quarantine", gateway, device = camera.key, evidence = EVIDENCE)
    t.advance(MOVE_AFTER)
    t.equal(allowed_keys(t), [])
    t.call("join", buyer, camera, home = "h-2", certificate = camera.certificate, operator = "op-one")
    t.refused(NOT_THE_OWNER, "remove", owner, device = camera.key)
    t.call("remove", buyer, device = camera.key)
    t.equal(allowed_keys(t), [])

def test_a_revoked_certificate_cannot_join_or_stay(t):
    owner, _, camera = furnish(t)
    t.revoke(camera)
    t.equal(allowed_keys(t), [])
    t.fails("revoked", "join", owner, camera, home = "h-1", certificate = camera.certificate)
    t.refused(BAD_CERTIFICATE, "join", owner, home = "h-1", certificate = camera.certificate)
    t.refused(BAD_CERTIFICATE, "join", owner, t.device("op-one"), home = "h-1", certificate = b"unpublished")

def test_owner_and_device_both_sign(t):
    owner, gateway, _ = furnish(t)
    lamp = t.device("op-one")
    t.refused(MISSING_ROLE, "join", owner, gateway, home = "h-1", certificate = lamp.certificate)
    t.refused(NOT_THE_OWNER, "join", t.bare_key("op-one", "person"), lamp, home = "h-1", certificate = lamp.certificate)
    t.refused(MISSING_ROLE, "join", t.bare_key("no-operator", "person"), lamp, home = "h-2", certificate = lamp.certificate,
              operator = "no-operator")
    t.refused(BAD_FORMAT, "join", owner, lamp, home = "h/#", certificate = lamp.certificate)

def test_only_a_trusted_gateway_quarantines(t):
    owner, gateway, camera = furnish(t)
    t.refused(UNKNOWN_DEVICE, "quarantine", gateway, device = gateway.key, evidence = EVIDENCE)
    t.call("join", owner, gateway, home = "h-1", certificate = gateway.certificate)
    t.call("quarantine", gateway, device = gateway.key, evidence = EVIDENCE)
    for signer in [gateway, t.device("op-one", "gateway", "h-2"), t.device("op-two", "gateway", "h-1")]:
        t.refused(MISSING_ROLE, "quarantine", signer, device = camera.key, evidence = EVIDENCE)

def test_a_rival_operator_cannot_claim_a_new_home(t):
    owner, camera = t.bare_key(t.organisation("op-one", "operator"), "person"), t.device("op-one")
    bridge = t.appoint(t.service_key("op-one"), t.organisation("rival", "operator"), "person")
    t.call("join", bridge, owner, camera, home = "h-1", certificate = camera.certificate, operator = "op-one")
    t.equal(t.get("home/h-1"), {"owner": owner.key, "operator": "op-one"})
