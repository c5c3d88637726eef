"""Stores values, and misbehaves on request."""

def put(key, value = None, fail_after = False):
    old = state.get(key)
    if value == None:
        state.delete(key)
    else:
        state.put(key, value)
    state.put("last", key)
    emit("put", key = key)
    require(not fail_after, 7, "as requested")
    return old

command(put, key = str, value = int, fail_after = bool)

def spin(turns):
    state.put("last", "spin")
    while turns != 0:
        turns -= 1

command(spin, turns = int)

def crash():
    state.put("last", "crash")
    return 1 // 0

command(crash)

def who():
    return ["%s %s %s" % (s.kind, s.organisation, ",".join(known_roles(s.key))) for s in signers()]

def known_roles(key):
    asked = [("sensor", "op-one"), ("person", "op-one"), ("clerk", "op-two")]
    return [r.organisation + ":" + r.name + ":" + r.scope for name, by in asked for r in pki.roles(key, name, by)]

command(who)

def inspect(der, plmn):
    device = pki.certificate(der)
    return [device.vendor if device else None, device.good if device else None, pki.owns("op-one", "plmn", plmn)]

query(inspect, der = bytes, plmn = str)

def keys(prefix = ""):
    return state.page(prefix, lambda key, value: key)

paged_query(keys, prefix = str)
