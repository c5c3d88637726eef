"""Lists the apps that people can sign in to, so that every operator knows their names and origins.

Every command needs a submitting key to which its own admins gave the role "identity".
"""

load("lib.star", "require_submitter")

NOT_AN_OPERATOR = 1
BAD_APP = 2
OTHER_OPERATOR = 3
UNKNOWN_APP = 4

LOWER = "abcdefghijklmnopqrstuvwxyz"
DIGITS = "0123456789"

def operator():
    organisation = pki.organisation(require_submitter("identity"))
    require("operator" in organisation.kinds, NOT_AN_OPERATOR, "only an operator can register apps")
    return organisation.name

def consists_of(text, alphabet):
    """Reports whether a text is not empty and has only these ASCII characters. Other scripts have look-alike letters."""
    return text != "" and text.strip(alphabet) == ""

def is_host(host):
    return len(host) <= 192 and consists_of(host, LOWER + DIGITS + ".-") and "" not in host.split(".")

def is_origin(origin):
    scheme, _, authority = origin.partition("://")
    host, colon, port = authority.partition(":")
    if len(origin) > 200 or colon and not consists_of(port, DIGITS) or not is_host(host):
        return False
    return scheme == "https" or scheme == "http" and host in ("localhost", "127.0.0.1")

def register(id, name, origin, kind, sector):
    """Registers an app under its OAuth client id, or changes its name. Nothing else can change.

    The id names the operator, so that no other one can take it while that operator moves here from another ledger.
    """
    by = operator()
    require(len(id) <= 64 and consists_of(id, LOWER + LOWER.upper() + DIGITS + "-_"), BAD_APP, "an id has 1 to 64 letters, digits, - and _")
    require(id.startswith(by + "_"), OTHER_OPERATOR, "an id begins with its operator's name and _")
    require(name.strip() and len(name) <= 100 and len(name.splitlines()) == 1, BAD_APP, "a name is one line of 1 to 100 bytes")
    require(is_origin(origin), BAD_APP, "an origin is https://host[:port] in lower-case ASCII, or http:// on localhost")
    require(kind in ("server", "browser", "native"), BAD_APP, "a kind is server, browser or native")
    require(is_host(sector), BAD_APP, "a sector is a host name in lower-case ASCII")
    old = state.get("app/" + id)
    if old:
        require(not old["removed"], UNKNOWN_APP, "the app was removed, and its id cannot be used again")
        require([old["origin"], old["kind"], old["sector"]] == [origin, kind, sector], BAD_APP, "only an app's name can change")
    state.put("app/" + id, {"id": id, "name": name, "origin": origin, "kind": kind, "sector": sector, "operator": by, "removed": False,
                            "rotations": old["rotations"] if old else 0})

command(register, id = str, name = str, origin = str, kind = str, sector = str)

def own(id):
    by = operator()
    app = require(state.get("app/" + id), UNKNOWN_APP, "there is no such app")
    require(app["operator"] == by, OTHER_OPERATOR, "another operator has registered this app")
    return app

def rotate(id, rotations):
    """Records how often an app's credentials have been replaced. The number never falls."""
    app = own(id)

    # A fixed maximum would let the thief of a service key use up all numbers with one call.
    require(rotations < app["rotations"] + 1000000000, BAD_APP, "the number is too large")
    state.put("app/" + id, dict(app, rotations = max(rotations, app["rotations"])))

command(rotate, id = str, rotations = int)

def remove(id):
    """Removes an app. Its id stays reserved, because people's consents depend on it."""
    state.put("app/" + id, dict(own(id), removed = True))

command(remove, id = str)

def apps():
    """Lists the registered apps."""
    return state.page("app/", lambda key, app: None if app["removed"] else app)

paged_query(apps)
