"""The checks of receipts, status proofs and status snapshots.

This module follows docs/reference/formats/README.md and shares no code with the Go verifier. A test deletes each line
marked "# check" in turn, and expects a test vector to fail.
"""
import base64, calendar, contextlib, hashlib, re, time, zlib

from cryptography import exceptions
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from . import dates, mldsa, names

sha256 = lambda *parts: hashlib.sha256(b"".join(parts)).digest()
b64, unb64 = lambda data: base64.b64encode(data).decode(), base64.b64decode


class Refused(Exception): pass  # The message is the slug of the failed check.


def need(ok, slug):
    if not ok: raise Refused(slug)


@contextlib.contextmanager
def otherwise(slug):
    """Turns any error from malformed input into a refusal with this slug."""
    try: yield
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError, zlib.error, exceptions.InvalidSignature):
        raise Refused(slug)


# --- CBOR. A verifier needs only integers, strings, arrays, maps and true.
TRUE = object()  # Python's True would equal the map key 1.


def item(b, at):
    """Decodes one item leniently. Returns the value and the offset of its end."""
    if b[at] == 0xf5: return TRUE, at + 1
    major, n, at = b[at] >> 5, b[at] & 31, at + 1
    size = {24: 1, 25: 2, 26: 4, 27: 8}[n] if n >= 24 else 0
    n, at = int.from_bytes(b[at:at + size], "big") if size else n, at + size
    if major < 2: return -1 - n if major else n, at
    if major < 4: return b[at:at + n] if major == 2 else b[at:at + n].decode(), at + n
    items = []
    for _ in range({4: n, 5: 2 * n}[major]):
        value, at = item(b, at)
        items.append(value)
    return (items if major == 4 else dict(zip(items[::2], items[1::2]))), at


def encode(v):
    if v is TRUE: return b"\xf5"
    major, v = {int: 0, bytes: 2, str: 3, list: 4, dict: 5}[type(v)], v.encode() if type(v) is str else v
    n = len(v) if major else v
    if major == 0 and v < 0: major, n = 1, -1 - v
    size = next(size for size in (0, 1, 2, 4, 8) if n < (2 ** (8 * size) if size else 24))
    head = bytes([major << 5 | {0: n, 1: 24, 2: 25, 4: 26, 8: 27}[size]]) + n.to_bytes(8, "big")[8 - size:]
    pairs = sorted(encode(k) + encode(x) for k, x in v.items()) if major == 5 else map(encode, v) if major == 4 else ()
    return head + (v if major in (2, 3) else b"".join(pairs))


def decode(b, rule, slug):
    """Decodes b, which must be canonical and match the rule. The file size limits and the rules bound all sizes."""
    with otherwise(slug):
        v, _ = item(b, 0)
        need(rule(v) and encode(v) == b, slug)  # check
    return v


# A rule is a function that reports whether a value matches a type in the specification's CDDL.
uint = lambda low=0, high=2**64 - 1: lambda v: type(v) is int and low <= v <= high
bstr = lambda low=0, high=2**32: lambda v: type(v) is bytes and low <= len(v) <= high
many = lambda rule, low=0, high=1025: lambda v: type(v) is list and low <= len(v) <= high and all(map(rule, v))
row = lambda *rules: lambda v: type(v) is list and len(v) == len(rules) and all(r(x) for r, x in zip(rules, v))
table = lambda must, may: lambda v: must.keys() <= v.keys() <= {*must, *may} and all({**must, **may}[k](x) for k, x in v.items())
HASH, ID, TEXT, FLAG = bstr(32, 32), bstr(16, 16), lambda v: type(v) is str, lambda v: v is TRUE
CALL = table({1: uint(), 2: TEXT, 3: uint()}, {4: uint(1, 65535), 5: bstr(1), 6: many(row(TEXT, bstr()), 1)})
WRITE = row(uint(1, 1), uint(5, 5), table({1: uint(), 2: TEXT, 3: bstr(0, 128), 6: uint()}, {4: bstr(1, 16384), 5: uint(1)}))
OPERATION = row(uint(1, 1), uint(2, 2), table({1: uint(), 2: uint(), 3: bstr(0, 40960), 4: table(
    {10: uint(), 13: uint()}, {
        1: ID, 2: uint(1), 3: uint(), 4: uint(1), 5: many(row(uint(), uint(), uint(0, 3)), 1, 1000), 6: HASH,
        7: many(ID, 1), 8: uint(1), 9: HASH, 11: bstr(20, 20), 12: ID, 14: uint(1), 15: many(uint(), 1), 16: uint(1),
        20: many(row(uint(), bstr(), uint(), uint(), uint(), uint(), HASH), 1, 16), 22: CALL, 26: HASH, 27: FLAG, 29: FLAG,
        28: lambda v: TEXT(v) and v != "", 30: many(TEXT, 1), 31: FLAG, 32: row(uint(), uint(), uint()), 33: FLAG,
        34: FLAG})}, {}))
