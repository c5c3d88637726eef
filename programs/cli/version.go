package cli

// Version is the version of Quorate. The Makefile reads it from this file, and a test in e2e/packaging checks that the Helm
// charts and the changelog agree.
const Version = "0.1.0"
