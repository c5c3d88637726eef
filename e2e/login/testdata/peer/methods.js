// Uses every endpoint with one method of client authentication. It prints a line when it needs the person or their
// browser, and reads the answer. Any failure ends it with an error.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import * as oidc from "openid-client";

const { ISSUER, CLIENT_ID, CLIENT_SECRET, CLIENT_JWK, APP_URL, METHOD, ALGORITHM, ID_TOKEN_ALG, NUMBER } = process.env;

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
async function ask(request) {
  console.log(request);
  return (await lines.next()).value;
}

// privateKey returns the app's key, or with wrong set another key under the same id.
async function privateKey(wrong) {
  const rsa = { hash: "SHA-256", modulusLength: 2048, publicExponent: new Uint8Array([1, 0, 1]) };
  const algorithm = {
    ES256: { name: "ECDSA", namedCurve: "P-256" },
    RS256: { name: "RSASSA-PKCS1-v1_5", ...rsa },
    PS256: { name: "RSA-PSS", ...rsa },
  }[ALGORITHM];
  const jwk = JSON.parse(CLIENT_JWK);
  if (wrong) return { key: (await crypto.subtle.generateKey(algorithm, false, ["sign"])).privateKey, kid: jwk.kid };
  return { key: await crypto.subtle.importKey("jwk", jwk, algorithm, false, ["sign"]), kid: jwk.kid };
}

async function configure(wrong) {
  const secret = wrong ? CLIENT_SECRET + "x" : CLIENT_SECRET;
  const authentication = await {
    none: () => oidc.None(),
    client_secret_basic: () => oidc.ClientSecretBasic(secret),
    client_secret_post: () => oidc.ClientSecretPost(secret),
    private_key_jwt: async () => oidc.PrivateKeyJwt(await privateKey(wrong)),
  }[METHOD]();
  return oidc.discovery(new URL(ISSUER), CLIENT_ID, { id_token_signed_response_alg: ID_TOKEN_ALG }, authentication,
    { execute: [oidc.allowInsecureRequests, oidc.enableNonRepudiationChecks], timeout: 120 });
}

const config = await configure(false);
const scope = "openid phone";

async function signIn() {
  const pkceCodeVerifier = oidc.randomPKCECodeVerifier();
  const location = oidc.buildAuthorizationUrl(config, {
    redirect_uri: `${APP_URL}/cb`,
    scope,
    code_challenge: await oidc.calculatePKCECodeChallenge(pkceCodeVerifier),
    code_challenge_method: "S256",
  });
  return oidc.authorizationCodeGrant(config, new URL(await ask(`sign-in ${location}`)), { pkceCodeVerifier });
}

async function expectEnded(tokens) {
  await assert.rejects(oidc.refreshTokenGrant(config, tokens.refresh_token), { error: "invalid_grant" });
  await assert.rejects(oidc.fetchUserInfo(config, tokens.access_token, tokens.claims().sub), { status: 401 });
}

const first = await signIn();
const { sub } = first.claims();
const tokens = await oidc.refreshTokenGrant(config, first.refresh_token);
assert.equal(tokens.claims().sub, sub);
assert.equal((await oidc.fetchUserInfo(config, tokens.access_token, sub)).phone_number, NUMBER);

if (METHOD !== "none") {
  const backchannel = { scope, login_hint: `tel:${NUMBER}` };
  const request = await oidc.initiateBackchannelAuthentication(config, backchannel);
  await ask("approve");
  request.interval = 0; // The person has answered, so there is no need to wait.
  assert.equal((await oidc.pollBackchannelAuthenticationGrant(config, request)).claims().sub, sub);
  assert.ok((await oidc.clientCredentialsGrant(config, { scope: "sim-swap" })).access_token);

  const thief = await configure(true);
  await assert.rejects(oidc.refreshTokenGrant(thief, tokens.refresh_token), { status: 401 });
  await assert.rejects(oidc.initiateBackchannelAuthentication(thief, backchannel), { status: 401 });
  await assert.rejects(oidc.tokenIntrospection(thief, tokens.access_token), { status: 401 });
  await assert.rejects(oidc.tokenRevocation(thief, tokens.access_token), { status: 401 });
}

if (config.serverMetadata().introspection_endpoint_auth_methods_supported.includes(METHOD)) {
  assert.equal((await oidc.tokenIntrospection(config, tokens.access_token)).active, true);
  assert.equal((await oidc.tokenIntrospection(config, tokens.refresh_token)).active, true);
} else {
  await assert.rejects(oidc.tokenIntrospection(config, tokens.access_token), { status: 401 });
}

await oidc.tokenRevocation(config, tokens.refresh_token);
await expectEnded(tokens);

const second = await signIn();
await ask(`open ${oidc.buildEndSessionUrl(config, { id_token_hint: second.id_token })}`);
await expectEnded(second);
process.stdin.destroy();
