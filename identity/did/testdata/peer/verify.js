// Usage: node verify.js NODE_URL JWT
//
// Resolves the JWT's key id with did-resolver, verifies the JWT with that key, and prints its claims.
import { decodeProtectedHeader, importJWK, jwtVerify } from "jose";
import { resolverAt } from "./resolver.js";

const [node, jwt] = process.argv.slice(2);

const { kid, alg } = decodeProtectedHeader(jwt);
const { didDocument, didDocumentMetadata, didResolutionMetadata } = await resolverAt(node).resolve(kid);
if (didResolutionMetadata.error) throw new Error(JSON.stringify(didResolutionMetadata.error));
if (didDocumentMetadata.deactivated) throw new Error("the DID is deactivated");
if (!didDocument.authentication?.includes(kid)) throw new Error("the key may not authenticate");

const key = await importJWK(didDocument.verificationMethod.find((m) => m.id === kid).publicKeyJwk, alg);
console.log(JSON.stringify((await jwtVerify(jwt, key, { issuer: didDocument.id })).payload));
