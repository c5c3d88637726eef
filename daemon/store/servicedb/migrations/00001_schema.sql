-- +goose Up
-- The schema of an operator's service. Until the first release, change it in place.

-- The journal of the issuing path. A request is accepted, then signed, and then either published or refused.
CREATE TABLE enroll_requests (
    id             TEXT PRIMARY KEY,
    state          TEXT NOT NULL,
    created        BIGINT NOT NULL,
    requester      TEXT NOT NULL,              -- key id of the client in hex, or empty
    actor          TEXT NOT NULL DEFAULT '',   -- the requester as the audit trail names it
    account        TEXT NOT NULL DEFAULT '',   -- the ACME account that asked
    credential     TEXT NOT NULL DEFAULT '',   -- the credential that the request goes back to, also through renewals
    credential_uses BIGINT NOT NULL DEFAULT 0, -- 1 if the request has counted as a use of it
    protocol_state BYTEA,
    evidence       BYTEA,                      -- the message that proved possession of the key
    template       TEXT NOT NULL,
    names          TEXT NOT NULL,              -- JSON
    device         TEXT NOT NULL,              -- the ledger's device id in hex, or empty
    device_key     TEXT NOT NULL,              -- key id of the device's identity at the time, or empty
    publication    BYTEA,                      -- for the first contact of a foreign device, the operation that publishes it
    key_id         TEXT NOT NULL DEFAULT '',   -- key id of the key to certify, in hex
    party          TEXT NOT NULL DEFAULT '',   -- the device, account or credential whose limit the request counts towards
    parent         TEXT NOT NULL DEFAULT '',   -- for a renewal, the request of the certificate that authenticated it
    family         TEXT NOT NULL DEFAULT '',   -- for a renewal, the first request of the chain of parents
    open_limit     BIGINT NOT NULL DEFAULT 0,  -- 1 if the request counts towards the limit of an open credential
    confirm_within BIGINT NOT NULL,            -- milliseconds; 0 if no confirmation is needed
    serial         TEXT,                       -- hex
    certificate    BYTEA,
    issuer         TEXT NOT NULL DEFAULT '',   -- SHA-256 of the issuing CA's certificate in hex
    not_after      BIGINT NOT NULL DEFAULT 0,
    holder         TEXT,                       -- imported.Holder
    renewed        BIGINT NOT NULL DEFAULT 0,  -- 1 while a certificate of the same holder expires later
    due            BIGINT NOT NULL DEFAULT 0,  -- imported.Due if a program renews the certificate, or else 0
    log_index      BIGINT,                     -- 0 if the certificate has stayed behind in a move to another ledger
    refusal        BIGINT NOT NULL DEFAULT 0,  -- reason code
    revoked        BIGINT NOT NULL DEFAULT 0,  -- 1 once the ledger shows the revocation
    retry_at       BIGINT NOT NULL DEFAULT 0,  -- when any instance may take over unfinished work
    confirm_by     BIGINT NOT NULL DEFAULT 0,  -- deadline of an outstanding confirmation
    revoke_for     BIGINT NOT NULL DEFAULT 0,  -- CRLReason of a revocation that is not final yet; 7 is unspecified
    vendor_status  BIGINT NOT NULL DEFAULT 0,  -- ledger.Status of a suspended or revoked identity that the certificate outlives
    recheck        BIGINT NOT NULL DEFAULT 0   -- log index from which on the status has to be read again
);
CREATE UNIQUE INDEX enroll_serial ON enroll_requests (serial) WHERE serial IS NOT NULL;
CREATE INDEX enroll_log_index ON enroll_requests (log_index) WHERE log_index IS NOT NULL;
CREATE INDEX enroll_off_ledger ON enroll_requests (log_index, not_after) WHERE log_index = 0;
CREATE INDEX enroll_unfinished ON enroll_requests (retry_at) WHERE log_index IS NULL AND refusal = 0;
CREATE INDEX enroll_confirm_by ON enroll_requests (confirm_by) WHERE confirm_by > 0;
CREATE INDEX enroll_revoke_for ON enroll_requests (revoke_for) WHERE revoke_for > 0;
CREATE INDEX enroll_expiry ON enroll_requests (not_after, serial) WHERE not_after > 0;
CREATE INDEX enroll_refused ON enroll_requests (created) WHERE refusal > 0;
CREATE INDEX enroll_recheck ON enroll_requests (recheck) WHERE recheck > 0;
CREATE INDEX enroll_vendor_status ON enroll_requests (device) WHERE vendor_status > 0;
CREATE INDEX enroll_key ON enroll_requests (key_id);
CREATE INDEX enroll_party ON enroll_requests (party, created);
CREATE INDEX enroll_open_limit ON enroll_requests (credential, created) WHERE open_limit > 0;
CREATE INDEX enroll_parent ON enroll_requests (parent) WHERE parent <> '';
CREATE INDEX enroll_family ON enroll_requests (family, created) WHERE family <> '';

