// An independent issuer, holder and verifier. Usage: node peer.js COMMAND JSON-ARGUMENTS
import crypto from "node:crypto";
import fs from "node:fs";
import { SDJwtVcInstance } from "@sd-jwt/sd-jwt-vc";
import jsQR from "jsqr";
import { PNG } from "pngjs";

const options = (key) => ({ key, format: "jwk", dsaEncoding: "ieee-p1363" });
const signWith = (jwk) => (data) => crypto.sign("sha256", Buffer.from(data), options(jwk)).toString("base64url");
const verifyWith = (jwk, data, signature) => crypto.verify("sha256", Buffer.from(data), options(jwk), Buffer.from(signature, "base64url"));
const now = Math.floor(Date.now() / 1000);
const library = (config) => new SDJwtVcInstance({
  hasher: (data) => crypto.createHash("sha256").update(data).digest(),
  hashAlg: "sha-256",
  saltGenerator: () => crypto.randomBytes(16).toString("base64url"),
  signAlg: "ES256",
  kbSignAlg: "ES256",
  ...config,
});

const commands = {
  // scan reads a presentation from a QR code and verifies it. The library downloads and checks the status list.
  async scan({ image, issuerKey, nonce }) {
    const png = PNG.sync.read(fs.readFileSync(image));
    const presentation = jsQR(new Uint8ClampedArray(png.data), png.width, png.height).data;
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
    const credential = await library({ signer: signWith(issuerKey) }).issue({
      iss, vct, iat: now, exp: now + 3600,
      cnf: { jwk: publicKey.export({ format: "jwk" }) },
      status: { status_list: { idx: 0, uri: "https://op-one.example/status" } },
      age_over_18: true, name: "Zoë", address: { city: "Wuhan", street: "Hidden Road" }, zones: ["A", "B"],
    }, { _sd: ["age_over_18", "name", "address"], _sd_decoy: 2, address: { _sd: ["city", "street"] }, zones: { _sd: [0, 1] } });
    return JSON.stringify({ credential, key: privateKey.export({ format: "jwk" }) });
  },
};

console.log(await commands[process.argv[2]](JSON.parse(process.argv[3])));
