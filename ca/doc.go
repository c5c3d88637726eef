// Package ca generates keys and self-issued certificates (in the style of an IEEE 802.1AR IDevID), and reads and writes
// key and certificate files. Package ca/profile has the rules that the ledger validates certificates against, and every
// certificate from [SelfIssue] satisfies them.
//
// This package uses neither the network nor the ledger. It never makes a private key file readable by other users,
// never overwrites one, and never includes key material in an error.
package ca
