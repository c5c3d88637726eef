package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
)

// Version is the version of Quorate. The Makefile reads it from this file, and a test in e2e/packaging checks that the
// Helm charts and the changelog agree.
const Version = "0.1.0"

// versionText returns the output of --version: the build, and the newest protocol version that it supports.
func versionText() string {
	var out strings.Builder
	fmt.Fprintf(&out, "quorate %s, %s\n", Version, runtime.Version())
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if name, ok := strings.CutPrefix(s.Key, "vcs."); ok && s.Value != "false" {
				fmt.Fprintf(&out, "%s %s\n", name, s.Value)
			}
		}
	}
	fmt.Fprintf(&out, "protocol version %d\n", ledger.NewestProtocolVersion)
	return out.String()
}
