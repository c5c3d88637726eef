// Package archtest tests the rules that hold for the whole repository, such as the floors, the line width and the
// use of shared plumbing. It has only tests, and they run in the repository's root.
package archtest
