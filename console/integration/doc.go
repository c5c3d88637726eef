// Package integration tests the console and its index on a running consortium.
// docs/testing.md explains why these tests have their own directory.
package integration
