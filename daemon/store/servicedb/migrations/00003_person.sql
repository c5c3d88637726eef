-- +goose Up
-- Subscribers (identity/person). Any other table with personal data must reference persons with ON DELETE CASCADE, so
-- that erasure covers it.

CREATE TABLE persons (
    did           TEXT PRIMARY KEY,
    phone         TEXT UNIQUE,               -- NULL once the number has been recycled, or if there is a local_id
    local_id      TEXT UNIQUE,               -- the organisation's own id of a person without a number
    phone_since   BIGINT NOT NULL DEFAULT 0, -- when the person got the number, if that is known
    suspended     BIGINT NOT NULL DEFAULT 0, -- 1 stops logins even before the ledger has the suspension
    erase_at      BIGINT NOT NULL DEFAULT 0, -- when a scheduled erasure is carried out
    was_suspended BIGINT NOT NULL DEFAULT 0  -- before that erasure was scheduled
);
CREATE INDEX persons_by_erasure ON persons (erase_at) WHERE erase_at > 0;

-- The bodies behind commitments. The ledger says which one is current. A person has several only around a change.
CREATE TABLE person_records (
    did        TEXT NOT NULL REFERENCES persons ON DELETE CASCADE,
    commitment BYTEA NOT NULL,
    version    BIGINT NOT NULL,
    body       TEXT NOT NULL, -- JSON
    PRIMARY KEY (did, commitment)
);

-- An index of login keys and pseudonyms. A login key counts only if the current record has it too.
CREATE TABLE person_keys (
    id            TEXT PRIMARY KEY, -- hexadecimal SHA-256 of the SubjectPublicKeyInfo
    did           TEXT NOT NULL REFERENCES persons ON DELETE CASCADE,
    contract      TEXT,             -- of a pseudonym; NULL for a login key
    credential_id BYTEA UNIQUE,     -- of a passkey
    credential    BYTEA,            -- of a passkey; opaque
    UNIQUE (did, contract)
);

CREATE TABLE person_groups (
    did  TEXT NOT NULL REFERENCES persons ON DELETE CASCADE,
    name TEXT NOT NULL,
    PRIMARY KEY (did, name)
);
CREATE INDEX person_groups_by_name ON person_groups (name, did);

CREATE TABLE person_consents (
    id        TEXT PRIMARY KEY,
    did       TEXT NOT NULL REFERENCES persons ON DELETE CASCADE,
    client_id TEXT NOT NULL,
    receipt   TEXT NOT NULL, -- JSON
    issued_at BIGINT NOT NULL,
    withdrawn BIGINT NOT NULL DEFAULT 0
);
CREATE INDEX person_consents_by_person ON person_consents (did, client_id);

-- Withdrawals that are in effect here and have yet to reach the ledger.
CREATE TABLE person_withdrawals (
    id       TEXT PRIMARY KEY,
    kind     TEXT NOT NULL,
    subject  TEXT NOT NULL, -- the id of a person, key or consent
    contract TEXT NOT NULL  -- of a pseudonym; otherwise empty
);
