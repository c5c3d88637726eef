-- The index is rebuilt whenever this file changes. Times are seconds since 1970, and an entry is a log index.

CREATE TABLE progress (
    layout BLOB NOT NULL,    -- SHA-256 of this file
    size   INTEGER NOT NULL, -- number of applied log entries
    root   BLOB NOT NULL,    -- Merkle tree root over those entries
    swept  INTEGER NOT NULL  -- if the next entry is a bulk revocation, it has been applied below this log index
);

-- An origin is what a bulk revocation can target: an owner, endorser, service key and batch that certificates share.
CREATE TABLE origins (
    id        INTEGER PRIMARY KEY, -- the entry of its first certificate
    effects   BLOB NOT NULL UNIQUE,
    owner     BLOB NOT NULL,
    endorser  BLOB NOT NULL,
    batch     BLOB NOT NULL,       -- empty if there is none
    time      INTEGER NOT NULL,
    published INTEGER NOT NULL DEFAULT 0,
    revoked   INTEGER NOT NULL DEFAULT 0
);
CREATE INDEX origins_by_endorser ON origins (endorser);

CREATE TABLE certificates (
    entry   INTEGER PRIMARY KEY,
    origin  INTEGER NOT NULL,
    device  INTEGER,          -- null for an operator certificate
    status  INTEGER NOT NULL, -- a ledger.Status
    expires INTEGER NOT NULL
);
CREATE INDEX certificates_by_device ON certificates (device) WHERE device IS NOT NULL;

CREATE TABLE names (
    name    TEXT NOT NULL,    -- a DNS name in lower case
    entry   INTEGER NOT NULL,
    private INTEGER NOT NULL, -- 1 if the ledger does not endorse it
    PRIMARY KEY (name, entry)
) WITHOUT ROWID;

-- A cohort is a set of devices that are equal for every filter. A list selects cohorts first, so it never reads a device
-- that does not match, and it gets its total from their counters.
CREATE TABLE cohorts (
    id      INTEGER PRIMARY KEY,
    vendor  BLOB NOT NULL,
    holder  BLOB NOT NULL,
    batch   BLOB NOT NULL,
    status  TEXT NOT NULL,    -- never "expired", which depends on the time of the query
    kind    INTEGER NOT NULL, -- of the devices' current keys, as in profile.KeyKind
    day     INTEGER NOT NULL, -- start of the UTC day on which the devices expire
    since   INTEGER NOT NULL, -- start of the UTC day on which they were published
    devices INTEGER NOT NULL DEFAULT 0,
    lowest  INTEGER NOT NULL, -- bounds of the devices' ids; they do not shrink when a device leaves
    highest INTEGER NOT NULL,
    UNIQUE (vendor, holder, batch, status, kind, day, since)
);

CREATE TABLE devices (
    id        INTEGER PRIMARY KEY, -- the entry of its first certificate
    hash      BLOB NOT NULL,
    serial    TEXT NOT NULL COLLATE NOCASE,
    cohort    INTEGER NOT NULL,
    key_since INTEGER NOT NULL,    -- the entry of the first certificate over its current key
    expires   INTEGER NOT NULL,
    published INTEGER NOT NULL
);
CREATE INDEX devices_by_serial ON devices (serial);
CREATE INDEX devices_by_cohort ON devices (cohort, id, expires);

CREATE TABLE activity (
    width     INTEGER NOT NULL, -- a minute, an hour or a day
    start     INTEGER NOT NULL,
    published INTEGER NOT NULL,
    revoked   INTEGER NOT NULL,
    PRIMARY KEY (width, start)
) WITHOUT ROWID;

-- The entries that concern a topic: the calls of a contract, the changes of a registration, or the latest operations.
CREATE TABLE topics (
    topic TEXT NOT NULL,
    entry INTEGER NOT NULL,
    PRIMARY KEY (topic, entry)
) WITHOUT ROWID;
