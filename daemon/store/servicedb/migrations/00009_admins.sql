-- +goose Up
-- The admins of the service (programs/operator/accounts). The table has one row, so that the list is authenticated as a
-- whole: a writer without the key cannot add an admin to it or change one.
CREATE TABLE admins (
    id      BIGINT PRIMARY KEY,
    version BIGINT NOT NULL, -- each update is conditional on it
    list    BYTEA NOT NULL   -- encrypted JSON: the names, roles, expiry times and hashes of the tokens
);