EPOCH = row(uint(1, 1), uint(3, 3), table({1: row(bstr(), bstr()), 2: uint(), 3: HASH, 4: uint(), 5: HASH,
                                           6: many(row(uint(), HASH), 0, 256)},
                                          {7: HASH, 9: HASH, 10: many(row(uint(), uint(), uint(), uint()), 1, 64)}))
HEADER = table({1: uint(2, 2), 2: HASH, 3: uint(), 4: uint(), 5: uint(), 6: HASH, 7: HASH, 8: uint(), 9: HASH}, {})
either = lambda *rules: lambda v: any(r(v) for r in rules if v[0] in r.ops)


def body(rule, *ops):
    """Returns the rule for an operation that has one of these operation numbers."""
    whole = lambda v: type(v) is list and len(v) == 2 and type(v[0]) is int and v[0] in ops and rule(v[1])
    whole.ops = ops
    return whole


STEP = {1: uint(), 2: bstr(1, 40960), 3: HASH, 4: uint()}
PROVED = table({**STEP, 5: uint(-2**63, 2**63 - 1), 6: bstr(64, 4627)}, {7: bstr(1, 2614), 8: HASH, 9: HASH})
REWORKED = table({**STEP, 8: HASH, 10: table({1: bstr(20, 20)}, {2: many(HASH, 1, 40), 3: FLAG})}, {9: HASH})
REKEY = body(lambda v: PROVED(v) and v[5] != 0 or REWORKED(v) and (3 not in v[10] or 9 in v), 3)
ISSUE = table({1: HASH, 2: bstr(1, 40960), 3: HASH}, {4: HASH})
PUBLISH = either(body(lambda v: table({1: uint()}, {2: bstr(1, 40960), 3: HASH, 4: HASH, 5: FLAG})(v)
    and (2 in v) != (3 in v) and not {3, 4} <= v.keys() and (5 not in v or 4 in v), 1), REKEY, body(ISSUE, 9))
CHANGE = either(body(lambda v: table({1: uint(1, 3), 2: uint(1, 6), 3: HASH, 5: uint()}, {
    4: uint(), 6: uint(), 7: uint(), 8: bstr(1, 2614)})(v) and (4 in v) == (v[2] == 1), 2), REKEY, body(lambda v: ISSUE(v) and 4 in v, 9),
    body(table({1: HASH, 2: uint(), 3: ID}, {4: HASH}), 4), body(table({1: HASH, 2: uint()}, {3: HASH}), 6, 7))
ADVANCE = body(lambda v: table({1: ID, 2: uint(1, 2), 3: uint(1, 2), 4: HASH, 5: uint()}, {6: uint(), 7: row(HASH, bstr(1, 64), uint())})(v)
    and (7 not in v or v[3] == 1), 15)
VOTE = body(table({1: uint(), 2: uint(1, 3), 3: HASH}, {4: many(row(HASH, bstr()), 1, 16)}), 69)
CUT = body(lambda v: table({1: uint(4, 7), 2: bstr(), 3: uint(), 4: uint()}, {})(v) and len(v[2]) == {4: 20, 7: 16}.get(v[1], 32), 73)
RECEIPT = table({1: uint(1, 1), 2: bstr(), 3: bstr()}, {4: many(bstr(), 1)})
STATUS = table({1: uint(1, 1), 2: bstr(), 3: uint(), 4: bstr(), 5: many(HASH)}, {6: row(uint(), bstr(), many(HASH))})


