"""Holds a salted commitment, a status and the home operator for each person, under a random id.

The commitment covers the person's keys and attributes. Only the home operator holds them, and it can erase them.

Every command needs a submitting key to which its own admins gave the role "identity".
"""

load("lib.star", "DAY", "require_submitter")

NOT_AN_OPERATOR = 1
BAD_PERSON = 2
ID_TAKEN = 3
UNKNOWN_PERSON = 4
OTHER_OPERATOR = 5
CHANGED = 6
NOT_RELEASED = 7

def check_commitment(commitment):
    require(len(commitment) == 32, BAD_PERSON, "a commitment has 32 bytes")

def own(id):
    """Returns a person of the submitting operator who has not been erased."""
    by, person = require_submitter("identity"), state.get("person/" + id)
    require(person and person["status"] != "erased", UNKNOWN_PERSON, "there is no such person")
    require(person["operator"] == by, OTHER_OPERATOR, "the person has another home operator")
    return person

def enrol(id, commitment):
    """Registers a person with the submitting operator as their home operator."""
    organisation = pki.organisation(require_submitter("identity"))
    require("operator" in organisation.kinds, NOT_AN_OPERATOR, "only an operator can enrol a person")
    require(len(id) == 32 and id == id.lower() and unhex(id), BAD_PERSON, "an id has 32 lower-case hexadecimal digits")
    check_commitment(commitment)
    require(not state.get("person/" + id), ID_TAKEN, "the id is in use")
    state.put("person/" + id, {"operator": organisation.name, "status": "active", "version": 1, "commitment": commitment})

command(enrol, id = str, commitment = bytes)

def update(id, version, commitment):
    """Replaces a person's commitment. The version must be one more than the current one."""
    person = own(id)
    check_commitment(commitment)
    require(version == person["version"] + 1, CHANGED, "the person has changed in the meantime")
    state.put("person/" + id, dict(person, version = version, commitment = commitment))

command(update, id = str, version = int, commitment = bytes)

def set_status(id, status):
    person = own(id)
    if person["status"] != status:
        state.put("person/" + id, dict(person, status = status))

def suspend(id):
    """Stops a person's logins."""
    set_status(id, "suspended")

command(suspend, id = str)

def resume(id):
    """Ends a suspension."""
    set_status(id, "active")

command(resume, id = str)

def erase(id):
    """Deactivates a person for good. The id cannot be used again."""
    state.put("person/" + id, dict(own(id), status = "erased", commitment = b""))

command(erase, id = str)

def port_out(id, version, to, expires):
    """Lets another operator take over a person before `expires`, in Unix seconds, and within a day.

    A change of the person cancels this. So does the revocation of the submitting key, which may have been stolen.
    """
    require(version == own(id)["version"], CHANGED, "the person has changed in the meantime")
    organisation = pki.organisation(to)
    require(organisation and "operator" in organisation.kinds, NOT_AN_OPERATOR, "a person can move only to an operator")
    expires = min(expires, now() + DAY)
    state.put("porting/" + id, {"to": to, "version": version, "expires": expires, "key": signers()[0].key})

command(port_out, id = str, version = int, to = str, expires = int)

def port_in(id, version, commitment):
    """Makes the submitting operator the home of a person whom port_out has released to it."""
    by, release = require_submitter("identity"), state.get("porting/" + id)
    require(release and release["to"] == by and now() < release["expires"], NOT_RELEASED, "the person is not released to this operator")
    person = state.get("person/" + id)
    unchanged = person["status"] == "active" and person["version"] == release["version"]
    require(unchanged and version == person["version"] + 1, CHANGED, "the person has changed in the meantime")
    require(pki.roles(release["key"], "identity", person["operator"]), NOT_RELEASED, "the releasing key has ended")
    check_commitment(commitment)
    state.put("person/" + id, dict(person, operator = by, version = version, commitment = commitment))
    state.delete("porting/" + id)

command(port_in, id = str, version = int, commitment = bytes)
