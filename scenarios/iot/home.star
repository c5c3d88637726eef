"""Records which devices belong to a home, and which of them are quarantined.

An MQTT bridge turns the query `allowed` into the broker's access control list.

Roles, both appointed by the owner's operator:
  person   the owner's pseudonym
  gateway  a device that watches a home; the scope is the home's name
"""

load("lib.star", "BAD_FORMAT", "DAY", "MISSING_ROLE", "signers_with")
load("lib.star", "require_certificate", "require_hash", "require_organisation", "require_text", "time_of")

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
    require_hash(UNKNOWN_DEVICE, "the device's key id", key)
    device = require(pki.device(key), UNKNOWN_DEVICE, "%s is not the key id of a published device" % key.hex())
    member = require(state.get(member_key(device)), UNKNOWN_DEVICE, "the device %s has not joined a home" % key.hex())
    return member_key(device), member

def is_quarantined(device):
    return state.get(member_key(device), {}).get("quarantine") != None

def require_owner(home):
    owners = [s for s in signers_with("person", by = home["operator"]) if s.key == home["owner"]]
    require(owners, NOT_THE_OWNER,
            "the home's owner %s must sign, as a person of %s" % (home["owner"].hex(), home["operator"]))

def join(home, certificate, operator = ""):
    """Adds the device with this published certificate to a home. The owner and the device sign.

    The first person to use a home's name becomes its owner, and must name the operator that appointed their pseudonym.
    A device joins again to renew its certificate or to move. A quarantined device can do that only after 30 days.
    """
    require_text(BAD_FORMAT, "the home", home, 40)
    require(home.replace("-", "").isalnum(), BAD_FORMAT,
            "the home %r must consist of letters and digits, with any hyphens" % home)
    device = require_certificate(BAD_CERTIFICATE, certificate)
    require(device.key in [s.key for s in signers()], MISSING_ROLE, "the device %s must sign" % device.key.hex())
    held = state.get(member_key(device), {}).get("quarantine")
    if held and now() < held["time"] + MOVE_AFTER:
        refuse(QUARANTINED, "the device is quarantined, and can join only from " + time_of(held["time"] + MOVE_AFTER))

    record = state.get("home/" + home)
    if record:
        require_owner(record)
        require(operator in ("", record["operator"]), BAD_FORMAT,
                "the home's operator is %s, not %r" % (record["operator"], operator))
    else:
        require(operator, MISSING_ROLE, "the home %r is new, so the call must name its owner's operator" % home)
        require_organisation(MISSING_ROLE, "the operator", operator, "operator")

        # A pseudonym is a bare key. A rival operator could give the role to the submitter's key or to the device.
        persons = [s for s in signers_with("person", by = operator, kind = "operator") if s.kind == "key"]
        owner = require(persons, MISSING_ROLE, "a person that %s appointed must sign" % operator)[0]
        state.put("home/" + home, {"owner": owner.key, "operator": operator})
    state.put(member_key(device), {"home": home, "device": device.key, "certificate": certificate, "quarantine": None})
    emit("joined", home = home, device = device.key)

command(join, home = str, certificate = bytes, operator = str)

def quarantine(device, evidence):
    """Quarantines the device with this key id. Its home's gateway signs, and gives a commitment to the evidence."""
    require_hash(BAD_FORMAT, "the evidence", evidence)
    key, member = find(device)
    operator = state.get("home/" + member["home"])["operator"]
    signed = [s for s in signers_with("gateway", operator, member["home"]) if s.device]
    require(signed, MISSING_ROLE, "a gateway of the home %r must sign" % member["home"])
    gateways = [s for s in signed if not is_quarantined(s.device)]
    require(gateways, MISSING_ROLE, "the gateway %s is quarantined itself" % signed[0].key.hex())
    require(not member["quarantine"], QUARANTINED, "the device %s is quarantined already" % device.hex())
    member["quarantine"] = {"gateway": gateways[0].key, "evidence": evidence, "time": now()}
    state.put(key, member)
    emit("quarantined", home = member["home"], device = device)

command(quarantine, device = bytes, evidence = bytes)

def restore(device):
    """Ends the quarantine of the device with this key id. Only the home's owner can do that."""
    key, member = find(device)
    require_owner(state.get("home/" + member["home"]))
    require(member["quarantine"], NOT_QUARANTINED, "the device %s is not quarantined" % device.hex())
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