-- Keys that the service never certifies or accepts again.
CREATE TABLE enroll_compromised_keys (
    key_id   TEXT NOT NULL,
    device   TEXT NOT NULL,   -- as in enroll_requests, for the certificate that was reported
    created  BIGINT NOT NULL,
    sweep_at BIGINT NOT NULL, -- when to search for the key's certificates again; 0 once a search has found none
    PRIMARY KEY (key_id, device)
);
CREATE INDEX enroll_sweep ON enroll_compromised_keys (sweep_at) WHERE sweep_at > 0;

-- The newest member set that the service has seen, so that a restore does not go back behind it. The table has one row.
CREATE TABLE member_set (
    number BIGINT NOT NULL
);
INSERT INTO member_set (number) VALUES (0);

-- How far the journal reflects the log. The table has at most one row.
CREATE TABLE enroll_position (
    id   BIGINT PRIMARY KEY,
    size BIGINT NOT NULL
);

-- The organisation's moves to other ledgers (programs/operator/uniting.go).
CREATE TABLE ledger_moves (
    origin      TEXT PRIMARY KEY, -- the organisation's id on the old ledger, in hex
    destination TEXT NOT NULL,    -- and on the new one
    stage       TEXT NOT NULL     -- begun, copied or switched
);

-- During a move, what the new ledger has of the journal's certificates (enroll/uniting.go).
CREATE TABLE moved_requests (
    id         TEXT PRIMARY KEY,
    log_index  BIGINT NOT NULL DEFAULT 0, -- 0 unless it is published there
    why        TEXT NOT NULL DEFAULT '',  -- why the new ledger has refused it
    revoke_for BIGINT NOT NULL DEFAULT 0  -- as in enroll_requests, for a revocation that the old ledger lacks
);

-- During a move, the new ids of devices and of their identity keys, in hex.
CREATE TABLE moved_ids (
    old_id TEXT PRIMARY KEY,
    new_id TEXT NOT NULL DEFAULT '' -- empty until it is known
);

-- Random keys that all instances share (secrets.Store.Key). Package secrets lists all encrypted columns.
CREATE TABLE secrets (
    name   TEXT PRIMARY KEY,
    secret BYTEA NOT NULL
);

-- The ACME server (enroll/acme).

-- Nonces that have been used. A nonce starts with its creation time, so the key orders the rows by age. With SQLite the
-- table stays empty, because the only instance keeps them in memory.
CREATE TABLE acme_nonces (
    nonce BYTEA PRIMARY KEY
);

CREATE TABLE acme_accounts (
    id            TEXT PRIMARY KEY,
    thumbprint    TEXT NOT NULL UNIQUE, -- of the key, RFC 7638
    public_key    BYTEA NOT NULL,       -- SubjectPublicKeyInfo
    credential_id TEXT NOT NULL,        -- empty for a device
    status        TEXT NOT NULL,
    contact       TEXT NOT NULL,        -- JSON array
    device_name   TEXT NOT NULL,        -- the DNS name of a device, or empty
    created_at    BIGINT NOT NULL,
    imported      BIGINT NOT NULL DEFAULT 0, -- 1 if another CA created the account
    stranger      TEXT NOT NULL DEFAULT ''   -- until an open account's first certificate, a keyed hash of its address
);
CREATE INDEX acme_accounts_stranger ON acme_accounts (stranger, id) WHERE stranger <> '';
CREATE INDEX acme_accounts_credential ON acme_accounts (credential_id, id);
CREATE INDEX acme_accounts_device ON acme_accounts (device_name, id);

CREATE TABLE acme_orders (
    id         TEXT PRIMARY KEY,
    account_id TEXT NOT NULL,
    version    BIGINT NOT NULL, -- counts the updates, each of which is conditional on it
    status     TEXT NOT NULL,
    data       TEXT NOT NULL,   -- JSON: the whole order with its authorisations
    serial     TEXT,            -- of the certificate, in hex
    replaces   TEXT,            -- unused, like its index; both stay because existing databases have them
    expires_at BIGINT NOT NULL,
    purge_at   BIGINT NOT NULL,
    stranger   TEXT NOT NULL DEFAULT '' -- as in its account
);
CREATE INDEX acme_orders_stranger ON acme_orders (stranger, id) WHERE stranger <> '';
CREATE INDEX acme_orders_account ON acme_orders (account_id, id);
CREATE INDEX acme_orders_open ON acme_orders (account_id, expires_at) WHERE serial IS NULL;
CREATE INDEX acme_orders_purge ON acme_orders (purge_at);
CREATE INDEX acme_orders_serial ON acme_orders (serial) WHERE serial IS NOT NULL;
CREATE UNIQUE INDEX acme_orders_replaces ON acme_orders (replaces) WHERE replaces IS NOT NULL;

