-- +goose Up
-- Credentials of subscribers (identity/credential).

-- The issuer's signing keys: the active one, perhaps the next one, and those whose credentials have not expired.
CREATE TABLE credential_keys (
    generation   BIGINT PRIMARY KEY,
    active_from  BIGINT NOT NULL,
    needed_until BIGINT NOT NULL DEFAULT 0, -- when the last credential that the key has signed expires
    private_key  BYTEA NOT NULL             -- a P-256 scalar; encrypted
);

-- Credential offers, and the wallets that have accepted one.
CREATE TABLE credential_wallets (
    grant_hash     TEXT PRIMARY KEY, -- the hash of the offer's code or of the refresh token
    grant_type     TEXT NOT NULL,    -- says which of the two it is
    expires        BIGINT NOT NULL,
    did            TEXT NOT NULL REFERENCES persons ON DELETE CASCADE,
    login_key      TEXT NOT NULL,    -- the id of the key that asked for the offer; empty if an admin did
    access         TEXT UNIQUE,      -- the hash of the access token
    family         TEXT UNIQUE,      -- the hash of the part that all refresh tokens of the wallet share
    access_expires BIGINT
);
CREATE INDEX credential_wallets_by_person ON credential_wallets (did);

-- How many credentials a person's wallets have fetched on a day.
CREATE TABLE credential_counts (
    did    TEXT NOT NULL REFERENCES persons ON DELETE CASCADE,
    day    BIGINT NOT NULL,
    issued BIGINT NOT NULL,
    PRIMARY KEY (did, day)
);

-- The entries of the status list that are in use. A credential without a person is revoked, so erasing a person revokes
-- their credentials and leaves no link to them.
CREATE TABLE credentials (
    status_index BIGINT PRIMARY KEY,
    did          TEXT REFERENCES persons ON DELETE SET NULL,
    expires      BIGINT NOT NULL
);
CREATE INDEX credentials_by_person ON credentials (did);
CREATE INDEX credentials_by_expiry ON credentials (expires);
