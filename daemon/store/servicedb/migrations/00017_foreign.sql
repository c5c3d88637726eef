-- +goose Up
-- The CAs of vendors outside the consortium (enroll/foreign).
CREATE TABLE foreign_cas (
    name       TEXT PRIMARY KEY,
    definition TEXT NOT NULL,   -- JSON
    key_ids    TEXT NOT NULL,   -- of its certificates, in hex and separated by spaces
    admit_all  BIGINT NOT NULL
);

-- One row that counts the changes of CAs and delivery notes. Each change updates it first, which orders them.
CREATE TABLE foreign_revision (
    revision BIGINT NOT NULL
);
INSERT INTO foreign_revision (revision) VALUES (0);

-- A delivery note is written in many short transactions. Setting its state makes all its entries count at once.
CREATE TABLE foreign_notes (
    id      BIGINT PRIMARY KEY,
    ca      TEXT NOT NULL,
    name    TEXT NOT NULL,
    state   TEXT NOT NULL,   -- open, active or discarded
    touched BIGINT NOT NULL
);
CREATE TABLE foreign_entries (
    entry TEXT NOT NULL,     -- a serial or a key id
    note  BIGINT NOT NULL,
    PRIMARY KEY (entry, note)
);
CREATE INDEX foreign_entries_note ON foreign_entries (note);

-- The CRLs that the service follows.
CREATE TABLE foreign_crls (
    ca          TEXT NOT NULL,
    url         TEXT NOT NULL,
    signer      BYTEA,                      -- the issuer of the certificate that named the URL; null if an admin did
    this_update BIGINT NOT NULL DEFAULT 0,
    next_update BIGINT NOT NULL DEFAULT 0,
    digest      TEXT NOT NULL DEFAULT '',   -- SHA-256 of the last CRL that was applied
    problem     TEXT NOT NULL DEFAULT '',   -- why the last fetch failed
    fetch_at    BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (ca, url)
);

-- What the CRLs have listed. Only a hold is ever taken back.
CREATE TABLE foreign_revoked (
    ca   TEXT NOT NULL,
    link TEXT NOT NULL,      -- the issuer's key id and the serial number
    url  TEXT NOT NULL,
    hold BIGINT NOT NULL,    -- for certificateHold, thisUpdate of the last CRL that listed it; otherwise 0
    PRIMARY KEY (ca, link)
);

-- The foreign devices that have enrolled, with the chain that each presented last.
CREATE TABLE foreign_devices (
    id          TEXT PRIMARY KEY,           -- of the ledger's record, in hex
    ca          TEXT NOT NULL,
    serial      TEXT NOT NULL,
    alias       TEXT NOT NULL,              -- another spelling of the serial that a delivery note may use
    key_id      TEXT NOT NULL,
    certificate TEXT NOT NULL,              -- SHA-256 in hex
    anchor      TEXT NOT NULL,              -- key id of the registered certificate at the top of the chain
    link1       TEXT NOT NULL,              -- the certificates below it, as in foreign_revoked; empty if there are fewer
    link2       TEXT NOT NULL,
    link3       TEXT NOT NULL,
    link4       TEXT NOT NULL,
    ended       BIGINT NOT NULL DEFAULT 0,  -- 1 once the service has revoked the device
    check_at    BIGINT NOT NULL             -- when to check it again
);
CREATE INDEX foreign_devices_due ON foreign_devices (check_at);