# --- Text formats. Each is parsed leniently and encoded again, and the result must equal the input.
name_ok = lambda s: s != "" and not re.search(r"[\0-\x1f\s+]", s)
key_name_ok = lambda s: name_ok(s) and not re.search("[#\x7f]", s) and len(s.encode()) <= 255


def numbered(origin):
    """Returns the channel and the log number in an origin. An origin of any other form matches only itself."""
    m = re.fullmatch("([^/]+/[^/]+/)(0|[1-9][0-9]*)", origin)
    return (m[1], int(m[2])) if m and int(m[2]) < 2**64 else (origin + "\n", 0)


note_key_id = lambda name, typed: sha256(name.encode(), b"\n", typed)[:4]
URL = r"(?=.{1,512}$)https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?([/?][!\"$-~]*)?"
ISO, TERM = "%Y-%m-%dT%H:%M:%SZ", "# quorate: (?:member-set ([1-9][0-9]{0,19}) ([0-9a-f]{64})|(issued|expires) (.{20}))"


@otherwise("bad-policy")
def parse_policy(data, now, bad="bad-policy"):
    """Returns the log keys, the cosigner keys and the quorum size. A key is (name, note key id, public key)."""
    def vkey(text, sizes):
        name, id, key = text.split("+", 2)
        key = unb64(key)
        need(text == "%s+%s+%s" % (name, id, b64(key)) and key[0] in sizes and len(key) - 1 == sizes.get(key[0], 32), bad)  # check
        need(key_name_ok(name) and id == note_key_id(name, key).hex(), bad)  # check
        return name, bytes.fromhex(id), key[1:]
    need(len(data) <= 65536 and data[-1:] == b"\n" and not re.search(rb"[\0-\x08\x0b-\x1f\x7f]", data), bad)  # check
    terms = {}
    for line in filter(re.compile(rb"(?i)[ \t]*#[# \t]*quorate:").match, data.split(b"\n")):
        term = re.fullmatch(TERM, " ".join(re.findall("[^ \t]+", line.decode())))
        need(int(term[1] or 1) < 2**64 and term[3] not in terms, bad)  # check
        terms[term[3]] = value = term[2] or calendar.timegm(time.strptime(term[4], ISO))
        need(not term[4] or value > 0 and time.strftime(ISO, time.gmtime(value)) == term[4], bad)  # check
    logs, witnesses, groups, chosen, keywords = [], [], [], [], "log witness group quorum all any none".split()
    quorums = {**dict.fromkeys(keywords), "none": (0, [])}
    for line in filter(re.compile(rb"[ \t]*[^ \t#]").match, data.split(b"\n")):
        word, name, *rest = re.findall("[^ \t]+", line.decode())
        need(word not in ("witness", "group") or key_name_ok(name) and name not in quorums, bad)  # check
        if word == "log":
            logs.append(vkey(name, {1: 32}))
        elif word == "witness":
            witnesses.append(vkey(rest.pop(0), {4: 32, 6: mldsa.KEY_SIZE}))
            quorums[name] = 1, [name]
        elif word == "group":
            k, *members = rest
            need({*members} <= quorums.keys() - {*keywords} and len({*members}) == len(members), bad)  # check
            quorums[name] = {"all": len(members), "any": 1}.get(k) or int(k), members
            need(k in ("all", "any", str(quorums[name][0])) and 1 <= quorums[name][0] <= len(members), bad)  # check
            groups, rest = groups + [name], []
        else:
            need(word == "quorum" and name in quorums and not rest, bad)  # check
            chosen.append(name)
        need(len(rest) <= 1 and all(re.fullmatch(URL, url) for url in rest), bad)  # check
    (q, members), n, keys = quorums[chosen[0]], len(witnesses), logs + witnesses
    need(len(chosen) == 1 and len(groups) <= 1 and 1 <= len(logs) <= 32 and n <= 16, bad)  # check
    need(q == 0 or len(members) == n and groups in ([], chosen), bad)  # check
    need(len({x[0] for x in logs}) == 1, bad)  # check
    need(len({len(x[2]) for x in witnesses}) <= 1, bad)  # check
    need(len({x[0] for x in witnesses}) == n and len({x[2] for x in keys}) == len(keys), bad)  # check
    need(3 * q > 2 * n, "policy-breaks-quorum")  # check
    need(terms.get("issued", now) - 86400 <= now < terms.get("expires", 2**63), "policy-expired")  # check
    return logs, witnesses, q


