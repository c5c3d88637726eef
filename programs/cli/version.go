package cli

import (
	"fmt"
	"runtime"

	"github.com/quorate-pki/quorate/internal/release"
	"github.com/quorate-pki/quorate/ledger"
)

// versionText returns the output of --version. It has the name of the build, as /readyz shows it, and the newest
// protocol version that the build supports.
func versionText() string {
	return fmt.Sprintf("quorate %s, %s\nbuild %s\nprotocol version %d\n",
		release.Version, runtime.Version(), release.Build(), ledger.NewestProtocolVersion)
}
