-- +goose Up
-- The credentials with which an operator's own systems enrol (enroll.Credentials).
CREATE TABLE enroll_credentials (
    id       TEXT PRIMARY KEY,          -- starts with the creation time
    secret   BYTEA,                     -- encrypted; NULL once the credential is revoked
    settings TEXT NOT NULL,             -- JSON; the next four columns repeat a part of it for queries
    label    TEXT NOT NULL,
    template TEXT NOT NULL,
    uses     BIGINT NOT NULL,
    expires  BIGINT NOT NULL,
    used     BIGINT NOT NULL DEFAULT 0,
    created  BIGINT NOT NULL,
    revoked  BIGINT NOT NULL DEFAULT 0  -- when it was revoked
);
CREATE INDEX enroll_credentials_expires ON enroll_credentials (expires);
CREATE INDEX enroll_credentials_revoked ON enroll_credentials (revoked) WHERE revoked > 0;

-- The DNS names, IP addresses and NF instance ids that a credential lists exactly.
CREATE TABLE enroll_credential_names (
    credential TEXT NOT NULL REFERENCES enroll_credentials (id) ON DELETE CASCADE,
    name       TEXT NOT NULL,
    PRIMARY KEY (credential, name)
);
CREATE INDEX enroll_credential_name ON enroll_credential_names (name);

-- The terms by which an admin finds a certificate: its names, and its device's serial number after "device:".
CREATE TABLE enroll_terms (
    request TEXT NOT NULL REFERENCES enroll_requests (id) ON DELETE CASCADE,
    term    TEXT NOT NULL,
    PRIMARY KEY (request, term)
);
CREATE INDEX enroll_term ON enroll_terms (term);

-- A search returns certificates in the order of their expiry.
CREATE INDEX enroll_search_template ON enroll_requests (template, not_after) WHERE state = 'published';
CREATE INDEX enroll_search_revoked ON enroll_requests (not_after) WHERE state = 'published' AND revoked + revoke_for > 0;
CREATE INDEX enroll_search_credential ON enroll_requests (credential, not_after) WHERE credential <> '';
CREATE INDEX enroll_search_account ON enroll_requests (account, not_after) WHERE account <> '';