-- Subscribers (identity/person). Any other table with personal data must reference persons with ON DELETE CASCADE, so
-- that erasure covers it. It also needs ON UPDATE CASCADE, because a move to another ledger changes the DIDs.

CREATE TABLE persons (
    did           TEXT PRIMARY KEY,
    phone         TEXT UNIQUE,               -- NULL once the number has been recycled, or if there is a local_id
    local_id      TEXT UNIQUE,               -- the organisation's own id of a person without a number
    name          TEXT NOT NULL DEFAULT '',  -- from the claims, for lists
    phone_since   BIGINT NOT NULL DEFAULT 0, -- when the person got the number, if that is known
    suspended     BIGINT NOT NULL DEFAULT 0, -- 1 stops logins even before the ledger has the suspension
    erase_at      BIGINT NOT NULL DEFAULT 0, -- when a scheduled erasure is carried out
    was_suspended BIGINT NOT NULL DEFAULT 0  -- before that erasure was scheduled
);
CREATE INDEX persons_by_erasure ON persons (erase_at) WHERE erase_at > 0;
CREATE INDEX persons_erasing ON persons (did) WHERE erase_at > 0;
CREATE INDEX persons_by_status ON persons (suspended);
CREATE INDEX persons_by_id ON persons (lower(local_id)) WHERE local_id IS NOT NULL;

-- The store.Terms of a person's names and email address, by which an admin finds them.
CREATE TABLE person_terms (
    did  TEXT NOT NULL REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    term TEXT NOT NULL,
    PRIMARY KEY (did, term)
);
CREATE INDEX person_terms_by_term ON person_terms (term);

-- The bodies behind commitments. The ledger says which one is current. A person has several only around a change.
CREATE TABLE person_records (
    did        TEXT NOT NULL REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    commitment BYTEA NOT NULL,
    version    BIGINT NOT NULL,
    body       TEXT NOT NULL, -- JSON
    PRIMARY KEY (did, commitment)
);

-- The records that a move to another ledger has published there. The table is empty outside such a move.
CREATE TABLE person_moves (
    did        TEXT PRIMARY KEY REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    nonce      TEXT NOT NULL, -- from which the new id derives; empty if the id stays
    commitment BYTEA,
    body       TEXT           -- JSON; NULL if the person stays behind
);

-- An index of login keys and pseudonyms. A login key counts only if the current record has it too.
CREATE TABLE person_keys (
    id            TEXT PRIMARY KEY, -- hexadecimal SHA-256 of the SubjectPublicKeyInfo
    did           TEXT NOT NULL REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    contract      TEXT,             -- of a pseudonym; NULL for a login key
    provider      TEXT NOT NULL DEFAULT '', -- of a pseudonym that only one organisation gets to know
    credential_id BYTEA UNIQUE,     -- of a passkey
    credential    BYTEA,            -- of a passkey; opaque
    UNIQUE (did, contract, provider)
);

CREATE TABLE person_groups (
    did  TEXT NOT NULL REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    name TEXT NOT NULL,
    PRIMARY KEY (did, name)
);
CREATE INDEX person_groups_by_name ON person_groups (name, did);
CREATE INDEX person_groups_by_term ON person_groups (lower(name));

