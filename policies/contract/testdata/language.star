"""Has the commands with which language_test.star tests the language and lib.star."""

load("lib.star", "balance", "decimal", "escrow_points", "escrowed", "issue_points", "month_interval", "move_points")
load("lib.star", "redeem_points", "release_points", "role", "supply")

PARAMETERS = parameters(cap = int, note = optional(str))

def parse(number = "0", month = "2030-01"):
    return [decimal(number, 2), month_interval(month)]

query(parse, number = str, month = str)

def trade(issued, paid):
    issue_points("a", issued, PARAMETERS.cap)
    escrow_points("a", "deal", paid)
    release_points("deal", "b", paid - 1)
    move_points("b", "c", 2)
    redeem_points("c", 1)
    return [balance("a"), balance("b"), balance("c"), escrowed("deal"), supply(), PARAMETERS.note]

command(trade, issued = int, paid = int)

def pass_(key):
    return {
        "signers": [[s.kind, s.organisation, role(s, "lock", "op", scope = "room") != None] for s in signers()],
        "holder": pki.device(key).holder,
        "roles": pki.roles(key, "lock", "op"),
        "no roles": pki.roles(key, "lock", "rival") + pki.roles(key, "guest", "op") + pki.roles(key, "lock", "op", "hall"),
        "owns": [pki.owns("op", "plmn", "00101"), pki.owns("op", "plmn", "00102")],
        "other": [state.read("other", "k"), state.get("k", "absent"), pki.organisation("nobody")],
    }

command("pass", pass_, key = bytes)

def can_halt(organisation, start, end):
    return pki.can_halt(organisation, start, end)

query(can_halt, organisation = str, start = int, end = int)

def anybodys_role(how):
    """Tries to check a role without naming the organisation that gave it."""
    s = signers()[0]
    return [lambda: role(s, "lock"), lambda: role(s, "lock", None), lambda: pki.roles(s.key, "lock"), lambda: s.roles][how]()

command(anybodys_role, how = int)
