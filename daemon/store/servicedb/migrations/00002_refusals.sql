-- +goose Up
-- The claims that a person has declined at the apps of a sector.
CREATE TABLE person_refusals (
    did    TEXT NOT NULL REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    sector TEXT NOT NULL,
    claim  TEXT NOT NULL,
    PRIMARY KEY (did, sector, claim)
);

-- With this index, a login reads no withdrawn consent.
DROP INDEX person_consents_by_person;
CREATE INDEX person_consents_by_person ON person_consents (did, withdrawn, client_id);