CREATE TABLE person_consents (
    id        TEXT PRIMARY KEY,
    did       TEXT NOT NULL REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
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

-- The OpenID Connect provider (identity/oidc).

-- The private part of an app's registration. Its name and origin are on the ledger.
CREATE TABLE oidc_clients (
    id         TEXT PRIMARY KEY,
    data       TEXT NOT NULL, -- JSON
    created_at BIGINT NOT NULL
);

CREATE TABLE oidc_keys (
    generation  BIGINT PRIMARY KEY,
    active_from BIGINT NOT NULL,
    jwks        BYTEA NOT NULL -- the private keys, one for each algorithm; encrypted
);

-- The secrets from which pairwise subject identifiers are derived.
CREATE TABLE oidc_subjects (
    did    TEXT PRIMARY KEY,
    person TEXT REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE, -- the DID again, or NULL for a visitor
    secret BYTEA NOT NULL
);
CREATE INDEX oidc_subjects_by_person ON oidc_subjects (person);

-- One row follows a login from the choice of a method to the end of its refresh token.
CREATE TABLE oidc_sessions (
    id       TEXT PRIMARY KEY,
    version  BIGINT NOT NULL,
    target   TEXT, -- a keyed hash of the phone number that was asked, until the person approves
    sender   TEXT, -- the app that asked, or a keyed hash of the browser's address, until the person approves
    did      TEXT REFERENCES oidc_subjects ON DELETE CASCADE,
    data     TEXT NOT NULL, -- JSON
    purge_at BIGINT NOT NULL
);
CREATE INDEX oidc_sessions_by_target ON oidc_sessions (target) WHERE target IS NOT NULL;
CREATE INDEX oidc_sessions_by_sender ON oidc_sessions (sender, purge_at) WHERE sender IS NOT NULL;
CREATE INDEX oidc_sessions_by_did ON oidc_sessions (did) WHERE did IS NOT NULL;
CREATE INDEX oidc_sessions_by_purge ON oidc_sessions (purge_at);

-- Client assertions (private_key_jwt) that have been used.
CREATE TABLE oidc_assertions (
    id       BYTEA PRIMARY KEY, -- SHA-256 of the jti
    purge_at BIGINT NOT NULL
);

-- Notices of a logout that an app or another operator has yet to accept.
CREATE TABLE oidc_logouts (
    id        TEXT PRIMARY KEY,
    recipient TEXT NOT NULL,
    data      TEXT NOT NULL, -- JSON without a DID, because the notice of an erasure outlives the person
    attempts  BIGINT NOT NULL DEFAULT 0,
    next_at   BIGINT NOT NULL,
    purge_at  BIGINT NOT NULL
);
CREATE INDEX oidc_logouts_by_turn ON oidc_logouts (next_at, recipient);
CREATE INDEX oidc_logouts_by_recipient ON oidc_logouts (recipient, next_at);

-- Subscribers whom this operator has released to another one (identity/person). The service deletes their data once the
-- ledger shows that the other operator has taken over.
CREATE TABLE person_departures (
    did     TEXT PRIMARY KEY REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    version BIGINT NOT NULL -- of the record that was released
);

-- Credentials of subscribers (identity/credential).

-- The issuer's signing keys: the active one, perhaps the next one, and those whose credentials have not expired.
CREATE TABLE credential_keys (
    generation   BIGINT PRIMARY KEY,
    active_from  BIGINT NOT NULL,
    needed_until BIGINT NOT NULL DEFAULT 0, -- when the last credential that the key has signed expires
    private_key  BYTEA NOT NULL             -- a P-256 scalar; encrypted
);

-- Credential offers, and the wallets that have accepted one.
CREATE TABLE credential_wallets (
    grant_hash     TEXT PRIMARY KEY, -- the hash of the offer's code or of the refresh token
    grant_type     TEXT NOT NULL,    -- says which of the two it is
    expires        BIGINT NOT NULL,
    did            TEXT NOT NULL REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    login_key      TEXT NOT NULL,    -- the id of the key that asked for the offer; empty if an admin did
    access         TEXT UNIQUE,      -- the hash of the access token
    family         TEXT UNIQUE,      -- the hash of the part that all refresh tokens of the wallet share
    access_expires BIGINT
);
CREATE INDEX credential_wallets_by_person ON credential_wallets (did);

-- How many credentials a person's wallets have fetched on a day.
CREATE TABLE credential_counts (
    did    TEXT NOT NULL REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    day    BIGINT NOT NULL,
    issued BIGINT NOT NULL,
    PRIMARY KEY (did, day)
);

-- The entries of the status list that are in use. A credential without a person is revoked, so erasing a person revokes
-- their credentials and leaves no link to them.
CREATE TABLE credentials (
    status_index BIGINT PRIMARY KEY,
    did          TEXT REFERENCES persons ON DELETE SET NULL ON UPDATE CASCADE,
    expires      BIGINT NOT NULL
);
CREATE INDEX credentials_by_person ON credentials (did);
CREATE INDEX credentials_by_expiry ON credentials (expires);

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
    did     TEXT PRIMARY KEY REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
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

-- The admins of the service (programs/operator/accounts). The table has one row, so that the list is authenticated as a
-- whole: a writer without the key cannot add an admin to it or change one.
CREATE TABLE admins (
    id      BIGINT PRIMARY KEY,
    version BIGINT NOT NULL, -- each update is conditional on it
    list    BYTEA NOT NULL   -- encrypted JSON: the names, roles, expiry times and hashes of the tokens
);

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
    change   TEXT NOT NULL DEFAULT '', -- the id that the steps of one change share
    PRIMARY KEY (chain, sequence)
);
CREATE INDEX audit_records_time ON audit_records (time, chain, sequence);
CREATE INDEX audit_records_action ON audit_records (action, time DESC);
CREATE INDEX audit_records_change ON audit_records (change, target, sequence) WHERE change <> '';
CREATE INDEX audit_records_result ON audit_records (result, time DESC) WHERE result <> 'ok' AND result <> 'started';
-- These two have the part behind the last colon, so that a search needs no prefix such as "certificate:".
CREATE INDEX audit_records_actor ON audit_records
    (lower(substr(actor, length(rtrim(actor, replace(actor, ':', ''))) + 1)), time DESC);
