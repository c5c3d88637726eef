-- +goose Up
-- When the service must look at a person's record again, because the removal of a passkey is due (identity/person).
CREATE TABLE person_key_removals (
    did TEXT NOT NULL REFERENCES persons ON DELETE CASCADE,
    due BIGINT NOT NULL,
    PRIMARY KEY (did, due)
);

-- The account page lists a person's recent sign-ins.
CREATE INDEX audit_records_logins ON audit_records (actor, time) WHERE action = 'person.login';

-- The subscribers whom other operators have named in disclosure requests, for the admins who must decide (identity/oidc).
CREATE TABLE disclosure_referrals (
    id       TEXT PRIMARY KEY, -- of the request
    did      TEXT NOT NULL REFERENCES persons ON DELETE CASCADE,
    salt     TEXT NOT NULL,
    purge_at BIGINT NOT NULL
);