@otherwise("bad-checkpoint")
def parse_note(data, bad="bad-checkpoint"):
    """Returns the body, origin, size, root and signatures. A signature is (name, note key id + signature bytes)."""
    text, _, rest = data.decode().partition("\n\n")
    origin, size, root = text.split("\n")
    size, root = int(size), unb64(root)
    sigs = [(name, unb64(sig)) for _, name, sig in (line.split(" ") for line in rest.split("\n")[:-1])]
    body = "%s\n%d\n%s\n" % (origin, size, b64(root))
    need(data.decode() == body + "\n" + "".join("\u2014 %s %s\n" % (n, b64(s)) for n, s in sigs), bad)  # check
    need(len(data) <= 65536 and 1 <= len(sigs) <= 100 and 0 <= size < 2**63 and len(root) == 32, bad)  # check
    need(name_ok(origin) and len(origin.encode()) <= 255 and all(name_ok(n) and s[4:] for n, s in sigs), bad)  # check
    return body.encode(), origin, size, root, sigs


@otherwise("bad-proof-file")
def parse_proof(data, bad="bad-proof-file"):
    """Returns the extra data, the log index, the inclusion path and the parsed checkpoint of a tlog-proof."""
    text, _, note = data.partition(b"\n\n")
    _, *lines = text.decode("latin-1").split("\n")
    extra = unb64(lines.pop(0)[6:]) if lines[0].startswith("extra ") else b""
    index, path = int(lines[0][6:]), [unb64(line) for line in lines[1:]]
    again = ["c2sp.org/tlog-proof@v1", *["extra " + b64(extra)] * (extra != b""), "index %d" % index, *map(b64, path)]
    need(data == "\n".join(again).encode() + b"\n\n" + note and len(data) <= 137216, bad)  # check
    need(len(extra) <= 49000 and 0 <= index < 2**63 - 1 and len(path) <= 63 and {*map(len, path)} <= {32}, bad)  # check
    return extra, index, path, parse_note(note)


# --- Proofs and the final result.
def included(index, size, leaf, path, root):
    at, last, h = index, size - 1, leaf
    for p in path:
        if last == 0: return False  # check
        h = sha256(b"\1", p, h) if at & 1 or at == last else sha256(b"\1", h, p)
        while at == last and at and not at & 1: at, last = at >> 1, last >> 1
        at, last = at >> 1, last >> 1
    return index < size and last == 0 and h == root  # check


def signed(keys, sig, data):
    """Refuses the checkpoint unless one of the keys signed data."""
    for key in keys:
        with contextlib.suppress(ValueError, exceptions.InvalidSignature):
            return Ed25519PublicKey.from_public_bytes(key).verify(sig, data)
    raise Refused("bad-checkpoint")


def subtree(cosigner, timestamp, note):
    """Returns the message of an ML-DSA cosignature, which covers the entries from 0 to the checkpoint's size."""
    _, origin, size, root, _ = note
    counted = lambda name: bytes([len(name.encode())]) + name.encode()
    return b"subtree/v1\n\0" + counted(cosigner) + timestamp + counted(origin) + size.to_bytes(16, "big") + root