CREATE INDEX audit_records_target ON audit_records
    (lower(substr(target, length(rtrim(target, replace(target, ':', ''))) + 1)), time DESC);
CREATE INDEX audit_records_admins ON audit_records (time, chain, sequence) WHERE substr(actor, 1, 6) = 'admin:';
CREATE INDEX audit_records_failed ON audit_records (time, chain, sequence) WHERE result <> 'ok' AND result <> 'started';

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

-- The issuing CAs and their roots (programs/operator/issuers). Rows are never deleted, because certificates name them.
CREATE TABLE issuers (
    id           TEXT PRIMARY KEY,           -- ca.ID of its certificate
    chain        BYTEA NOT NULL,             -- DER, concatenated, with the issuing CA first and the root last
    key_name     TEXT NOT NULL,              -- a path or a KMS URI without a PIN, never the key
    added        BIGINT NOT NULL,            -- when an admin last added it
    precedence   BIGINT NOT NULL,            -- the highest is the default; 0 if it has never been the default
    retired      BIGINT NOT NULL DEFAULT 0,  -- 1 once it is retired
    serves_until BIGINT NOT NULL DEFAULT 0   -- if it is retired, when its last certificate expires
);

CREATE TABLE roots (
    id           TEXT PRIMARY KEY,
    certificate  BYTEA NOT NULL,
    crl          BYTEA,
    replaces     TEXT NOT NULL DEFAULT '',   -- the id of the root that signed new_with_old
    new_with_old BYTEA,
    old_with_new BYTEA,
    retired      BIGINT NOT NULL DEFAULT 0
);

-- What each running instance can sign with.
CREATE TABLE issuer_instances (
    name      TEXT PRIMARY KEY,
    seen      BIGINT NOT NULL,
    signs     TEXT NOT NULL,                 -- the id of the issuer that it uses
    open_keys TEXT NOT NULL                  -- the ids of the issuers whose keys it has opened, separated by spaces
);

-- The operator's own templates (enroll/catalog). The built-in ones have no row.
CREATE TABLE templates (
    name       TEXT PRIMARY KEY,
    definition TEXT NOT NULL  -- JSON
);

-- The template of the devices of a profile, unless the inventory names another.
CREATE TABLE template_defaults (
    profile  TEXT PRIMARY KEY,
    template TEXT NOT NULL
);
INSERT INTO template_defaults (profile, template) VALUES ('small-cell', 'small-cell'), ('iot', 'iot');

-- One row that counts the changes of templates and of the inventory. Each change updates it first, which orders them.
CREATE TABLE catalog_revision (
    revision BIGINT NOT NULL
);
INSERT INTO catalog_revision (revision) VALUES (0);

-- An import is written and checked in many short transactions. Setting its revision makes all its rows count at once.
CREATE TABLE inventory_imports (
    id         BIGINT PRIMARY KEY,
    revision   BIGINT NOT NULL DEFAULT 0,   -- 0 while it is open, and -1 once it is discarded
    touched    BIGINT NOT NULL,
    checked_at BIGINT NOT NULL DEFAULT -1,  -- the catalog's revision against which it is being checked
    checked_to TEXT NOT NULL DEFAULT '',    -- the last device that has passed that check
    swept      BIGINT NOT NULL DEFAULT 0    -- 1 once the rows that it replaces are deleted
);

