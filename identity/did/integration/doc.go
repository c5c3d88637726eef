// Package integration tests package did on a running consortium.
// docs/testing.md explains why these tests have their own directory.
package integration
