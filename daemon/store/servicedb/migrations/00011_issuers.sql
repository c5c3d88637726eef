-- +goose Up
-- The issuing CAs and their roots (programs/operator/issuers). Rows are never deleted, because certificates name them.
CREATE TABLE issuers (
    id           TEXT PRIMARY KEY,           -- ca.ID of its certificate
    chain        BYTEA NOT NULL,             -- DER, concatenated, with the issuing CA first and the root last
    key_name     TEXT NOT NULL,              -- a path or a KMS URI without a PIN, never the key
    added        BIGINT NOT NULL,            -- when an admin last added it
    precedence   BIGINT NOT NULL,            -- the highest is the default; 0 if it has never been the default
    retired      BIGINT NOT NULL DEFAULT 0,  -- 1 once it is retired
    serves_until BIGINT NOT NULL DEFAULT 0   -- if it is retired, when its last certificate expires
);

CREATE TABLE roots (
    id           TEXT PRIMARY KEY,
    certificate  BYTEA NOT NULL,
    crl          BYTEA,
    replaces     TEXT NOT NULL DEFAULT '',   -- the id of the root that signed new_with_old
    new_with_old BYTEA,
    old_with_new BYTEA,
    retired      BIGINT NOT NULL DEFAULT 0
);

-- What each running instance can sign with.
CREATE TABLE issuer_instances (
    name      TEXT PRIMARY KEY,
    seen      BIGINT NOT NULL,
    signs     TEXT NOT NULL,                 -- the id of the issuer that it uses
    open_keys TEXT NOT NULL                  -- the ids of the issuers whose keys it has opened, separated by spaces
);
