// Package integration tests the commands batch, cert, gov and person through the whole command tree.
// docs/testing.md explains why these tests have their own directory.
package integration
