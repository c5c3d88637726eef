"""Tests of home.star."""

load("lib.star", "BAD_FORMAT", "MISSING_ROLE")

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

def refuses(t, name, arguments, cases):
    """Checks the code and the text of a refusal for each change to the arguments."""
    for changes, code, text in cases:
        t.equal(t.refused(code, name, *(arguments + [changes])), text)

def test_refusals_name_their_cause(t):
    owner, gateway, camera = furnish(t)
    id, other, join = camera.key.hex(), gateway.key.hex(), {"home": "h-2", "certificate": camera.certificate}
    refuses(t, "join", [camera, join], [
        ({"home": "h 2"}, BAD_FORMAT, 'the home "h 2" must consist of letters and digits, with any hyphens'),
        ({"certificate": gateway.certificate}, MISSING_ROLE, "the device %s must sign" % other),
        ({}, MISSING_ROLE, 'the home "h-2" is new, so the call must name its owner\'s operator'),
        ({"operator": "op-1"}, MISSING_ROLE, 'the operator "op-1" is not a registered organisation'),
        ({"operator": "op-one"}, MISSING_ROLE, "a person that op-one appointed must sign"),
        ({"home": "h-1"}, NOT_THE_OWNER, "the home's owner %s must sign, as a person of op-one" % owner.key.hex()),
    ])
    refuses(t, "join", [owner, camera, join],
            [({"home": "h-1", "operator": "x"}, BAD_FORMAT, 'the home\'s operator is op-one, not "x"')])
    refuses(t, "restore", [owner], [({"device": camera.key}, NOT_QUARANTINED, "the device %s is not quarantined" % id)])
    report = {"device": camera.key, "evidence": EVIDENCE}
    t.call("quarantine", gateway, report)
    refuses(t, "quarantine", [owner], [(report, MISSING_ROLE, 'a gateway of the home "h-1" must sign')])
    refuses(t, "quarantine", [gateway, report], [
        ({"evidence": b""}, BAD_FORMAT, "the evidence has 0 bytes, but must have 32"),
        ({"device": owner.key}, UNKNOWN_DEVICE, "%s is not the key id of a published device" % owner.key.hex()),
        ({"device": gateway.key}, UNKNOWN_DEVICE, "the device %s has not joined a home" % other),
        ({}, QUARANTINED, "the device %s is quarantined already" % id),
    ])
    refuses(t, "quarantine", [t.appoint(camera, "op-one", "gateway", "h-1")],
            [(report, MISSING_ROLE, "the gateway %s is quarantined itself" % id)])
    refuses(t, "join", [camera],
            [(join, QUARANTINED, "the device is quarantined, and can join only from 2030-01-31T00:00:00Z")])
    t.update_device(camera, good = False)
    refuses(t, "join", [owner],
            [(join, BAD_CERTIFICATE, "the status of the certificate of the device %s is not good" % id)])
