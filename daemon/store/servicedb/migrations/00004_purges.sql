-- +goose Up
-- The last time that each purge has believed (daemon/store/jumpguard.go).
CREATE TABLE purge_times (
    name     TEXT PRIMARY KEY,
    believed BIGINT NOT NULL,
    doubted  BIGINT NOT NULL -- for how many milliseconds instances have run with a much later time
);
