-- +goose Up
-- The ACME server (enroll/acme).

-- Nonces that have been used. A nonce starts with its creation time, so the key orders the rows by age.
CREATE TABLE acme_nonces (
    nonce BYTEA PRIMARY KEY
);

CREATE TABLE acme_accounts (
    id            TEXT PRIMARY KEY,
    thumbprint    TEXT NOT NULL UNIQUE, -- of the key, RFC 7638
    public_key    BYTEA NOT NULL,       -- SubjectPublicKeyInfo
    credential_id TEXT NOT NULL,        -- empty for a device
    status        TEXT NOT NULL,
    contact       TEXT NOT NULL,        -- JSON array
    device_name   TEXT NOT NULL,        -- the DNS name of a device, or empty
    created_at    BIGINT NOT NULL
);
CREATE INDEX acme_accounts_credential ON acme_accounts (credential_id, id);
CREATE INDEX acme_accounts_device ON acme_accounts (device_name, id);

CREATE TABLE acme_orders (
    id         TEXT PRIMARY KEY,
    account_id TEXT NOT NULL,
    version    BIGINT NOT NULL, -- counts the updates, each of which is conditional on it
    status     TEXT NOT NULL,
    data       TEXT NOT NULL,   -- JSON: the whole order with its authorisations
    serial     TEXT,            -- of the certificate, in hex
    replaces   TEXT,            -- serial of the certificate that the order replaces, in hex
    expires_at BIGINT NOT NULL,
    purge_at   BIGINT NOT NULL
);
CREATE INDEX acme_orders_account ON acme_orders (account_id, id);
CREATE INDEX acme_orders_open ON acme_orders (account_id, expires_at) WHERE serial IS NULL;
CREATE INDEX acme_orders_purge ON acme_orders (purge_at);
CREATE INDEX acme_orders_serial ON acme_orders (serial) WHERE serial IS NOT NULL;
CREATE UNIQUE INDEX acme_orders_replaces ON acme_orders (replaces) WHERE replaces IS NOT NULL;