def proof(policy, file, rule, entry):
    """Verifies a tlog-proof. Returns its extra data and index, and the checkpoint's size, root, log number and time."""
    (logs, witnesses, q), (extra, index, path, note), times = policy, parse_proof(file), []
    (body, origin, size, root, sigs), extra = note, decode(extra, rule, "bad-extra")
    of = lambda key: [sig[4:] for name, sig in sigs if (name, sig[:4]) == key[:2]]
    (channel, number), (ours, _) = numbered(origin), numbered(logs[0][0])
    need(channel == ours, "wrong-origin")  # check
    logs = [(origin, note_key_id(origin, b"\1" + key), key) for _, _, key in logs]
    post_quantum = len(witnesses[0][2]) == mldsa.KEY_SIZE
    for key in [] if post_quantum else logs:
        need(len(of(key)) <= 1, "bad-checkpoint")  # check
        for sig in of(key): signed([other[2] for other in logs if other[1] == key[1]], sig, body)  # check
    need(post_quantum or any(map(of, logs)), "no-log-signature")  # check
    need(not post_quantum or any(len(sig) == 12 + mldsa.SIGNATURE_SIZE for _, sig in sigs), "not-post-quantum")  # check
    for key in witnesses:
        need(len(of(key)) <= 1, "duplicate-cosigner")  # check
        for sig in of(key):
            times.append(int.from_bytes(sig[:8], "big"))
            need(0 < times[-1] < 2**63, "bad-checkpoint")  # check
            if post_quantum:
                need(mldsa.verify(key[2], sig[8:], subtree(key[0], sig[:8], note)), "bad-checkpoint")  # check
            else:
                signed([key[2]], sig[8:], b"cosignature/v1\ntime %d\n" % times[-1] + body)  # check
    need(len(times) >= q, "quorum-not-reached")  # check
    need(included(index, size, sha256(b"\0", entry(extra)), path, root), "not-included")  # check
    return extra, index, size, root, number, sorted(times, reverse=True)[q - 1]


def last_epoch(entry, index, size, number):
    need(index == size - 1, "epoch-not-last")  # check
    epoch = decode(entry, EPOCH, "not-an-epoch")[2]
    need(epoch[2] <= index, "epoch-mismatch")  # check
    need(decode(epoch[1][0], HEADER, "not-an-epoch")[3] <= number, "epoch-of-later-log")  # check
    return epoch


