-- +goose Up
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
    did        TEXT REFERENCES persons ON DELETE CASCADE, -- NULL if the person has been ported away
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