CREATE TABLE inventory_rows (
    device     TEXT NOT NULL,  -- VENDOR/SERIAL
    import_id  BIGINT NOT NULL,
    line       BIGINT NOT NULL,
    template   TEXT NOT NULL,  -- empty for the default
    attributes TEXT NOT NULL,  -- JSON
    PRIMARY KEY (device, import_id)
);
CREATE INDEX inventory_rows_import ON inventory_rows (import_id, device);
CREATE INDEX inventory_rows_template ON inventory_rows (template) WHERE template <> '';

-- The rows that count: for each device, that of the newest committed import.
CREATE VIEW inventory AS SELECT r.device, r.import_id, r.template, r.attributes FROM inventory_rows r
WHERE (SELECT revision FROM inventory_imports WHERE id = r.import_id) = (
    SELECT NULLIF(MAX((SELECT NULLIF(revision, -1) FROM inventory_imports WHERE id = o.import_id)), 0)
    FROM inventory_rows o WHERE o.device = r.device);

-- The names that a row reserves for its device. A DNS name is split into its parent (scope) and its first label, so that
-- an index finds what a wildcard matches. The other scopes are "IP address", "URI" and "common name".
CREATE TABLE inventory_names (
    device    TEXT NOT NULL,
    import_id BIGINT NOT NULL,
    scope     TEXT NOT NULL,
    label     TEXT NOT NULL
);
CREATE INDEX inventory_names_device ON inventory_names (device, import_id);
CREATE INDEX inventory_names_name ON inventory_names (scope, label);

-- The names in certificates, in the same form. A name is taken until the certificate is revoked or expires.
CREATE TABLE certified_names (
    request TEXT NOT NULL REFERENCES enroll_requests (id) ON DELETE CASCADE,
    device  TEXT NOT NULL,  -- VENDOR/SERIAL, or empty for the operator's own systems
    scope   TEXT NOT NULL,
    label   TEXT NOT NULL
);
CREATE INDEX certified_names_request ON certified_names (request);
CREATE INDEX certified_names_name ON certified_names (scope, label, device);

-- The credentials with which an operator's own systems enrol (enroll.Credentials).
CREATE TABLE enroll_credentials (
    id       TEXT PRIMARY KEY,          -- starts with the creation time
    secret   BYTEA,                     -- encrypted; NULL once the credential is revoked
    settings TEXT NOT NULL,             -- JSON; the next eight columns repeat a part of it for queries
    label    TEXT NOT NULL,
    template TEXT NOT NULL,
    uses     BIGINT NOT NULL,
    expires  BIGINT NOT NULL,
    directory TEXT NOT NULL DEFAULT '',
    is_open  BIGINT NOT NULL DEFAULT 0,
    renewal_only BIGINT NOT NULL DEFAULT 0,
    disabled BIGINT NOT NULL DEFAULT 0,
    used     BIGINT NOT NULL DEFAULT 0,
    created  BIGINT NOT NULL,
    revoked  BIGINT NOT NULL DEFAULT 0, -- when it was revoked
    certificates_revoked BIGINT NOT NULL DEFAULT 0 -- when its certificates were last revoked with it
);
-- Each status has an index in the order of its list. The first one covers "active" and "expired".
CREATE INDEX enroll_credentials_usable ON enroll_credentials (expires, id) WHERE revoked = 0 AND disabled = 0 AND used < uses;
CREATE INDEX enroll_credentials_used ON enroll_credentials (id) WHERE revoked = 0 AND disabled = 0 AND used >= uses;
CREATE INDEX enroll_credentials_disabled ON enroll_credentials (id) WHERE revoked = 0 AND disabled = 1;
CREATE INDEX enroll_credentials_ended ON enroll_credentials (id) WHERE revoked <> 0;
CREATE INDEX enroll_credentials_revoked ON enroll_credentials (revoked) WHERE revoked > 0;
CREATE UNIQUE INDEX enroll_credentials_directory ON enroll_credentials (directory) WHERE directory <> '' AND revoked = 0;

-- External account binding keys that another CA has handed out (enroll/acme).
CREATE TABLE acme_bindings (
    id         TEXT PRIMARY KEY,
    credential TEXT NOT NULL REFERENCES enroll_credentials (id) ON DELETE CASCADE,
    secret     BYTEA -- encrypted; NULL once the key is used or withdrawn
);
CREATE INDEX acme_bindings_credential ON acme_bindings (credential);

-- The DNS names, IP addresses and NF instance ids that a credential lists exactly.
CREATE TABLE enroll_credential_names (
    credential TEXT NOT NULL REFERENCES enroll_credentials (id) ON DELETE CASCADE,
    name       TEXT NOT NULL,
    PRIMARY KEY (credential, name)
);
CREATE INDEX enroll_credential_name ON enroll_credential_names (name, credential);

