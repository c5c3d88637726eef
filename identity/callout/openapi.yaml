openapi: 3.0.3
info:
  title: Requests from Quorate to an operator's systems
  version: "1"
  description: |
    The operator serves these three operations, each at a URL of its choice. The paths below stand for the settings
    persons.webhook_url, login.sim_url and login.token_url. Quorate follows no redirect and reads 16 KiB of a response.

    Every request is signed as in Standard Webhooks 1.0, with the secret that `quorate serve webhook rotate` prints. A
    receiver must verify the signature and the timestamp, and should ignore fields and types that it does not know.
paths:
  /webhook:
    post:
      operationId: deliver
      summary: Deliver something to a subscriber
      description: |
        Answer within 10 seconds. Quorate repeats the request with the same webhook-id until it gets a 2xx status or the
        event expires. Events can arrive more than once and in any order.
      parameters: &signed
        - {name: webhook-id, in: header, required: true, schema: {type: string}}
        - {name: webhook-timestamp, in: header, required: true, description: Unix seconds, schema: {type: integer}}
        - name: webhook-signature
          in: header
          required: true
          description: One `v1,BASE64` for each current secret, separated by spaces.
          schema: {type: string}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Event"}}}
      responses:
        2XX: {description: The operator has accepted the event.}
  /sign:
    post:
      operationId: sign
      summary: Have a subscriber's SIM sign a hash
      description: |
        The hash covers app_origin, app_name, binding_message, purpose, claims, offline_access and consent_days. Show
        each of them that is set, and the pass, on the phone. If the request has a code, make the person
        type it and do not show it. Ask for the PIN, and answer when the person has decided. Quorate waits until expires,
        at most two minutes, and does not repeat the request. If it closes the connection earlier, cancel the prompt.
      parameters: *signed
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/SignRequest"}}}
      responses:
        "200":
          description: The outcome.
          content: {application/json: {schema: {$ref: "#/components/schemas/SignAnswer"}}}
  /token:
    post:
      operationId: identify
      summary: Say whose token an app has presented
      description: Answer within 5 seconds. Check that the entitlement server issued the token for this app.
      parameters: *signed
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/TokenRequest"}}}
      responses:
        "200":
          description: The outcome.
          content: {application/json: {schema: {$ref: "#/components/schemas/TokenAnswer"}}}
components:
  schemas:
    Phone: {type: string, pattern: '^\+[1-9][0-9]{6,14}$', description: A number in E.164 form.}
    Event:
      type: object
      required: [type, timestamp, data]
      properties:
        type:
          type: string
          enum: [onboarding.link, login.request, key.added, key.removed, key.removal-scheduled, person.ported]
          description: |
            - onboarding.link has url and language. Send the link to the number, by SMS for example. It is a secret.
              Only a subscriber who has never had a key gets one.
            - login.request has kind, app_origin and app_name. Wake your phone app. If it also has url, send that link:
              the person can approve there with a passkey.
            - key.added and key.removed have did, key_id and key_kind. Tell the person, through a channel that a thief of
              their SIM does not control if you have one.
            - key.removal-scheduled also has remove_at. Tell the person that they can object on their account page until then.
            - person.ported has did. Tell the person that their account has moved to another operator.
        timestamp: {type: string, format: date-time}
        data:
          type: object
          description: Every event has phone, except a notice about a person without a number.
          required: [expires]
          properties:
            phone: {$ref: "#/components/schemas/Phone"}
            expires: {type: string, format: date-time, description: Quorate does not try again after this time.}
            url: {type: string}
            language: {type: string, description: "The language of the browser that asked, such as en or zh."}
            kind: &kind {type: string, description: "What the person approves: sign-in, account or add-key."}
            app_origin: &origin {type: string, description: The app's proved origin. Show it first.}
            app_name: &name {type: string, description: The name that the app chose. Nobody has checked it.}
            binding_message: &message {type: string, description: The app's own text about this request.}
            purpose: &purpose {type: string, example: "dpv:FraudPreventionAndDetection"}
            claims: &claims {type: array, items: {type: string}, description: What the app will receive.}
            offline_access: &offline
              type: boolean
              description: The app keeps its access for 30 days, even while the person is not using it.
            consent_days: &days {type: integer, description: How long the consent lasts. Only a sign-in gives one.}
            pass: &pass
              type: string
              description: Set if an unknown browser has asked. Show it, so that the person can sign in during a flood.
            did: {type: string}
            key_id: {type: string}
            key_kind: {type: string, enum: [card, passkey]}
            cooling_off_until: {type: string, format: date-time, description: Set while the key has low assurance.}
            remove_at: {type: string, format: date-time}
    SignRequest:
      type: object
      required: [phone, key_ids, hash, expires, kind, app_origin]
      properties:
        phone: {$ref: "#/components/schemas/Phone"}
        key_ids:
          type: array
          items: {type: string}
          description: The enrolled keys, each as the hexadecimal SHA-256 of its SubjectPublicKeyInfo.
        hash: {type: string, format: byte, description: A SHA-256 digest. The SIM signs it without hashing it again.}
        expires: {type: string, format: date-time}
        kind: *kind
        app_origin: *origin
        app_name: *name
        binding_message: *message
        purpose: *purpose
        claims: *claims
        offline_access: *offline
        consent_days: *days
        pass: *pass
        code: {type: string, description: The four digits that the browser or the app shows. A CIBA request may have none.}
    SignAnswer:
      type: object
      required: [result]
      properties:
        result: {type: string, enum: [signed, declined, unreachable]}
        signature: {type: string, format: byte, description: "ECDSA with P-256, in DER or as the 64 bytes of r and s."}
        code: {type: string, description: The digits that the person has typed. Required with signed if the request has a code.}
    TokenRequest:
      type: object
      required: [token, client_id, app_origin]
      properties:
        token: {type: string, description: "The app's login_hint without the prefix operatortoken:."}
        client_id: {type: string}
        app_origin: *origin
    TokenAnswer:
      type: object
      required: [result]
      properties:
        result: {type: string, enum: [valid, invalid]}
        phone: {$ref: "#/components/schemas/Phone"}
