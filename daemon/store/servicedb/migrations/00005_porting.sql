-- +goose Up
-- Subscribers whom this operator has released to another one (identity/person). The service deletes their data once the
-- ledger shows that the other operator has taken over.
CREATE TABLE person_departures (
    did     TEXT PRIMARY KEY REFERENCES persons ON DELETE CASCADE,
    version BIGINT NOT NULL -- of the record that was released
);
