-- +goose Up
-- The OpenID Connect provider (identity/oidc).

-- The private part of an app's registration. Its name and origin are on the ledger.
CREATE TABLE oidc_clients (
    id         TEXT PRIMARY KEY,
    data       TEXT NOT NULL, -- JSON
    created_at BIGINT NOT NULL
);

CREATE TABLE oidc_keys (
    generation  BIGINT PRIMARY KEY,
    active_from BIGINT NOT NULL,
    jwks        BYTEA NOT NULL -- the private keys, one for each algorithm; encrypted
);

-- The secrets from which pairwise subject identifiers are derived.
CREATE TABLE oidc_subjects (
    did    TEXT PRIMARY KEY,
    person TEXT REFERENCES persons ON DELETE CASCADE, -- the DID again, or NULL for another operator's subscriber
    secret BYTEA NOT NULL
);
CREATE INDEX oidc_subjects_by_person ON oidc_subjects (person);

-- One row follows a login from the choice of a method to the end of its refresh token.
CREATE TABLE oidc_sessions (
    id       TEXT PRIMARY KEY,
    version  BIGINT NOT NULL,
    target   TEXT, -- a keyed hash of the phone number that was asked, until the person approves
    sender   TEXT, -- the app that asked, or a keyed hash of the browser's address, until the person approves
    did      TEXT REFERENCES oidc_subjects ON DELETE CASCADE,
    data     TEXT NOT NULL, -- JSON
    purge_at BIGINT NOT NULL
);
CREATE INDEX oidc_sessions_by_target ON oidc_sessions (target) WHERE target IS NOT NULL;
CREATE INDEX oidc_sessions_by_sender ON oidc_sessions (sender, purge_at) WHERE sender IS NOT NULL;
CREATE INDEX oidc_sessions_by_did ON oidc_sessions (did) WHERE did IS NOT NULL;
CREATE INDEX oidc_sessions_by_purge ON oidc_sessions (purge_at);

-- Client assertions (private_key_jwt) that have been used.
CREATE TABLE oidc_assertions (
    id       BYTEA PRIMARY KEY, -- SHA-256 of the jti
    purge_at BIGINT NOT NULL
);

-- Notices of a logout that an app or another operator has yet to accept.
CREATE TABLE oidc_logouts (
    id        TEXT PRIMARY KEY,
    recipient TEXT NOT NULL,
    did       TEXT NOT NULL REFERENCES oidc_subjects ON DELETE CASCADE,
    data      TEXT NOT NULL, -- JSON
    attempts  BIGINT NOT NULL DEFAULT 0,
    next_at   BIGINT NOT NULL,
    purge_at  BIGINT NOT NULL
);
CREATE INDEX oidc_logouts_by_turn ON oidc_logouts (next_at, recipient);
CREATE INDEX oidc_logouts_by_recipient ON oidc_logouts (recipient, next_at);
CREATE INDEX oidc_logouts_by_did ON oidc_logouts (did);
