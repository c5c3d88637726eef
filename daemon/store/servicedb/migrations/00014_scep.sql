-- +goose Up
-- The registration authorities of SCEP (enroll/scep).

CREATE TABLE scep_authorities (
    serial      TEXT PRIMARY KEY, -- of the certificate, in hex
    certificate BYTEA NOT NULL,
    private_key BYTEA NOT NULL, -- PKCS #1, encrypted
    not_after   BIGINT NOT NULL
);
