// Verifies offline that a certificate is published on a Quorate ledger, and is good. The package follows
// docs/reference/formats/README.md. It does not follow changes of membership.
import { check } from "./verify.mjs";

const INDETERMINATE = ["stale", "from-the-future", "status-not-checked", "index-not-covered", "policy-expired"];

/** The certificate was not verified as good. */
export class Refused extends Error {
  constructor(reason) {
    super(reason);
    this.name = "Refused";
    /** The first check that failed, such as "revoked". See docs/reference/reasons.md. */
    this.reason = reason;
    /** Whether a newer policy or status proof might verify the certificate. */
    this.indeterminate = INDETERMINATE.includes(reason);
  }
}

/**
 * Returns the certificate's names if it is published, good and within its dates. It is synchronous.
 *
 * @param {Uint8Array} certificate One certificate in DER or PEM.
 * @param {object} proofs
 * @param {Uint8Array} proofs.policy The trust policy, the only trusted input.
 * @param {Uint8Array} proofs.receipt The content of a .tlog-proof file.
 * @param {?Uint8Array} proofs.status A status proof or a snapshot.
 * @param {number} [proofs.maxAge] How old the status may be, in seconds.
 * @param {number} [proofs.now] Replaces the clock, in seconds since 1970.
 * @param {string} [proofs.host] A DNS name or an IP address that the certificate must be for.
 * @param {string} [proofs.operator] With host: the id of the organisation that must have published the certificate, in
 *   hex. A private name or an address matches only together with it.
 * @returns {import("./names.mjs").Names}
 * @throws {Refused}
 */
export function verify(certificate, proofs) {
  const { policy, receipt, status, maxAge = 86400, now = currentTime(), host, operator, ...unknown } = proofs;
  if (Object.keys(unknown).length > 0) throw new TypeError(`unknown option ${Object.keys(unknown)[0]}`);
  if (!Number.isInteger(now) || !Number.isInteger(maxAge)) {
    throw new TypeError("now and maxAge must be whole numbers of seconds");
  }
  if (operator !== undefined && host === undefined) throw new TypeError("operator needs host");
  const { result, names } = check(Buffer.from(policy), Buffer.from(receipt), status ? Buffer.from(status) : null,
    der(Buffer.from(certificate)), now, maxAge, false, host, operator);
  if (result !== "good") throw new Refused(result);
  return names;
}

const currentTime = () => Math.floor(Date.now() / 1000);

const PEM = /-----BEGIN CERTIFICATE-----([A-Za-z0-9+/\t-\r ]+(?:=[\t-\r ]*){0,2})-----END CERTIFICATE-----/;

// der returns the DER of a certificate, or no bytes unless a PEM file has exactly one block, of plain base64. The caller
// goes on to use the same file, so no other parser may find a different certificate in it.
function der(certificate) {
  const text = certificate.toString("latin1"), blocks = text.split("-----BEGIN").length - 1;
  if (blocks === 0) return certificate;
  // Every DER certificate has a byte below 9, and text has none. OpenSSL may read such a file as PEM or as DER.
  const end = certificate.findLastIndex((byte) => byte !== 0);
  const block = blocks === 1 && certificate.subarray(0, end + 1).every((byte) => byte >= 9) ? PEM.exec(text) : null;
  return Buffer.from(block?.[1] ?? "", "base64");
}
