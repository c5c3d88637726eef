-- +goose Up
-- Ported numbers (identity/numbers): those that have left this operator's ranges, those of its subscribers, and those
-- whose statements other operators have shown. A row is deleted soon after its person is erased.
CREATE TABLE ported_numbers (
    phone     TEXT PRIMARY KEY,
    did       TEXT NOT NULL DEFAULT '', -- empty if an admin reported the porting and the recipient has not asked yet
    holder    TEXT NOT NULL DEFAULT '',
    recipient TEXT NOT NULL DEFAULT '',
    expires   BIGINT NOT NULL DEFAULT 0, -- Unix seconds, as in the statement
    signature BYTEA,                     -- NULL until there is a statement
    salt      TEXT NOT NULL DEFAULT '',
    received  BIGINT NOT NULL DEFAULT 0  -- when the statement was stored
);
CREATE INDEX ported_numbers_by_recipient ON ported_numbers (recipient, received, phone);

-- The notices that other operators have published about the numbers that were ported to them.
CREATE TABLE number_notices (
    phone     TEXT NOT NULL,
    recipient TEXT NOT NULL,
    holder    TEXT NOT NULL,
    person    BYTEA NOT NULL,  -- a salted commitment to the DID
    expires   BIGINT NOT NULL, -- Unix seconds
    listed    BIGINT NOT NULL, -- when the recipient last listed the number
    PRIMARY KEY (phone, recipient)
);
CREATE INDEX number_notices_by_expiry ON number_notices (expires);
CREATE INDEX number_notices_by_recipient ON number_notices (recipient, listed);

-- Whom the statements about a number have named, until they expire. The holder and the number's next recipient keep this
-- even after the person's erasure, because it ends a notice that its recipient does not withdraw.
CREATE TABLE number_owners (
    phone   TEXT NOT NULL,
    did     TEXT NOT NULL,
    salt    TEXT NOT NULL,
    expires BIGINT NOT NULL, -- Unix seconds
    PRIMARY KEY (phone, did)
);
CREATE INDEX number_owners_by_expiry ON number_owners (expires);

-- When each number last lost its owner (identity/person). An event from before that time concerns the former owner.
CREATE TABLE released_numbers (
    phone       TEXT PRIMARY KEY,
    released_at BIGINT NOT NULL
);
CREATE INDEX released_numbers_by_time ON released_numbers (released_at);
