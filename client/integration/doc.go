// Package integration tests package client on a running consortium.
// docs/testing.md explains why these tests have their own directory.
package integration
