openapi: 3.0.3
info:
  title: The API for an operator's phone app
  version: "1"
  description: |
    The paths are below the operator's OpenID Connect issuer. The app authenticates each request with the key on the SIM.

    A signature is ECDSA with P-256 and SHA-256, in DER. The signed message is a label in ASCII, a newline, and an array in
    deterministic CBOR (RFC 8949, section 4.2.1). Strings are text, times are unsigned Unix seconds, and fields of the
    format byte are byte strings. Lists of scopes and claims are sorted. The Go package identity/oidc/phone is a client.

    | message | label | array |
    |---|---|---|
    | query | `quorate/phone/query/1` | issuer, key_id, time, scanned or "" |
    | identity | `quorate/phone/identity/1` | issuer, key_id, time |
    | denial | `quorate/phone/denial/1` | the approval's issuer, the request's id |
    | approval | `quorate/person/approval/1` | issuer, client_id, app_origin, app_name, request_id, nonce, scopes, claims, expires, consent, binding_message or "" |

    For a request of the kind sign-in, the app creates a Consent. The approval then has the consent's claims and its
    commitment. For a request with new_key, the app signs an endorsement instead of the approval. The
    section "Formats" of docs/guides/operator/persons.md defines both.

    Before it signs, the app must show the approval's app_origin, app_name and binding_message. It must also show the
    consent's purpose, claims and duration, and say so if its scopes include offline_access, which lasts 30 days.
paths:
  /phone/requests:
    post:
      operationId: requests
      summary: Fetch the requests that wait for the key's owner, or the request of a QR code
      requestBody: &query
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Query"}}}
      responses:
        "200":
          description: The requests, newest first.
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Request"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /phone/answers:
    post:
      operationId: answer
      summary: Approve or deny a request
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Answer"}}}
      responses:
        "200":
          description: The answer is recorded.
          content: {application/json: {schema: {type: object}}}
        default: {$ref: "#/components/responses/Problem"}
  /phone/identity:
    post:
      operationId: identity
      summary: Fetch what a porting request needs
      requestBody: *query
      responses:
        "200":
          description: The key's owner.
          content: {application/json: {schema: {$ref: "#/components/schemas/Identity"}}}
        default: {$ref: "#/components/responses/Problem"}
components:
  responses:
    Problem:
      description: A refusal (RFC 9457) with a code from docs/reference/reasons.md.
      content: {application/problem+json: {schema: {type: object, additionalProperties: true}}}
  schemas:
    Names: {type: array, nullable: true, items: {type: string}}
    KeyID: {type: string, description: The hexadecimal SHA-256 of the key's SubjectPublicKeyInfo.}
    Signature:
      type: object
      required: [value]
      properties:
        value: {type: string, format: byte}
    Query:
      type: object
      required: [key_id, time, signature]
      properties:
        key_id: {$ref: "#/components/schemas/KeyID"}
        time: {type: integer, description: It must be within a minute of the operator's clock.}
        scanned: {type: string, description: "The id from a QR code, whose content is ISSUER/scan/ID."}
        signature: {$ref: "#/components/schemas/Signature"}
    Request:
      type: object
      required: [id, kind, created_at, approval]
      properties:
        id: {type: string}
        kind: {type: string, description: "sign-in, account or add-key. Refuse a kind that you do not know."}
        purpose: {type: string}
        code: {type: string, description: The code that the browser shows. Have the person type it. Never show it.}
        created_at: {type: integer}
        approval: {$ref: "#/components/schemas/Approval"}
        declined:
          type: array
          items: {type: string}
          description: The offered claims that the person has declined before. Withhold each unless they turn it on.
        new_key:
          type: object
          description: The passkey that a request of the kind add-key endorses.
          properties:
            did: {type: string}
            version: {type: integer}
            key:
              type: object
              properties:
                kind: {type: string}
                spki: {type: string, format: byte}
                rp_id: {type: string}
    Approval:
      type: object
      properties:
        issuer: {type: string}
        client_id: {type: string, description: "It is urn:quorate:account for every kind but sign-in. Check that."}
        app_origin: {type: string, description: Show it first.}
        app_name: {type: string, description: Nobody has checked it.}
        request_id: {type: string}
        nonce: {type: string}
        scopes: {$ref: "#/components/schemas/Names"}
        claims: {$ref: "#/components/schemas/Names"}
        expires: {type: integer}
        consent: {type: string, format: byte, nullable: true}
        binding_message: {type: string, description: The app's own text about this request.}
    Consent:
      type: object
      required: [id, salt, client_id, issued_at, expires]
      properties:
        id: {type: string, description: 32 random hexadecimal digits.}
        salt: {type: string, format: byte, description: 32 random bytes.}
        client_id: {type: string}
        purpose: {type: string}
        scopes: {$ref: "#/components/schemas/Names"}
        claims: {$ref: "#/components/schemas/Names"}
        issued_at: {type: integer, description: The request's created_at.}
        expires: {type: integer, description: 365 days after issued_at.}
    Answer:
      type: object
      required: [request_id, key_id, signature]
      properties:
        request_id: {type: string, description: The request's id.}
        deny: {type: boolean}
        code: {type: string, description: What the person typed. A wrong code cancels the login.}
        consent: {$ref: "#/components/schemas/Consent"}
        turned_on:
          type: array
          items: {type: string}
          description: >-
            Those of the request's declined claims that the person has turned on. Any other declined claim in the
            consent cancels the login.
        key_id: {$ref: "#/components/schemas/KeyID"}
        signature: {$ref: "#/components/schemas/Signature"}
    Identity:
      type: object
      properties:
        did: {type: string}
        version: {type: integer}
        phone: {type: string}
        operator: {type: string}