-- The terms by which an admin finds a certificate: imported.Terms, and its device's serial number after "device:".
CREATE TABLE enroll_terms (
    request   TEXT NOT NULL REFERENCES enroll_requests (id) ON DELETE CASCADE,
    term      TEXT NOT NULL,
    not_after BIGINT NOT NULL,
    PRIMARY KEY (request, term)
);
CREATE INDEX enroll_term ON enroll_terms (term, not_after DESC);

-- A search returns certificates in the order of their expiry.
CREATE INDEX enroll_search_template ON enroll_requests (template, not_after, serial) WHERE state = 'published';
CREATE INDEX enroll_search_issuer ON enroll_requests (substr(issuer, 1, 16), not_after, serial)
    WHERE state = 'published';
CREATE INDEX enroll_search_revoked ON enroll_requests (not_after, serial)
    WHERE state = 'published' AND revoked + revoke_for > 0;
CREATE INDEX enroll_search_renewed ON enroll_requests (renewed, not_after, serial, due)
    WHERE state = 'published' AND revoked = 0;
CREATE INDEX enroll_holder ON enroll_requests (holder, renewed, not_after) WHERE holder IS NOT NULL;
CREATE INDEX enroll_search_credential ON enroll_requests (credential, not_after, serial) WHERE credential <> '';
CREATE INDEX enroll_search_account ON enroll_requests (account, not_after, serial) WHERE account <> '';

-- The certificates from before the move to Quorate (enroll/imported). They are not on the ledger. A column "issuer" has
-- imported.IssuerKey, and a column "serial" is in hex.

-- One row that counts the changes of revocations and CRL numbers. Each write locks it first, which orders them.
CREATE TABLE imported_revision (
    revision BIGINT NOT NULL
);
INSERT INTO imported_revision (revision) VALUES (0);

-- An import is checked and staged in many short transactions. Its items move to the other tables once it is committed.
CREATE TABLE imports (
    id           BIGINT PRIMARY KEY,
    state        TEXT NOT NULL,             -- open, committed, done or discarded
    touched      BIGINT NOT NULL,
    staged       BIGINT NOT NULL DEFAULT 0, -- this and the next columns count as imported.Progress does
    stored       BIGINT NOT NULL DEFAULT 0,
    certificates BIGINT NOT NULL DEFAULT 0,
    attached     BIGINT NOT NULL DEFAULT 0,
    revocations  BIGINT NOT NULL DEFAULT 0
);
CREATE TABLE import_items (
    import_id   BIGINT NOT NULL,
    place       BIGINT NOT NULL, -- the order in which the items are stored
    issuer      TEXT NOT NULL,
    serial      TEXT,            -- NULL unless the item is a certificate
    certificate BYTEA,
    item        TEXT NOT NULL,   -- JSON of the rest
    PRIMARY KEY (import_id, place)
);
CREATE UNIQUE INDEX import_items_serial ON import_items (import_id, serial, issuer) WHERE serial IS NOT NULL;

CREATE TABLE imported_certificates (
    serial      TEXT NOT NULL,
    issuer      TEXT NOT NULL,
    not_after   BIGINT NOT NULL,
    key_id      TEXT NOT NULL,
    credential  TEXT NOT NULL,   -- the credential under which it may renew, or empty
    account     TEXT NOT NULL,   -- the ACME account that ordered it, or empty
    revoked     BIGINT NOT NULL, -- 1 if imported_revocations has it
    certificate BYTEA NOT NULL,
    holder      TEXT NOT NULL,   -- this and the next column are as in enroll_requests
    renewed     BIGINT NOT NULL DEFAULT 0,
    due         BIGINT NOT NULL DEFAULT 0, -- imported.Due
    PRIMARY KEY (serial, issuer)
);
CREATE INDEX imported_holder ON imported_certificates (holder, renewed, not_after);
CREATE INDEX imported_renewed ON imported_certificates (renewed, not_after, serial, issuer) WHERE revoked = 0;
CREATE INDEX imported_key ON imported_certificates (key_id);
CREATE INDEX imported_expiry ON imported_certificates (not_after, serial, issuer);
CREATE INDEX imported_by_issuer ON imported_certificates (issuer, not_after, serial);
CREATE INDEX imported_revoked ON imported_certificates (not_after, serial, issuer) WHERE revoked = 1;
CREATE INDEX imported_credential ON imported_certificates (credential, not_after, serial, issuer)
    WHERE credential <> '';
CREATE INDEX imported_account ON imported_certificates (account, not_after, serial, issuer) WHERE account <> '';

