// Signs in by CIBA with private_key_jwt, and then uses userinfo, refresh and revocation. Any failure ends it with an error.
import assert from "node:assert/strict";
import * as oidc from "openid-client";

const { ISSUER, CLIENT_ID, CLIENT_JWK, NUMBER } = process.env;
const jwk = JSON.parse(CLIENT_JWK);
const key = await crypto.subtle.importKey("jwk", jwk, { name: "ECDSA", namedCurve: "P-256" }, false, ["sign"]);
const config = await oidc.discovery(new URL(ISSUER), CLIENT_ID, { id_token_signed_response_alg: "ES256" },
  oidc.PrivateKeyJwt({ key, kid: jwk.kid }),
  { execute: [oidc.allowInsecureRequests, oidc.enableNonRepudiationChecks], timeout: 120 });

const request = await oidc.initiateBackchannelAuthentication(config, { scope: "openid phone", login_hint: `tel:${NUMBER}` });
const tokens = await oidc.pollBackchannelAuthenticationGrant(config, request);
const { sub } = tokens.claims();
const refreshed = await oidc.refreshTokenGrant(config, tokens.refresh_token);
assert.equal(refreshed.claims().sub, sub);
const userinfo = await oidc.fetchUserInfo(config, refreshed.access_token, sub);

await oidc.tokenRevocation(config, tokens.refresh_token);
await assert.rejects(oidc.refreshTokenGrant(config, tokens.refresh_token), { error: "invalid_grant" });
await assert.rejects(oidc.fetchUserInfo(config, refreshed.access_token, sub), { status: 401 });
console.log(JSON.stringify(userinfo));
