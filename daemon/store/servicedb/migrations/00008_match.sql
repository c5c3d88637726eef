-- +goose Up
-- Fraud warnings between operators (identity/match).

-- One row while the operator takes part.
CREATE TABLE match_membership (
    id         BIGINT PRIMARY KEY,
    client_key BYTEA NOT NULL,            -- the Ed25519 seed of its TLS client certificate
    requested  BIGINT NOT NULL DEFAULT 0, -- counts the requests for a new list
    completed  BIGINT NOT NULL DEFAULT 0, -- the value of requested when the last finished build began
    built_at   BIGINT NOT NULL DEFAULT 0
);

-- The OPRF keys. An old key stays until the list under the new one is complete.
CREATE TABLE match_keys (
    epoch      BIGINT PRIMARY KEY, -- when it was generated
    membership BIGINT NOT NULL REFERENCES match_membership ON DELETE CASCADE,
    seed       BYTEA NOT NULL
);

-- The tag list that other operators download is the one with the highest version.
CREATE TABLE match_lists (
    version BIGINT PRIMARY KEY,
    epoch   BIGINT NOT NULL REFERENCES match_keys ON DELETE CASCADE,
    digest  TEXT NOT NULL,
    size    BIGINT NOT NULL, -- the number of entries
    entries BYTEA NOT NULL
);

-- In the next two tables, entries caches a row's part of the tag list under the key of that epoch.
CREATE TABLE match_blocklist (
    phone   TEXT PRIMARY KEY,
    reason  TEXT NOT NULL,
    expires BIGINT NOT NULL,
    epoch   BIGINT NOT NULL DEFAULT 0,
    entries BYTEA
);
CREATE TABLE match_subscribers (
    did     TEXT PRIMARY KEY REFERENCES persons ON DELETE CASCADE,
    epoch   BIGINT NOT NULL,
    entries BYTEA NOT NULL
);

-- The blinded elements that an operator may send in a day. The row with an empty name is the default.
CREATE TABLE match_quotas (
    operator TEXT PRIMARY KEY,
    elements BIGINT NOT NULL
);

-- The blinded elements that were exchanged with each operator.
CREATE TABLE match_usage (
    day      TEXT NOT NULL, -- YYYY-MM-DD in UTC
    operator TEXT NOT NULL,
    sent     BIGINT NOT NULL DEFAULT 0,
    answered BIGINT NOT NULL DEFAULT 0,
    reported BIGINT NOT NULL DEFAULT 0, -- sent + answered as the ledger has them
    PRIMARY KEY (day, operator)
);
