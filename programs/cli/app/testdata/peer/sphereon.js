// A wallet on Sphereon's client. Usage: node sphereon.js OFFER
// It prints a wallet's file as its last line.
import crypto from "node:crypto";
import { OpenID4VCIClientV1_0_15 } from "@sphereon/oid4vci-client";

const { privateKey, publicKey } = crypto.generateKeyPairSync("ec", { namedCurve: "P-256" });
const encode = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");

async function signCallback({ header, payload }) {
  const data = `${encode(header)}.${encode(payload)}`;
  const signature = crypto.sign("sha256", Buffer.from(data), { key: privateKey, dsaEncoding: "ieee-p1363" });
  return `${data}.${signature.toString("base64url")}`;
}

const client = await OpenID4VCIClientV1_0_15.fromURI({ uri: process.argv[2] });
await client.acquireAccessToken();
const { credentials } = await client.acquireCredentials({
  credentialConfigurationId: client.credentialOffer.credential_offer.credential_configuration_ids[0],
  alg: "ES256",
  jwk: publicKey.export({ format: "jwk" }),
  proofCallbacks: { signCallback },
});
console.log(JSON.stringify({ credential: credentials[0].credential, key: privateKey.export({ format: "jwk" }) }));
