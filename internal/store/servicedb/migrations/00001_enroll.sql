-- +goose Up
-- The journal of the issuing path. A request is accepted, then signed, and then either published or refused.
CREATE TABLE enroll_requests (
    id             TEXT PRIMARY KEY,
    state          TEXT NOT NULL,
    created        BIGINT NOT NULL,
    requester      TEXT NOT NULL,              -- key id of the client in hex, or empty
    actor          TEXT NOT NULL DEFAULT '',   -- the requester as the audit trail names it
    protocol_state BYTEA,
    evidence       BYTEA,                      -- the message that proved possession of the key
    template       TEXT NOT NULL,
    names          TEXT NOT NULL,              -- JSON
    device         TEXT NOT NULL,              -- the ledger's device id in hex, or empty
    device_key     TEXT NOT NULL,              -- key id of the device's identity at the time, or empty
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

-- How far the journal reflects the log. The table has at most one row.
CREATE TABLE enroll_position (
    id   BIGINT PRIMARY KEY,
    size BIGINT NOT NULL
);

-- Random keys that all instances share (store.Secret).
CREATE TABLE secrets (
    name   TEXT PRIMARY KEY,
    secret BYTEA NOT NULL
);
