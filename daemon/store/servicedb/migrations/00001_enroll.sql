-- +goose Up
-- The journal of the issuing path. A request is accepted, then signed, and then either published or refused.
CREATE TABLE enroll_requests (
    id             TEXT PRIMARY KEY,
    state          TEXT NOT NULL,
    created        BIGINT NOT NULL,
    requester      TEXT NOT NULL,              -- key id of the client in hex, or empty
    actor          TEXT NOT NULL DEFAULT '',   -- the requester as the audit trail names it
    account        TEXT NOT NULL DEFAULT '',   -- the ACME account that asked
    credential     TEXT NOT NULL DEFAULT '',   -- the credential that the request goes back to, also through renewals
    credential_uses BIGINT NOT NULL DEFAULT 0, -- 1 if the request has counted as a use of it
    protocol_state BYTEA,
    evidence       BYTEA,                      -- the message that proved possession of the key
    template       TEXT NOT NULL,
    names          TEXT NOT NULL,              -- JSON
    device         TEXT NOT NULL,              -- the ledger's device id in hex, or empty
    device_key     TEXT NOT NULL,              -- key id of the device's identity at the time, or empty
    publication    BYTEA,                      -- for the first contact of a foreign device, the operation that publishes it
    key_id         TEXT NOT NULL DEFAULT '',   -- key id of the key to certify, in hex
    party          TEXT NOT NULL DEFAULT '',   -- the device, account or credential whose limit the request counts towards
    parent         TEXT NOT NULL DEFAULT '',   -- for a renewal, the request of the certificate that authenticated it
    family         TEXT NOT NULL DEFAULT '',   -- for a renewal, the first request of the chain of parents
    confirm_within BIGINT NOT NULL,            -- milliseconds; 0 if no confirmation is needed
    serial         TEXT,                       -- hex
    certificate    BYTEA,
    issuer         TEXT NOT NULL DEFAULT '',   -- SHA-256 of the issuing CA's certificate in hex
    not_after      BIGINT NOT NULL DEFAULT 0,
    log_index      BIGINT,
    refusal        BIGINT NOT NULL DEFAULT 0,  -- reason code
    revoked        BIGINT NOT NULL DEFAULT 0,  -- 1 once the ledger shows the revocation
    retry_at       BIGINT NOT NULL DEFAULT 0,  -- when any instance may take over unfinished work
    confirm_by     BIGINT NOT NULL DEFAULT 0,  -- deadline of an outstanding confirmation
    revoke_for     BIGINT NOT NULL DEFAULT 0,  -- CRLReason of a revocation that the service still has to submit
    vendor_status  BIGINT NOT NULL DEFAULT 0,  -- ledger.Status of a suspended or revoked identity that the certificate outlives
    recheck        BIGINT NOT NULL DEFAULT 0   -- log index from which on the status has to be read again
);
CREATE UNIQUE INDEX enroll_serial ON enroll_requests (serial) WHERE serial IS NOT NULL;
CREATE INDEX enroll_log_index ON enroll_requests (log_index) WHERE log_index IS NOT NULL;
CREATE INDEX enroll_unfinished ON enroll_requests (retry_at) WHERE log_index IS NULL AND refusal = 0;
CREATE INDEX enroll_confirm_by ON enroll_requests (confirm_by) WHERE confirm_by > 0;
CREATE INDEX enroll_revoke_for ON enroll_requests (revoke_for) WHERE revoke_for > 0;
CREATE INDEX enroll_expiry ON enroll_requests (not_after) WHERE not_after > 0;
CREATE INDEX enroll_refused ON enroll_requests (created) WHERE refusal > 0;
CREATE INDEX enroll_recheck ON enroll_requests (recheck) WHERE recheck > 0;
CREATE INDEX enroll_vendor_status ON enroll_requests (device) WHERE vendor_status > 0;
CREATE INDEX enroll_key ON enroll_requests (key_id);
CREATE INDEX enroll_party ON enroll_requests (party, created);
CREATE INDEX enroll_parent ON enroll_requests (parent) WHERE parent <> '';
CREATE INDEX enroll_family ON enroll_requests (family, created) WHERE family <> '';

-- Keys that the service never certifies or accepts again.
CREATE TABLE enroll_compromised_keys (
    key_id   TEXT NOT NULL,
    device   TEXT NOT NULL,   -- as in enroll_requests, for the certificate that was reported
    created  BIGINT NOT NULL,
    sweep_at BIGINT NOT NULL, -- when to search for the key's certificates again; 0 once a search has found none
    PRIMARY KEY (key_id, device)
);
CREATE INDEX enroll_sweep ON enroll_compromised_keys (sweep_at) WHERE sweep_at > 0;

-- How far the journal reflects the log. The table has at most one row.
CREATE TABLE enroll_position (
    id   BIGINT PRIMARY KEY,
    size BIGINT NOT NULL
);

-- Random keys that all instances share (secrets.Store.Key). Package secrets lists all encrypted columns.
CREATE TABLE secrets (
    name   TEXT PRIMARY KEY,
    secret BYTEA NOT NULL
);
