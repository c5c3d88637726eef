-- +goose Up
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
