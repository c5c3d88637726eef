-- +goose Up
-- The audit trail (daemon/audittrail).

CREATE TABLE audit_records (
    chain    TEXT NOT NULL,
    sequence BIGINT NOT NULL, -- 1 for a chain's first record
    time     BIGINT NOT NULL,
    actor    TEXT NOT NULL,
    action   TEXT NOT NULL,
    target   TEXT NOT NULL,
    result   TEXT NOT NULL,
    detail   TEXT NOT NULL,
    previous BYTEA NOT NULL,  -- the hash of the record before this one, or zeros
    hash     BYTEA NOT NULL,
    PRIMARY KEY (chain, sequence)
);
CREATE INDEX audit_records_time ON audit_records (time, chain, sequence);

-- The head of each chain. A row outlives its chain's records, so the sum of the sizes never falls.
CREATE TABLE audit_chains (
    id       TEXT PRIMARY KEY,
    size     BIGINT NOT NULL,
    hash     BYTEA NOT NULL,
    time     BIGINT NOT NULL,          -- of the newest record
    mac      BYTEA NOT NULL,           -- of the columns above, so that only the service can add or extend a chain
    anchored BIGINT NOT NULL DEFAULT 0 -- how many of the records the ledger covers
);

-- The heads on the ledger whose records are not purged yet.
CREATE TABLE audit_anchors (
    chain      TEXT NOT NULL,
    size       BIGINT NOT NULL,
    time       BIGINT NOT NULL,
    keep_until BIGINT NOT NULL,
    PRIMARY KEY (chain, size)
);
CREATE INDEX audit_anchors_expiry ON audit_anchors (keep_until);

-- What the database knows of the trail's value on the ledger. The table has one row.
CREATE TABLE audit_state (
    trail     TEXT NOT NULL,   -- the trail's name, or empty before the first start
    anchor    BIGINT NOT NULL, -- the number of the newest anchor
    accepted  BIGINT NOT NULL, -- the number of the newest anchor that accepted a restore
    lost_from BIGINT NOT NULL, -- the period that is missing after a restore that nobody has accepted
    lost_to   BIGINT NOT NULL  -- 0 if there is no such restore
);
INSERT INTO audit_state (trail, anchor, accepted, lost_from, lost_to) VALUES ('', 0, 0, 0, 0);
