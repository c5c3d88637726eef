-- +goose Up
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
