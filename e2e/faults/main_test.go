// Package faults runs members as separate processes and subjects them to kills, full disks, network faults and abuse.
package faults

import (
	"os"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m, "quorate")) }