-- The imported.Terms by which an admin finds a certificate.
CREATE TABLE imported_terms (
    term      TEXT NOT NULL,
    not_after BIGINT NOT NULL,
    serial    TEXT NOT NULL,
    issuer    TEXT NOT NULL,
    PRIMARY KEY (term, not_after, serial, issuer)
);
CREATE INDEX imported_words ON imported_terms (term, not_after DESC) WHERE substr(term, 1, 1) = ' ';

-- Rows are never deleted. A revocation need not have a certificate.
CREATE TABLE imported_revocations (
    issuer        TEXT NOT NULL,
    serial        TEXT NOT NULL,
    since         BIGINT NOT NULL,
    reason        BIGINT NOT NULL, -- CRLReason
    invalid_since BIGINT NOT NULL, -- the invalidity date, or 0
    not_after     BIGINT NOT NULL, -- the certificate's expiry, or 0 once an import has listed the revocation
    PRIMARY KEY (issuer, serial)
);

CREATE TABLE imported_crls (
    issuer TEXT PRIMARY KEY,
    number TEXT NOT NULL -- the highest CRL number, in hex
);

-- The URLs in the certificates.
CREATE TABLE imported_urls (
    kind      TEXT NOT NULL,   -- ocsp, crl or issuer
    path      TEXT NOT NULL,   -- escaped, and without a slash at its end
    url       TEXT NOT NULL,
    issuer    TEXT NOT NULL,
    not_after BIGINT NOT NULL, -- of the last certificate that has it
    PRIMARY KEY (kind, path, url, issuer)
);

-- The registration authorities of SCEP (enroll/scep).

CREATE TABLE scep_authorities (
    serial      TEXT PRIMARY KEY, -- of the certificate, in hex
    certificate BYTEA NOT NULL,
    private_key BYTEA NOT NULL, -- PKCS #1, encrypted
    not_after   BIGINT NOT NULL
);

-- Whether the sites of apps list them (identity/apps/site). Times are Unix milliseconds.
CREATE TABLE app_proofs (
    id          TEXT NOT NULL,
    name        TEXT NOT NULL, -- a proof covers one name of an app
    operator    TEXT NOT NULL,
    valid_until BIGINT, -- NULL if the app was never proved, and 0 if its site has withdrawn it
    checked_at  BIGINT NOT NULL,
    due_at      BIGINT NOT NULL,
    problem     TEXT NOT NULL, -- of the last check
    PRIMARY KEY (id, name)
);
CREATE INDEX app_proofs_by_due ON app_proofs (due_at);

-- Finds the consents to an app that was removed.
CREATE INDEX person_consents_by_app ON person_consents (client_id) WHERE withdrawn = 0;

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

-- Requests to the operator's own systems (identity/callout).

CREATE TABLE webhook_secrets (
    generation BIGINT PRIMARY KEY,
    secret     BYTEA NOT NULL, -- encrypted
    expires BIGINT          -- NULL for the newest
);

-- Events that the webhook has yet to accept.
CREATE TABLE webhook_events (
    id         TEXT PRIMARY KEY,
    lane       TEXT NOT NULL,
    sender     TEXT NOT NULL, -- the app, the person or a keyed hash of the address that caused the event
    type       TEXT NOT NULL,
    did        TEXT REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE, -- NULL if the person has been ported away
    body       BYTEA NOT NULL,  -- encrypted
    held       BIGINT NOT NULL, -- 1 while it is unknown whether the change that the event reports took effect
    attempts   BIGINT NOT NULL DEFAULT 0,
    last_error TEXT NOT NULL DEFAULT '',
    created_at BIGINT NOT NULL,
    next_at    BIGINT NOT NULL,
    expires BIGINT NOT NULL
);
CREATE INDEX webhook_events_by_turn ON webhook_events (lane, next_at);
CREATE INDEX webhook_events_by_sender ON webhook_events (sender);
CREATE INDEX webhook_events_by_person ON webhook_events (did);

-- When the service must look at a person's record again, because the removal of a passkey is due (identity/person).
CREATE TABLE person_key_removals (
    did TEXT NOT NULL REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    due BIGINT NOT NULL,
    PRIMARY KEY (did, due)
);

-- The subscribers whom other operators have named in disclosure requests, for the admins who must decide (identity/oidc).
CREATE TABLE disclosure_referrals (
    id       TEXT PRIMARY KEY, -- of the request
    did      TEXT NOT NULL REFERENCES persons ON DELETE CASCADE ON UPDATE CASCADE,
    salt     TEXT NOT NULL,
    purge_at BIGINT NOT NULL
);
