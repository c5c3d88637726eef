// Sorts the names of a published certificate into endorsed and private ones, and matches a host against them.
import net from "node:net";

const EXTENSIONS = 0xa3, SUBJECT_ALT_NAME = "551d11", DNS_NAME = 0x82, IP_ADDRESS = 0x87;

/** The names of a published certificate. DNS names are in lower case, and may be wildcards. */
export class Names {
  /** It takes the certificate in DER, and the effects of its publication. It throws if the DER is malformed. */
  constructor(der, effects) {
    const found = alternativeNames(der), unowned = effects.get(30) ?? [];
    const ofKind = (kind) => found.filter(({ tag }) => tag === kind).map(({ content }) => content);
    const hosts = new Set(ofKind(DNS_NAME).map((name) => canonicalHost(name.toString("latin1"))));
    /** The id of the organisation that published the certificate, in hex. */
    this.owner = effects.get(1)?.toString("hex") ?? "";
    /** The DNS names that were in that organisation's namespaces. */
    this.endorsed = [...hosts].filter((host) => !unowned.includes(host));
    /** The other DNS names, and then the IP addresses. Any operator can certify them. */
    this.private = [...unowned, ...ofKind(IP_ADDRESS).map(formatAddress)];
    /** Whether the holder has only passed ACME challenges, and has shown no credential. */
    this.challengeOnly = effects.has(31);
  }

  /**
   * Reports whether the certificate is for a host name or an IP address. Without operator, only the endorsed names
   * count. Otherwise that organisation must be the owner, and the private names count too.
   */
  match(host, operator) {
    if (operator && operator !== this.owner) return false;
    const names = operator ? [...this.endorsed, ...this.private] : this.endorsed;
    if (net.isIP(host)) return names.includes(canonicalAddress(host));
    const [label, ...parent] = canonicalHost(host).split(".");
    return label !== "" && [label, "*"].some((first) => names.includes([first, ...parent].join(".")));
  }
}

const canonicalHost = (name) => name.replace(/[A-Z]/g, (letter) => letter.toLowerCase()).replace(/\.$/, "");
const canonicalAddress = (address) => new net.SocketAddress({ address, family: `ipv${net.isIP(address)}` }).address;
const formatAddress = (octets) =>
  canonicalAddress(octets.length === 4 ? octets.join(".") : octets.toString("hex").match(/..../g).join(":"));

// alternativeNames returns the subject alternative names (RFC 5280 section 4.2.1.6).
function alternativeNames(der) {
  const inside = (element) => elements(element.content);
  const last = inside(inside(elements(der)[0])[0]).at(-1);
  for (const extension of last.tag === EXTENSIONS ? inside(inside(last)[0]) : []) {
    const fields = inside(extension);
    if (fields[0].content.toString("hex") === SUBJECT_ALT_NAME) return inside(inside(fields.at(-1))[0]);
  }
  return [];
}

// elements splits data into tags with their content. A length may be longer than DER allows.
function elements(data) {
  const found = [];
  while (data.length > 0) {
    const long = data[1] >= 0x80, start = long ? data[1] - 0x80 + 2 : 2;
    const end = start + (long ? data.subarray(2, start).reduce((n, octet) => 256 * n + octet, 0) : data[1]);
    if (!(end <= data.length)) throw new RangeError("an element is truncated");
    found.push({ tag: data[0], content: data.subarray(start, end) });
    data = data.subarray(end);
  }
  return found;
}
