// An independent issuer, wallet and verifier. Usage: node peer.js COMMAND JSON-ARGUMENTS
import crypto from "node:crypto";
import fs from "node:fs";
import { clientAuthenticationAnonymous, Oauth2Client } from "@openid4vc/oauth2";
import { Openid4vciClient } from "@openid4vc/openid4vci";
import { setGlobalConfig } from "@openid4vc/utils";
import { SdJwtVcInstance } from "@sd-jwt/sd-jwt-vc";
import jsQR from "jsqr";
import { PNG } from "pngjs";

const options = (key) => ({ key, format: "jwk", dsaEncoding: "ieee-p1363" });
const signWith = (jwk) => (data) => crypto.sign("sha256", Buffer.from(data), options(jwk)).toString("base64url");
const verifyWith = (jwk, data, signature) => crypto.verify("sha256", Buffer.from(data), options(jwk), Buffer.from(signature, "base64url"));
const now = Math.floor(Date.now() / 1000);
const library = (config) => new SdJwtVcInstance({
  hasher: (data) => crypto.createHash("sha256").update(data).digest(),
  hashAlg: "sha-256",
  saltGenerator: () => crypto.randomBytes(16).toString("base64url"),
  signAlg: "ES256",
  kbSignAlg: "ES256",
  ...config,
});

const part = (jwt, n) => JSON.parse(Buffer.from(jwt.split(".")[n], "base64url"));

// publishedKeys returns the keys in the metadata of an issuer, as SD-JWT VC describes.
async function publishedKeys(iss) {
  const metadata = await (await fetch(new URL("/.well-known/jwt-vc-issuer", iss))).json();
  if (metadata.issuer !== iss) throw new Error(`the metadata is that of ${metadata.issuer}`);
  return metadata.jwks.keys;
}

const commands = {
  // accept fetches three credentials for an offer, and one more with the refresh token. It returns a wallet's file for each.
  async accept({ offer }) {
    setGlobalConfig({ allowInsecureUrls: true });
    const keys = new Map();
    const callbacks = {
      fetch,
      generateRandom: (n) => crypto.randomBytes(n),
      hash: (data) => crypto.createHash("sha256").update(data).digest(),
      clientAuthentication: clientAuthenticationAnonymous(),
      signJws: ({ publicJwk }, { signingInput }) => ({ signature: signWith(keys.get(publicJwk.x))(signingInput), signerJwk: publicJwk }),
    };
    const client = new Openid4vciClient({ callbacks });
    const credentialOffer = await client.resolveCredentialOffer(offer);
    const issuerMetadata = await client.resolveIssuerMetadata(credentialOffer.credential_issuer);
    const [credentialConfigurationId] = credentialOffer.credential_configuration_ids;
    if (issuerMetadata.originalDraftVersion !== "V1" || !issuerMetadata.knownCredentialConfigurations[credentialConfigurationId]) {
      throw new Error(`the library does not understand the metadata: ${JSON.stringify(issuerMetadata)}`);
    }
    async function batch(accessToken, length) {
      const { c_nonce: nonce } = await client.requestNonce({ issuerMetadata });
      const jwt = await Promise.all(Array.from({ length }, async () => {
        const key = crypto.generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({ format: "jwk" });
        const { d, ...publicJwk } = key;
        keys.set(key.x, key);
        const signer = { method: "jwk", alg: "ES256", publicJwk };
        return (await client.createCredentialRequestJwtProof({ issuerMetadata, credentialConfigurationId, nonce, signer })).jwt;
      }));
      const { credentialResponse } = await client.retrieveCredentials({ issuerMetadata, credentialConfigurationId, accessToken, proofs: { jwt } });
      return credentialResponse.credentials.map(({ credential }) => ({ credential, key: keys.get(part(credential, 1).cnf.jwk.x) }));
    }
    const { accessTokenResponse: first } = await client.retrievePreAuthorizedCodeAccessTokenFromOffer({ credentialOffer, issuerMetadata });
    const held = await batch(first.access_token, 3);
    const { accessTokenResponse: second } = await new Oauth2Client({ callbacks }).retrieveRefreshTokenAccessToken({
      authorizationServerMetadata: issuerMetadata.authorizationServers[0], refreshToken: first.refresh_token,
    });
    return JSON.stringify([...held, ...(await batch(second.access_token, 1))]);
  },

  // scan reads a presentation from a QR code and verifies it, knowing nothing else. The library checks the status list.
  async scan({ image, nonce }) {
    const png = PNG.sync.read(fs.readFileSync(image));
    const presentation = jsQR(new Uint8ClampedArray(png.data), png.width, png.height).data;
    const issuerKey = (await publishedKeys(part(presentation, 1).iss)).find(({ kid }) => kid === part(presentation, 0).kid);
    const verifier = library({
      verifier: (data, signature) => verifyWith(issuerKey, data, signature),
      kbVerifier: (data, signature, payload) => verifyWith(payload.cnf.jwk, data, signature),
    });
    const { payload, kb } = await verifier.verify(presentation, { keyBindingNonce: nonce });
    return JSON.stringify({ ...payload, audience: kb.payload.aud });
  },

  // present answers a challenge with a credential from a wallet's file.
  present({ held: { credential, key }, frame, aud, nonce }) {
    return library({ kbSigner: signWith(key) }).present(credential, frame, { kb: { payload: { iat: now, aud, nonce } } });
  },

  // issue signs a credential with nested disclosures, array elements and decoys, and returns it as a wallet's file.
  async issue({ issuerKey, iss, vct }) {
    const { publicKey, privateKey } = crypto.generateKeyPairSync("ec", { namedCurve: "P-256" });
    const { kid } = (await publishedKeys(iss)).find(({ x }) => x === issuerKey.x);
    const credential = await library({ signer: signWith(issuerKey) }).issue({
      iss, vct, iat: now, exp: now + 3600,
      cnf: { jwk: publicKey.export({ format: "jwk" }) },
      status: { status_list: { idx: 0, uri: "https://op-one.example/status" } },
      age_over_18: true, name: "Zoë", address: { city: "Wuhan", street: "Hidden Road" }, zones: ["A", "B"],
    }, { _sd: ["age_over_18", "name", "address"], _sd_decoy: 2, address: { _sd: ["city", "street"] }, zones: { _sd: [0, 1] } },
    { header: { kid } });
    return JSON.stringify({ credential, key: privateKey.export({ format: "jwk" }) });
  },
};

console.log(await commands[process.argv[2]](JSON.parse(process.argv[3])));
