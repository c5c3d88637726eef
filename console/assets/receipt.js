// Verifies the receipt of a published certificate with WebCrypto. docs/reference/formats/README.md defines the formats:
// C2SP tlog-policy, tlog-proof, tlog-checkpoint and tlog-cosignature, over an RFC 6962 tree.

// Refused means that the receipt or the policy is not valid. Its message is the name of a reason code.
export class Refused extends Error {}

function need(condition, reason) {
  if (!condition) throw new Refused(reason);
}

// parsing runs a parser, and turns any other error into a refusal.
function parsing(reason, parse) {
  try {
    return parse();
  } catch (error) {
    throw error instanceof Refused ? error : new Refused(reason);
  }
}

export const fromBase64 = (text) => Uint8Array.from(atob(text), (c) => c.charCodeAt(0));
const utf8 = (text) => new TextEncoder().encode(text);
const hex = (bytes) => Array.from(bytes, (b) => b.toString(16).padStart(2, "0")).join("");
const concat = (...parts) => Uint8Array.from(parts.flatMap((part) => [...part]));
const sha256 = async (...parts) => new Uint8Array(await crypto.subtle.digest("SHA-256", concat(...parts)));
const importKey = (key) => crypto.subtle.importKey("raw", key, "Ed25519", false, ["verify"]);
const signedBy = async (key, message, signature) => crypto.subtle.verify("Ed25519", await importKey(key), signature, message);

// supported reports whether this browser has WebCrypto with Ed25519. It tries to import the curve's base point.
export async function supported() {
  try {
    await importKey(new Uint8Array(32).fill(0x66).fill(0x58, 0, 1));
    return true;
  } catch {
    return false;
  }
}

// fingerprint returns the fingerprint of a policy, as quorate policy show prints it. It hashes the values that
// verifyReceipt trusts, not the file's text. It throws Refused if the policy does not parse.
export async function fingerprint(policyText) {
  const { origin, terms, logs, witnesses, needed } = parsing("bad-policy", () => parsePolicy(policyText));
  const lines = [
    "quorate/policy/1",
    `origin ${origin.replace(/\/\d+$/, "/0")}`,
    ...(terms.has("member-set") ? [["member-set", ...terms.get("member-set")].join(" ")] : []),
    ...logs.map(({ key }) => `log ${hex(key)}`),
    ...Array.from(witnesses, ([member, { name, key }]) => `witness ${member} ${name} ${hex(key)}`),
    `quorum ${needed}`,
  ];
  return hex(await sha256(utf8(lines.join("\n") + "\n")));
}

const LOG_KEY = 1, COSIGNING_KEY = 4;

function parseKey(text, type) {
  const [, name, encoded] = /^([^+]+)\+[0-9a-f]{8}\+(.+)$/.exec(text), raw = fromBase64(encoded);
  need(raw.length === 33 && raw[0] === type, "bad-policy");
  return { name, key: raw.subarray(1) };
}

// parsePolicy reads a policy whose quorum is one witness, or one group of all its witnesses.
function parsePolicy(text) {
  need(text.length <= 65536, "bad-policy");
  const logs = [], witnesses = new Map(), groups = new Map(), terms = new Map();
  let quorum;
  for (const line of text.split("\n")) {
    const [word, ...args] = line.trim().split(/\s+/);
    if (word === "log") logs.push(parseKey(args[0], LOG_KEY));
    else if (word === "witness") {
      witnesses.set(args[0], parseKey(args[1], COSIGNING_KEY));
      groups.set(args[0], { needed: 1, members: [args[0]] });
    } else if (word === "group") {
      const [name, k, ...members] = args;
      groups.set(name, { needed: k === "all" ? members.length : k === "any" ? 1 : Number(k), members });
    } else if (word === "quorum") quorum = groups.get(args[0]);
    else if (word === "#" && args[0] === "quorate:") {
      need(["member-set", "issued", "expires"].includes(args[1]) && !terms.has(args[1]), "bad-policy");
      terms.set(args[1], args.slice(2));
    } else need(word === "" || word.startsWith("#"), "bad-policy");
  }
  const keys = new Set([...witnesses.values()].map((w) => hex(w.key)));
  need(logs.length > 0 && quorum && keys.size === witnesses.size && quorum.members.length === witnesses.size &&
    [...witnesses.keys()].every((name) => quorum.members.includes(name)), "bad-policy");
  need(3 * quorum.needed > 2 * witnesses.size, "policy-breaks-quorum");
  return { origin: logs[0].name, terms, logs, witnesses, needed: quorum.needed };
}

