//go:build e2e

// Package faults runs members as separate processes and subjects them to kills, full disks, network faults and abuse.
package faults

import (
	"os"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
)

func TestMain(m *testing.M) {
	if plan := os.Getenv(floodVariable); plan != "" {
		os.Exit(floodMain(plan))
	}
	os.Exit(harness.Main(m, "quorate"))
}
