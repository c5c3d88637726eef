package gateway

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
)

// nftTimeout limits one run of nft.
const nftTimeout = 20 * time.Second

// deleteTable is an nftables script. It first adds the table, because deleting a missing one is an error.
const deleteTable = `add table inet quorate_gateway
delete table inet quorate_gateway
`

// filterTable is an nftables script that drops charon's messages of the exchange CREATE_CHILD_SA, except those of the
// SAs in $exempt.
//
// The offsets count bits from the start of the UDP header. An IKE header begins with both SPIs, and has the version
// 0x20 and the exchange type 0x24 in its bytes 17 and 18 (RFC 7296 section 3.1). charon puts four zero bytes before it
// unless one of the ports is 500.
const filterTable = `table inet quorate_gateway {
	chain without_marker {
		@th,200,16 0x2024 @th,64,128 != $exempt drop
	}
	chain output {
		type filter hook output priority raw
		udp sport 500 goto without_marker
		udp sport 4500 udp dport 500 goto without_marker
		udp sport 4500 @th,64,32 0 @th,232,16 0x2024 @th,96,128 != $exempt drop
	}
}
`

// spiPair matches both SPIs of an IKE SA.
var spiPair = regexp.MustCompile(`^[0-9a-f]{32}$`)

// A rekeyFilter uses the machine's firewall to stop a peer that escapes its termination by rekeying.
//
// The peer needs charon's answer to derive the keys of its next SA. If the firewall drops that answer, the peer cannot
// rekey again, so the next SA keeps its id for as long as the gateway needs. The filter names the SAs that may rekey,
// because the peer's own SPIs may have changed again by the time that the rules apply. It looks at charon's messages
// and not at the peer's, which the peer could disguise.
//
// Only check is safe for concurrent use.
type rekeyFilter struct {
	enabled bool                  // If it is unset, the filter never touches the firewall.
	absent  bool                  // The firewall is known to lack the rules.
	failure atomic.Pointer[error] // of the last run of nft
}

// install lets only the given SAs rekey, until the next call of install or remove.
func (f *rekeyFilter) install(ctx context.Context, exempt []saKey) {
	f.absent = false
	f.run(ctx, filterScript(exempt))
}

// remove deletes the rules, also those of a gateway that has crashed, and also if ctx has ended. Its transaction first
// adds them, so that the readiness check fails on an unfit machine before there is a thief.
func (f *rekeyFilter) remove(ctx context.Context) {
	if !f.absent {
		f.absent = f.run(context.WithoutCancel(ctx), filterScript(nil)+deleteTable)
	}
}

// filterScript returns the script that replaces the rules.
func filterScript(exempt []saKey) string {
	pairs := []string{"0", "1"} // No SA has these. nft refuses an empty set, and makes no set of one element.
	for _, key := range exempt {
		if pair := key.initiatorSPI + key.responderSPI; spiPair.MatchString(pair) {
			pairs = append(pairs, "0x"+pair)
		}
	}
	return deleteTable + "define exempt = {\n" + strings.Join(pairs, ",\n") + "\n}\n" + filterTable
}

// run applies a script as one transaction, and reports whether that has worked. A failure shows only in the readiness
// check, because most tunnels end without the filter.
func (f *rekeyFilter) run(ctx context.Context, script string) bool {
	if !f.enabled {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, nftTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	cmd.WaitDelay = time.Second
	output, err := cmd.CombinedOutput()
	if err != nil {
		firstLine, _, _ := bytes.Cut(output, []byte("\n"))
		err = fmt.Errorf("cannot stop a peer from rekeying: nft: %w %q; install nftables and the recipe's firewall.conf, which grants CAP_NET_ADMIN",
			err, firstLine)
		f.failure.Store(&err)
		return false
	}
	f.failure.Store(nil)
	return true
}

// check fails while the gateway cannot change the firewall.
func (f *rekeyFilter) check(context.Context) error {
	if failure := f.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}
