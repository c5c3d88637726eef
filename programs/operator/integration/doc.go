// Package integration tests an operator's service on a running consortium.
// docs/testing.md explains why these tests have their own directory.
package integration
