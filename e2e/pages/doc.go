// Package pages tests "quorate ui" with the real binary and Chromium. The tests need the build tag e2e.
package pages