function parseProof(text) {
  const [, extra, index, path, body, signatures] =
    /^c2sp\.org\/tlog-proof@v1\nextra (\S+)\nindex (\d+)\n((?:\S+\n)*)\n(\S+\n\d+\n\S+\n)\n((?:— \S+ \S+\n)+)$/.exec(text);
  const [origin, size, root] = body.split("\n"), linesOf = (block) => block.split("\n").slice(0, -1);
  return {
    extra: fromBase64(extra), index: BigInt(index), path: linesOf(path).map(fromBase64), body, origin, size: BigInt(size), root: fromBase64(root),
    signatures: linesOf(signatures).map((line) => line.split(" ")).map(([, name, encoded]) => ({ name, bytes: fromBase64(encoded).subarray(4) })),
  };
}

// decodeCBOR decodes the subset of CBOR that log entries use. A map becomes a Map, and every string stays bytes.
function decodeCBOR(raw) {
  let at = 0;
  function take(n) {
    if (n > raw.length - at) throw new RangeError("truncated CBOR");
    return raw.subarray(at, (at += n));
  }
  function item() {
    const [first] = take(1), major = first >> 5, info = first & 31;
    const n = info < 24 ? info : take(2 ** (info - 24)).reduce((sum, b) => sum * 256 + b, 0);
    if (major === 2 || major === 3) return take(n);
    if (major !== 4 && major !== 5) return major === 0 ? n : null;
    const items = [];
    for (let i = 0; i < n; i++) items.push(major === 4 ? item() : [item(), item()]);
    return major === 4 ? items : new Map(items);
  }
  const value = item();
  if (at !== raw.length) throw new RangeError("trailing bytes after CBOR");
  return value;
}

// cosigners checks a checkpoint's signatures, and returns the names of the witnesses that cosigned it.
async function cosigners(policy, proof) {
  const channel = (origin) => origin.replace(/\/\d+$/, "/"); // A policy covers every log of its channel.
  need(channel(proof.origin) === channel(policy.origin), "wrong-origin");
  let logged = false;
  for (const { bytes } of proof.signatures.filter((s) => s.name === proof.origin)) {
    for (const { key } of policy.logs) logged ||= await signedBy(key, utf8(proof.body), bytes);
  }
  need(logged, "no-log-signature");
  const names = [];
  for (const [name, witness] of policy.witnesses) {
    for (const { bytes } of proof.signatures.filter((s) => s.name === witness.name && s.bytes.length === 72)) {
      const time = BigInt("0x" + hex(bytes.subarray(0, 8)));
      if (await signedBy(witness.key, utf8(`cosignature/v1\ntime ${time}\n${proof.body}`), bytes.subarray(8))) {
        names.push(name);
        break;
      }
    }
  }
  need(names.length >= policy.needed, "quorum-not-reached");
  return names;
}

// included verifies an inclusion proof (RFC 9162, section 2.1.3.2).
async function included(entry, { index, size, path, root }) {
  let hash = await sha256([0], entry), last = size - 1n;
  if (index > last) return false;
  for (const sibling of path) {
    if (last === 0n || sibling.length !== 32) return false;
    if (index & 1n || index === last) {
      hash = await sha256([1], sibling, hash);
      while (!(index & 1n) && index !== 0n) [index, last] = [index >> 1n, last >> 1n];
    } else hash = await sha256([1], hash, sibling);
    [index, last] = [index >> 1n, last >> 1n];
  }
  return last === 0n && hex(hash) === hex(root);
}

// publishedIn returns the certificate that an entry publishes: an operation entry (2) with publish (1), rekey (3) or issue (9).
function publishedIn(entry) {
  const [version, kind, operation] = decodeCBOR(entry);
  need(version === 1 && kind === 2, "not-a-publication");
  const [number, args] = decodeCBOR(operation.get(3));
  need([1, 3, 9].includes(number), "not-a-publication");
  return hex(args.get(2) ?? []); // A commitment has no certificate.
}

// verifyReceipt checks that a receipt proves the publication of a DER certificate at a log index, under a trust policy.
// now is in milliseconds since 1970. It returns the names of the cosigners, or throws Refused.
export async function verifyReceipt(policyText, receiptText, certificate, index, now) {
  const policy = parsing("bad-policy", () => parsePolicy(policyText));
  need(!policy.terms.has("expires") || now < Date.parse(policy.terms.get("expires")[0]), "policy-expired");
  need(!policy.terms.has("issued") || now >= Date.parse(policy.terms.get("issued")[0]) - 86400e3, "policy-expired");
  const proof = parsing("bad-proof-file", () => parseProof(receiptText));
  const entry = parsing("bad-extra", () => {
    const extra = decodeCBOR(proof.extra);
    return concat(extra.get(2), certificate, extra.get(3));
  });
  const names = await cosigners(policy, proof);
  need(proof.index === index && (await included(entry, proof)), "not-included");
  need(parsing("not-a-publication", () => publishedIn(entry)) === hex(certificate), "wrong-certificate");
  return names;
}
