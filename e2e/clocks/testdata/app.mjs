// An app that signs people in with openid-client. With the issuer alone, it prints the URL at which a login starts. With
// the URL to which the browser has returned as well, it redeems the code and verifies the ID token.
import { readFileSync } from "node:fs";
import { webcrypto } from "node:crypto";
import * as client from "../../login/testdata/peer/node_modules/openid-client/build/index.js";

globalThis.crypto ??= webcrypto;
const [issuer, returned] = process.argv.slice(2);
const app = JSON.parse(readFileSync("users/app.json"));
const verifier = "v".repeat(43);

const config = await client.discovery(new URL(issuer), app.client_id, {}, client.ClientSecretBasic(app.client_secret));
client.enableNonRepudiationChecks(config);
if (returned) {
  const tokens = await client.authorizationCodeGrant(config, new URL(returned), { pkceCodeVerifier: verifier });
  await client.fetchUserInfo(config, tokens.access_token, tokens.claims().sub);
} else {
  const start = client.buildAuthorizationUrl(config, {
    redirect_uri: `https://wiki.${process.env.ORG}.example/back`,
    scope: "openid",
    code_challenge: await client.calculatePKCECodeChallenge(verifier),
    code_challenge_method: "S256",
  });
  console.log(start.href);
}
