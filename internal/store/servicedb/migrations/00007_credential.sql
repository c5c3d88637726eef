-- +goose Up
-- Credentials of subscribers (identity/credential).

-- The issuer's signing key. The table has at most one row.
CREATE TABLE credential_key (
    id          BIGINT PRIMARY KEY,
    private_key BYTEA NOT NULL -- a P-256 scalar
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