def status(policy, file, log_index):
    """Verifies a status proof. Returns the status, its time, the possible causes that the receipt must match, the epoch and its log."""
    x, index, size, root, number, when = proof(policy, file, STATUS, lambda x: x[2])
    epoch = last_epoch(x[2], index, size, number)
    need(log_index < index, "index-not-covered")  # check
    need(len(x[4]) == 256, "bad-chunk")  # check
    need(x[3] == log_index // 1024, "wrong-chunk")  # check
    need(included(x[3], (index + 1023) // 1024, sha256(b"\0", x[4]), x[5], epoch[3]), "chunk-not-in-root")  # check
    bits = x[4][log_index % 1024 // 4] >> 2 * (log_index % 4) & 3
    need(bits != 0, "no-status")  # check
    need(bits == 1 or 6 in x, "bad-cause")  # check
    revocations = []
    need(6 not in x or included(x[6][0], size, sha256(b"\0", x[6][1]), x[6][2], root), "bad-cause")  # check
    if 6 in x and x[6][1][2:3] == b"\5":  # A contract's write revokes the write that it replaces.
        need(decode(x[6][1], WRITE, "bad-cause")[2].get(5, 0) == log_index, "bad-cause")  # check
        need(bits == 3, "cause-status-mismatch")  # check
    elif 6 in x:
        change = decode(x[6][1], OPERATION, "bad-cause")[2]
        op, arguments = decode(change[3], lambda v: CHANGE(v) or ADVANCE(v) or VOTE(v) or CUT(v), "bad-cause")  # check
        need(x[6][0] != log_index, "bad-cause")  # check
        given = [run[2] for run in change[4].get(5, []) if op < 15 and run[0] <= log_index < run[0] + run[1]]
        revocations = [r for r in change[4].get(20, []) if op > 15 and r[2] <= log_index < x[6][0]]
        given += [3 for _ in revocations]
        if op == 15 and x[6][0] < log_index:  # A status in advance revokes (1) or suspends (2) a later publication.
            given, revocations = [4 - arguments[2]], [("advance", x[6][0])]
        need(given, "bad-cause")  # check
        need(given[0] == bits, "cause-status-mismatch")  # check
    return bits, when, revocations, epoch, number


def tree(hashes):
    """Returns the Merkle root of a list of leaf hashes."""
    if len(hashes) < 2: return hashes[0] if hashes else sha256()
    k = 1 << (len(hashes) - 1).bit_length() - 1
    return sha256(b"\1", tree(hashes[:k]), tree(hashes[k:]))


def snapshot(policy, file, log_index, bad="bad-snapshot-file"):
    """Is like status, but verifies a snapshot file, which contains all status chunks."""
    with otherwise(bad):
        _, length, rest = file.split(b"\n", 2)
        n = int(length)
    need(file.startswith(b"quorate/snapshot/1\n%d\n" % n) and 0 <= n <= 137216 and n <= len(rest), bad)  # check
    x, index, size, root, number, when = proof(policy, rest[:n], RECEIPT, lambda x: x[2] + x[3])
    epoch = last_epoch(x[2] + x[3], index, size, number)
    length, member = (index + 1023) // 1024 * 256, zlib.decompressobj(wbits=31)
    with otherwise(bad): body = member.decompress(rest[n:], length + 1)
    need(member.eof and not member.unused_data and len(body) == length, bad)  # check
    chunks = [body[at:at + 256] for at in range(0, length, 256)]
    need(tree([sha256(b"\0", c) for c in chunks]) == epoch[3], "wrong-status-root")  # check
    need(log_index < index, "index-not-covered")  # check
    bits = chunks[log_index // 1024][log_index % 1024 // 4] >> 2 * (log_index % 4) & 3
    need(bits != 0, "no-status")  # check
    return bits, when, [], epoch, number


def names_in(receipt_file, cert):
    """Returns the Names of a certificate. The caller must have verified the receipt."""
    x = decode(parse_proof(receipt_file)[0], RECEIPT, "bad-extra")
    with otherwise("bad-certificate-file"):
        return names.names_of(cert, decode(x[2] + cert + x[3], OPERATION, "not-a-publication")[2][4])


def verdict(policy, receipt_file, status_file, cert, now, max_age, published_only, host=None, operator=None):
    """Returns "good", "published" or the slug of the first failed check. Times are in seconds."""
    try:
        policy = parse_policy(policy, now)
        need(1 <= len(cert) <= 10240, "bad-certificate-file")  # check
        x, log_index, _, _, log, cosigned = proof(policy, receipt_file, RECEIPT, lambda x: x[2] + cert + x[3])
        published = decode(x[2] + cert + x[3], OPERATION, "not-a-publication")[2]
        need(decode(published[3], PUBLISH, "not-a-publication")[1].get(2) == cert, "wrong-certificate")  # check
        if published_only: return "published"
        need(status_file is not None, "status-not-checked")  # check
        kind = snapshot if status_file.startswith(b"quorate/snapshot/") else status
        bits, when, revocations, epoch, status_log = kind(policy, status_file, log_index)
        need(not any((log < later or cosigned < at) and log_index >= kept for later, kept, at, _ in epoch.get(10, [])), "receipt-mismatch")  # check
        need(log < status_log + 4, "index-not-covered")  # check
        misdated = [until for _, kept, _, until in epoch.get(10, []) if log_index < kept]
        need(max([decode(epoch[1][0], HEADER, "not-an-epoch")[8]] + misdated) >= published[4][10], "index-not-covered")  # check
        who = {6 if published[4].get(2) == 2 else 5: published[4].get(6), 7: published[4].get(1), 4: published[4].get(11)}
        if 32 in published[4]: who["advance"] = published[4][32][0]  # check
        if 26 in published[4]: who[5] = published[4][26]  # check
        need(revocations == [] or any(r[1] == who.get(r[0]) for r in revocations), "bad-cause")  # check
        need(bits != 3, "revoked")  # check
        need(now - when <= max_age, "stale")  # check
        need(when - now <= 300, "from-the-future")  # check
        need(bits != 2, "suspended")  # check
        with otherwise("bad-certificate-file"): not_before, not_after = dates.validity(cert)
        need(now >= not_before, "not-yet-valid")  # check
        need(now <= not_after, "validity-ended")  # check
        need(host is None or names_in(receipt_file, cert).match(host, operator), "peer-name")  # check
        return "good"
    except Refused as refused:
        return str(refused)
