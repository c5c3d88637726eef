-- +goose Up
-- The groups of certificates among which the service has yet to revoke those that the journal has lost (enroll/lost.go).
CREATE TABLE enroll_suspects (
    name    TEXT PRIMARY KEY, -- a device's party, an imported.Holder or a key id
    created BIGINT NOT NULL
);

-- The instances on PostgreSQL that are ready and sign current CRLs.
CREATE TABLE current_instances (
    name TEXT PRIMARY KEY,
    seen BIGINT NOT NULL -- Unix seconds by the database's clock
);
