// The checks of receipts, status proofs and status snapshots. This module follows docs/reference/formats/README.md. It
// has its own parsers, but some CDDL rules were ported from the verifier in Python.
import crypto from "node:crypto";
import zlib from "node:zlib";

import { Names } from "./names.mjs";

class Refused extends Error {}
const refuse = (slug) => { throw new Refused(slug); };
const need = (condition, slug) => { if (!condition) refuse(slug); };
const otherwise = (slug, f) => { try { return f(); } catch (e) { throw new Refused(slug, { cause: e }); } };
const sha256 = (...parts) => parts.reduce((h, p) => h.update(p), crypto.createHash("sha256")).digest();
const ZERO = Buffer.from([0]), ONE = Buffer.from([1]);
const leafHash = (entry) => sha256(ZERO, entry), nodeHash = (l, r) => sha256(ONE, l, r);
const MAX63 = (1n << 63n) - 1n, MAX64 = (1n << 64n) - 1n;

// Text is handled as latin1, so that each character is one byte.
const bytes = (text) => Buffer.from(text, "latin1"), text = (b) => b.toString("latin1");
function base64(s) {
  const b = Buffer.from(s, "base64");
  need(b.toString("base64") === s, "base64");
  return b;
}
function hash64(s) {
  const h = base64(s);
  need(h.length === 32, "hash");
  return h;
}
function decimal(s, most) {
  need(/^(0|[1-9][0-9]{0,19})$/.test(s) && BigInt(s) <= most, "decimal");
  return BigInt(s);
}
function utf8(s) { return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes(s)); }
const SPACE = /[\t-\r \x85\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000]/u;
// noteName checks the name in a signature line. It also checks an origin, whose length the caller limits.
function noteName(s) {
  const name = utf8(s);
  need(name !== "" && !/[\0-\x1f+]/.test(name) && !SPACE.test(name), "name");
  return s;
}
function keyName(s) { need(s.length <= 255 && !/[#\x7f]/.test(s), "name"); return noteName(s); }

// decodeCBOR decodes exactly one item and accepts only its deterministic encoding. An integer becomes a BigInt, a byte
// string a Buffer, a text string a String, and a map a Map.
function decodeCBOR(raw) {
  let at = 0;
  const take = (n) => { need(n <= raw.length - at, "cut"); at += n; return raw.subarray(at - n, at); };
  function item(depth) {
    need(depth < 16, "depth");
    const first = take(1)[0], major = first >> 5, info = first & 31;
    if (first === 0xf5) return true;
    need(info < 28 && major < 6, "type");
    let n = BigInt(info);
    if (info >= 24) {
      const size = 1 << (info - 24);
      n = BigInt("0x" + take(size).toString("hex"));
      need(n >= (size === 1 ? 24n : 1n << BigInt(4 * size)), "longer than needed");
    }
    const count = Number(n < 1n << 32n ? n : 1n << 32n);
    switch (major) {
      case 0: return n;
      case 1: return -1n - n;
      case 2: return take(count);
      case 3: return utf8(text(take(count)));
      case 4: need(count <= 1025, "elements"); return Array.from({ length: count }, () => item(depth + 1));
    }
    need(count <= 64, "pairs");
    const map = new Map();
    let last = null;
    for (let i = 0; i < count; i++) {
      const from = at, key = item(depth + 1), encoded = raw.subarray(from, at);
      need(typeof key === "bigint" && (last === null || Buffer.compare(last, encoded) < 0), "keys");
      last = encoded;
      map.set(Number(key), item(depth + 1));
    }
    return map;
  }
  const v = item(0);
  need(at === raw.length, "more");
  return v;
}

// Each type in the specification's CDDL is a function that reports whether a value has that type.
const uint = (low = 0, high = MAX64) => (v) => typeof v === "bigint" && v >= BigInt(low) && v <= BigInt(high);
const bstr = (low = 0, high = Infinity) => (v) => Buffer.isBuffer(v) && v.length >= low && v.length <= high;
const many = (type, low = 0, high = 1025) => (v) => Array.isArray(v) && v.length >= low && v.length <= high && v.every(type);
const row = (...types) => (v) => Array.isArray(v) && v.length === types.length && types.every((t, i) => t(v[i]));
const table = (must, may = {}) => (v) => v instanceof Map && Object.keys(must).every((k) => v.has(Number(k))) &&
  [...v].every(([k, x]) => (must[k] ?? may[k] ?? (() => false))(x));
const hash = bstr(32, 32), id = bstr(16, 16), tstr = (v) => typeof v === "string", flag = (v) => v === true;
const CALL = table({ 1: uint(), 2: tstr, 3: uint() }, { 4: uint(1, 65535), 5: bstr(1), 6: many(row(tstr, bstr()), 1) });
const WRITE = row(uint(1, 1), uint(5, 5), table({ 1: uint(), 2: tstr, 3: bstr(0, 128), 6: uint() }, { 4: bstr(1, 16384), 5: uint(1) }));
const CUT_EFFECT = row(uint(), bstr(), uint(), uint(), uint(), uint(), hash);
const EFFECTS = table({ 10: uint(), 13: uint() }, {
  1: id, 2: uint(1), 3: uint(), 4: uint(1), 5: many(row(uint(), uint(), uint(0, 3)), 1, 1000), 6: hash, 7: many(id, 1), 8: uint(1), 9: hash,
  11: bstr(20, 20), 12: id, 14: uint(1), 15: many(uint(), 1), 16: uint(1), 20: many(CUT_EFFECT, 1, 16), 22: CALL, 26: hash, 27: flag, 29: flag,
  28: (v) => tstr(v) && v !== "", 30: many(tstr, 1), 31: flag, 32: row(uint(), uint(), uint()), 33: flag,
  34: flag });
const OPERATION = row(uint(1, 1), uint(2, 2), table({ 1: uint(), 2: uint(), 3: bstr(), 4: EFFECTS }));
const EPOCH = row(uint(1, 1), uint(3, 3), table({ 1: row(bstr(), bstr()), 2: uint(), 3: hash, 4: uint(), 5: hash, 6: many(row(uint(), hash), 0, 256) },
  { 7: hash, 9: hash, 10: many(row(uint(), uint(), uint(), uint()), 1, 64) }));
const HEADER = table({ 1: uint(2, 2), 2: hash, 3: uint(), 4: uint(), 5: uint(), 6: hash, 7: hash, 8: uint(), 9: hash });
const published = table({ 1: uint() }, { 2: bstr(1, 40960), 3: hash, 4: hash, 5: flag });
// operation matches an operation that has one of these operation numbers. either matches any of several types.
const operation = (type, ...numbers) => (v) => Array.isArray(v) && v.length === 2 && numbers.some((n) => v[0] === BigInt(n)) && type(v[1]);
const either = (...types) => (v) => types.some((t) => t(v));
const replacing = { 1: uint(), 2: bstr(1, 40960), 3: hash, 4: uint() };
const rekeyed = table({ ...replacing, 5: uint(-(1n << 63n), (1n << 63n) - 1n), 6: bstr(64, 4627) }, { 7: bstr(1, 2614), 8: hash, 9: hash });
const reworked = table({ ...replacing, 8: hash, 10: table({ 1: bstr(20, 20) }, { 2: many(hash, 1, 40), 3: flag }) }, { 9: hash });
const REKEY = operation((v) => (rekeyed(v) && v.get(5) !== 0n) || (reworked(v) && (!v.get(10).has(3) || v.has(9))), 3);
const issued = table({ 1: hash, 2: bstr(1, 40960), 3: hash }, { 4: hash });
const PUBLISH = either(operation((v) => published(v) && v.has(2) !== v.has(3) && !(v.has(3) && v.has(4)) && (!v.has(5) || v.has(4)), 1),
  REKEY, operation(issued, 9));
const changed = table({ 1: uint(1, 3), 2: uint(1, 6), 3: hash, 5: uint() }, { 4: uint(), 6: uint(), 7: uint(), 8: bstr(1, 2614) });
const CHANGE = either(operation((v) => changed(v) && v.has(4) === (v.get(2) === 1n), 2), REKEY, operation((v) => issued(v) && v.has(4), 9),
  operation(table({ 1: hash, 2: uint(), 3: id }, { 4: hash }), 4), operation(table({ 1: hash, 2: uint() }, { 3: hash }), 6, 7));
const advanced = table({ 1: id, 2: uint(1, 2), 3: uint(1, 2), 4: hash, 5: uint() }, { 6: uint(), 7: row(hash, bstr(1, 64), uint()) });
const ADVANCE = operation((v) => advanced(v) && (!v.has(7) || v.get(3) === 1n), 15);
const VOTE = row(uint(69, 69), table({ 1: uint(), 2: uint(1, 3), 3: hash }, { 4: many(row(hash, bstr()), 1, 16) }));
const cutOff = table({ 1: uint(4, 7), 2: bstr(), 3: uint(), 4: uint() });
const CUT = row(uint(73, 73), (v) => cutOff(v) && v.get(2).length === ({ 4: 20, 7: 16 }[v.get(1)] ?? 32));
const RECEIPT = table({ 1: uint(1, 1), 2: bstr(), 3: bstr() }, { 4: many(bstr(), 1) });
const STATUS = table({ 1: uint(1, 1), 2: bstr(), 3: uint(), 4: bstr(), 5: many(hash) }, { 6: row(uint(), bstr(), many(hash)) });
function decode(raw, type, slug, most = 65535) {
  return otherwise(slug, () => {
    need(raw.length <= most, "size");
    const v = decodeCBOR(raw);
    need(type(v), "type");
    return v;
  });
}

const KEYWORDS = ["log", "witness", "group", "quorum", "all", "any", "none"];
const URL_FORM = /^https?:\/\/([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?([/?][!"$-~]*)?$/;
function vkey(s, ...types) {
  const m = /^([^+]*)\+([0-9a-f]{8})\+(.*)$/s.exec(s);
  const name = keyName(m[1]), key = base64(m[3]);
  const type = key[0];
  need(types.includes(type) && key.length === (type === 6 ? 1313 : 33), "type");
  const id = noteKeyID(name, type, key.subarray(1));
  need(id.toString("hex") === m[2], "id");
  return { name, id, type, key: key.subarray(1) };
}
function noteKeyID(name, type, key) { return sha256(bytes(name + "\n"), Buffer.from([type]), key).subarray(0, 4); }
// numbered returns the channel and the log number in an origin. An origin of any other form matches only itself.
function numbered(origin) {
  const m = /^([^/]+\/[^/]+\/)(0|[1-9][0-9]{0,19})$/s.exec(origin);
  return m !== null && BigInt(m[2]) <= MAX64 ? { channel: m[1], number: BigInt(m[2]) } : { channel: origin + "\n", number: 0n };
}
// term parses a "# quorate:" comment line of a trust policy into terms. The line gives the policy's member set or
// the time at which the policy was issued or expires.
function term(words, terms) {
  const m = /^# quorate: (?:member-set ([0-9]+) ([0-9a-f]{64})|(?:issued|expires) (.*))$/.exec(words.join(" "));
  const name = words[2] === "member-set" ? "set" : words[2];
  need(!(name in terms), "twice");
  if (name === "set") {
    need(decimal(m[1], MAX64) > 0n, "number");
    terms.set = m[2];
    return;
  }
  const time = Date.parse(m[3]);
  need(time > 0 && new Date(time).toISOString().replace(".000Z", "Z") === m[3], "time");
  terms[name] = time / 1000;
}
function parsePolicy(raw, now) {
  const terms = {};
  const p = otherwise("bad-policy", () => {
    const logs = [], witnesses = [], names = new Map(); // name -> its quorum
    let group = null, quorum = null;
    const all = text(raw);
    need(raw.length <= 65536 && !/[\0-\x08\x0b-\x1f\x7f]/.test(all) && all.endsWith("\n"), "bytes");
    const fresh = (name) => { need(!names.has(name) && !KEYWORDS.includes(name), "name"); return keyName(name); };
    const link = (url) => need(url === undefined || url.length <= 512 && URL_FORM.test(url), "url");
    for (const line of all.slice(0, -1).split("\n")) {
      const [word, ...a] = line.split(/[ \t]+/).filter((w) => w !== "");
      if (/^[ \t]*#[# \t]*quorate:/i.test(line)) term([word, ...a], terms);
      if (word === undefined || word.startsWith("#")) continue;
      if (word === "log") {
        need(a.length === 1 || a.length === 2, "arguments");
        logs.push(vkey(a[0], 1));
        link(a[1]);
      } else if (word === "witness") {
        need(a.length === 2 || a.length === 3, "arguments");
        names.set(fresh(a[0]), { k: 1, members: [a[0]] });
        witnesses.push(vkey(a[1], 4, 6));
        link(a[2]);
      } else if (word === "group") {
        need(a.length >= 3 && group === null, "arguments");
        const [name, k, ...members] = a;
        need(new Set(members).size === members.length && members.every((m) => names.has(m)), "members");
        group = { k: k === "all" ? members.length : k === "any" ? 1 : Number(decimal(k, BigInt(members.length))), members };
        need(group.k >= 1, "k");
        names.set(fresh(name), group);
      } else if (word === "quorum") {
        need(a.length === 1 && quorum === null, "arguments");
        quorum = a[0] === "none" ? { k: 0 } : names.get(a[0]) ?? refuse("quorum");
      } else refuse("keyword");
    }
    need(quorum !== null, "no quorum");
    const distinct = (list) => new Set(list).size === list.length;
    if (quorum.k > 0) need(quorum.members.length === witnesses.length && (group === null || group === quorum), "some are no members");
    need(logs.length >= 1 && logs.length <= 32 && witnesses.length <= 16 && logs.every((l) => l.name === logs[0].name), "number");
    need(distinct([...logs, ...witnesses].map((k) => text(k.key))) && distinct(witnesses.map((k) => k.name)), "twice");
    need(witnesses.every((k) => k.type === witnesses[0].type), "two kinds");
    return { origin: logs[0].name, logs, witnesses, quorum: quorum.k, n: witnesses.length };
  });
  need(3 * p.quorum > 2 * p.n, "policy-breaks-quorum");
  need(terms.expires === undefined || now < terms.expires, "policy-expired");
  need(terms.issued === undefined || now >= terms.issued - 86400, "policy-expired");
  return p;
}

function parseNote(raw) {
  return otherwise("bad-checkpoint", () => {
    const all = text(raw), cut = all.indexOf("\n\n");
    need(raw.length <= 65536 && cut >= 0, "size");
    const body = all.slice(0, cut + 1), lines = all.slice(cut + 2).split("\n");
    const [origin, size, root, ...more] = body.slice(0, -1).split("\n");
    need(more.length === 0 && lines.pop() === "" && lines.length >= 1 && lines.length <= 100, "lines");
    need(origin.length <= 255, "origin");
    noteName(origin);
    const signatures = lines.map((line) => {
      const m = /^\xe2\x80\x94 ([^ ]+) ([^ ]+)$/s.exec(line), sig = base64(m[2]);
      need(sig.length >= 5, "signature");
      return { name: noteName(m[1]), id: sig.subarray(0, 4), sig: sig.subarray(4) };
    });
    return { body: bytes(body), origin, size: decimal(size, MAX63), root: hash64(root), signatures };
  });
}
// These bytes precede a raw key in its SubjectPublicKeyInfo (RFC 8410 section 4, and RFC 9881 section 4).
const ED25519 = Buffer.from("302a300506032b6570032100", "hex");
const MLDSA44 = Buffer.from("30820532300b06096086480165030403110382052100", "hex");
function signedBy(key, message, signature, algorithm = ED25519) {
  const k = crypto.createPublicKey({ key: Buffer.concat([algorithm, key]), format: "der", type: "spki" });
  return crypto.verify(null, message, k, signature);
}
// cosignedMLDSA verifies an ML-DSA-44 cosignature, which covers the subtree from entry 0 to the checkpoint's size.
function cosignedMLDSA(k, note, sig) {
  const counted = (s) => bytes(String.fromCharCode(s.length) + s), range = Buffer.alloc(16);
  range.writeBigUInt64BE(note.size, 8);
  const message = Buffer.concat([bytes("subtree/v1\n\0"), counted(k.name), sig.subarray(0, 8), counted(note.origin), range, note.root]);
  return signedBy(k.key, message, sig.subarray(8), MLDSA44);
}
// trust verifies a checkpoint's signatures. It returns the q-th latest cosignature time. No larger tree was final
// before that time.
function trust(policy, note) {
  need(numbered(note.origin).channel === numbered(policy.origin).channel, "wrong-origin");
  const by = (k) => note.signatures.filter((s) => s.name === k.name && s.id.equals(k.id));
  let logged = false;
  const logs = policy.logs.map(({ key }) => ({ name: note.origin, id: noteKeyID(note.origin, 1, key), key }));
  const postQuantum = policy.witnesses[0].type === 6;
  for (const k of postQuantum ? [] : logs) {
    const s = by(k), same = logs.filter((other) => other.id.equals(k.id)); // two log keys may have the same id
    if (s.length === 0) continue;
    need(s.length === 1 && s[0].sig.length === 64 && same.some((other) => signedBy(other.key, note.body, s[0].sig)), "bad-checkpoint");
    logged = true;
  }
  if (postQuantum) need(note.signatures.some((s) => s.sig.length === 2428), "not-post-quantum");
  else need(logged, "no-log-signature");
  const times = [];
  for (const k of policy.witnesses) {
    const s = by(k);
    if (s.length === 0) continue;
    need(s.length === 1, "duplicate-cosigner");
    need(s[0].sig.length === (postQuantum ? 2428 : 72), "bad-checkpoint");
    const t = s[0].sig.readBigUInt64BE(0);
    const message = Buffer.concat([bytes(`cosignature/v1\ntime ${t}\n`), note.body]);
    const valid = postQuantum ? cosignedMLDSA(k, note, s[0].sig) : signedBy(k.key, message, s[0].sig.subarray(8));
    need(t >= 1n && t <= MAX63 && valid, "bad-checkpoint");
    times.push(t);
  }
  need(times.length >= policy.quorum, "quorum-not-reached");
  times.sort((a, b) => (a > b ? -1 : a < b ? 1 : 0));
  return times[policy.quorum - 1];
}

function included(path, index, size, h, root) {
  if (index >= size) return false;
  let at = index, last = size - 1n;
  for (const p of path) {
    if (last === 0n) return false;
    if (at & 1n || at === last) {
      h = nodeHash(p, h);
      while (!(at & 1n) && at !== 0n) { at >>= 1n; last >>= 1n; }
    } else h = nodeHash(h, p);
    at >>= 1n; last >>= 1n;
  }
  return last === 0n && h.equals(root);
}
// proof parses a tlog-proof and verifies its checkpoint. It then checks that the log includes the entry that entryOf
// builds from the extra data.
function proof(policy, raw, type, entryOf) {
  const [extra, index, path, rest] = otherwise("bad-proof-file", () => {
    const all = text(raw), cut = all.indexOf("\n\n");
    need(raw.length <= 137216 && cut >= 0, "size");
    const lines = all.slice(0, cut).split("\n");
    need(lines.shift() === "c2sp.org/tlog-proof@v1", "version");
    const value = (word, line) => { need(line.startsWith(word), word); return line.slice(word.length); };
    let data = null;
    if (lines[0].startsWith("extra ")) {
      data = base64(value("extra ", lines.shift()));
      need(data.length >= 1 && data.length <= 49000, "extra");
    }
    const at = decimal(value("index ", lines.shift()), MAX63 - 1n);
    need(lines.length <= 63, "path");
    return [data, at, lines.map(hash64), raw.subarray(cut + 2)];
  });
  const note = parseNote(rest);
  need(extra !== null, "bad-extra");
  const x = decode(extra, type, "bad-extra"), entry = entryOf(x), time = trust(policy, note);
  need(included(path, index, note.size, leafHash(entry), note.root), "not-included");
  return { x, entry, index, size: note.size, root: note.root, log: numbered(note.origin).number, time };
}

const bitsOf = (chunk, logIndex) => (chunk[Number(logIndex % 1024n) >> 2] >> (2 * Number(logIndex % 4n))) & 3;
function lastEpoch(p) {
  need(p.index === p.size - 1n, "epoch-not-last");
  const epoch = decode(p.entry, EPOCH, "not-an-epoch")[2];
  need(epoch.get(2) <= p.index, "epoch-mismatch");
  need(decode(epoch.get(1)[0], HEADER, "not-an-epoch").get(3) <= p.log, "epoch-of-later-log");
  return epoch;
}
function status(policy, file, logIndex) {
  const p = proof(policy, file, STATUS, (x) => x.get(2)), x = p.x, epoch = lastEpoch(p);
  need(logIndex < p.index, "index-not-covered");
  const chunk = x.get(4), number = x.get(3);
  need(chunk.length === 256, "bad-chunk");
  need(number === logIndex / 1024n, "wrong-chunk");
  need(included(x.get(5), number, (p.index + 1023n) / 1024n, leafHash(chunk), epoch.get(3)), "chunk-not-in-root");
  const bits = bitsOf(chunk, logIndex);
  need(bits !== 0, "no-status");
  if (!x.has(6)) {
    need(bits === 1, "bad-cause");
    return { bits, time: p.time, log: p.log, epoch, revocations: [] };
  }
  const [at, entry, path] = x.get(6);
  need(included(path, at, p.size, leafHash(entry), p.root), "bad-cause");
  const [, kind, op] = decode(entry, either(OPERATION, WRITE), "bad-cause");
  if (kind === 5n) { // A contract's write revokes the write that it replaces.
    need((op.get(5) ?? 0n) === logIndex, "bad-cause");
    need(bits === 3, "cause-status-mismatch");
    return { bits, time: p.time, log: p.log, epoch, revocations: [] };
  }
  const body = decode(op.get(3), (v) => CHANGE(v) || ADVANCE(v) || VOTE(v) || CUT(v), "bad-cause", 40960), changes = body[0] < 69n;
  need(at !== logIndex, "bad-cause");
  if (ADVANCE(body)) { // A status in advance revokes (1) or suspends (2) a later publication.
    need(at < logIndex, "bad-cause");
    need(bits === (body[1].get(2) === 1n ? 3 : 2), "cause-status-mismatch");
    return { bits, time: p.time, log: p.log, epoch, revocations: [], advance: at };
  }
  const runs = (op.get(4).get(5) ?? []).filter(([first, count]) => changes && first <= logIndex && logIndex - first < count);
  const revocations = (op.get(4).get(20) ?? []).filter((r) => !changes && r[2] <= logIndex && logIndex < at);
  const given = [...runs.map((run) => run[2]), ...revocations.map(() => 3n)];
  need(given.length > 0, "bad-cause");
  need(given[0] === BigInt(bits), "cause-status-mismatch");
  return { bits, time: p.time, log: p.log, epoch, revocations };
}
function treeRoot(hashes) {
  if (hashes.length < 2) return hashes[0] ?? sha256();
  let k = 1;
  while (2 * k < hashes.length) k *= 2;
  return nodeHash(treeRoot(hashes.slice(0, k)), treeRoot(hashes.slice(k)));
}
function snapshot(policy, file, logIndex) {
  const bad = "bad-snapshot-file";
  const rest = otherwise(bad, () => {
    const m = /^quorate\/snapshot\/1\n([0-9]+)\n/.exec(text(file.subarray(0, 100)));
    const length = Number(decimal(m[1], 137216n)), begin = m[0].length;
    need(begin + length <= file.length, "cut");
    return { proof: file.subarray(begin, begin + length), chunks: file.subarray(begin + length) };
  });
  const p = proof(policy, rest.proof, RECEIPT, (x) => Buffer.concat([x.get(2), x.get(3)])), epoch = lastEpoch(p);
  const count = (p.index + 1023n) / 1024n;
  const body = otherwise(bad, () => {
    // gunzipSync ignores trailing zeros and joins members, so the file must end with the length of the whole body.
    const { buffer, engine } = zlib.gunzipSync(rest.chunks, { maxOutputLength: Number(256n * count) + 1, info: true });
    need(engine.bytesWritten === rest.chunks.length && rest.chunks.readUInt32LE(rest.chunks.length - 4) === buffer.length % 2 ** 32, "trailing data");
    return buffer;
  });
  need(BigInt(body.length) === 256n * count, bad);
  const chunks = Array.from({ length: Number(count) }, (_, i) => body.subarray(256 * i, 256 * i + 256));
  need(treeRoot(chunks.map(leafHash)).equals(epoch.get(3)), "wrong-status-root");
  need(logIndex < p.index, "index-not-covered");
  const bits = bitsOf(chunks[Number(logIndex / 1024n)], logIndex);
  need(bits !== 0, "no-status");
  return { bits, time: p.time, log: p.log, epoch, revocations: [] };
}

// targetOf returns the id that a bulk revocation of a scope must name to cover the publication with these effects.
function targetOf(effects, scope) {
  const byCA = effects.get(2) === 2n;
  switch (scope) {
    case 4n: return effects.get(11);
    case 5n: return effects.get(26) ?? (byCA ? undefined : effects.get(6));
    case 6n: return byCA ? effects.get(6) : undefined;
    case 7n: return effects.get(1);
  }
}

// check returns a result, which is "good", "published" or the slug of the first failed check. With "good", it also
// returns the certificate's names. It takes the contents of the files, the certificate in DER, and times in seconds.
// statusFile is null if there is no status proof. host and operator are optional, and are passed to Names.match.
export function check(policyFile, receipt, statusFile, cert, now, maxAge, publishedOnly, host, operator) {
  try {
    const policy = parsePolicy(policyFile, now);
    need(cert.length >= 1 && cert.length <= 10240, "bad-certificate-file");
    const p = proof(policy, receipt, RECEIPT, (x) => Buffer.concat([x.get(2), cert, x.get(3)]));
    const op = decode(p.entry, OPERATION, "not-a-publication")[2];
    const publication = decode(op.get(3), PUBLISH, "not-a-publication", 40960)[1];
    need(publication.get(2)?.equals(cert), "wrong-certificate");
    if (publishedOnly) return { result: "published" };
    need(statusFile !== null, "status-not-checked");
    const { bits, time, log, epoch, revocations, advance } = (text(statusFile.subarray(0, 17)) === "quorate/snapshot/" ? snapshot : status)(policy, statusFile, p.index);
    need(!(epoch.get(10) ?? []).some(([later, kept, at]) => (p.log < later || p.time < at) && p.index >= kept), "receipt-mismatch");
    // The status may be that of a lost entry at the same index.
    need(p.log < log + 4n, "index-not-covered");
    const misdated = (epoch.get(10) ?? []).some(([, kept, , until]) => p.index < kept && op.get(4).get(10) <= until);
    need(decode(epoch.get(1)[0], HEADER, "not-an-epoch").get(8) >= op.get(4).get(10) || misdated, "index-not-covered");
    need(revocations.length === 0 || revocations.some((r) => targetOf(op.get(4), r[0])?.equals(r[1])), "bad-cause");
    need(advance === undefined || advance === op.get(4).get(32)?.[0], "bad-cause");
    need(bits !== 3, "revoked");
    need(BigInt(now) - time <= BigInt(maxAge), "stale");
    need(time - BigInt(now) <= 300n, "from-the-future");
    need(bits !== 2, "suspended");
    const [from, until] = otherwise("bad-certificate-file", () => {
      const x = new crypto.X509Certificate(cert);
      return [x.validFrom, x.validTo].map((t) => { const s = Date.parse(t) / 1000; need(!Number.isNaN(s), "time"); return s; });
    });
    need(now >= from, "not-yet-valid");
    need(now <= until, "validity-ended");
    const names = otherwise("bad-certificate-file", () => new Names(cert, op.get(4)));
    need(host === undefined || names.match(host, operator), "peer-name");
    return { result: "good", names };
  } catch (e) {
    if (e instanceof Refused) return { result: e.message };
    throw e;
  }
}
