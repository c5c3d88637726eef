package describe

import (
	"fmt"

	"github.com/quorate-pki/quorate/client"
)

// Independent is the warning about a revoked device with an independent activation. It follows "the device".
const Independent = "has an independent activation, and keeps enrolling until its operator adopts the revocation"

// NotStopped says why a device can still be used after a revocation, as a phrase that follows "the device". It returns
// "" if the device is stopped.
func NotStopped(s *client.KeyState) string {
	switch {
	case s.Stopped():
		return ""
	case !s.Known:
		return "is not published yet, and its key is not revoked"
	case s.Rekeyed:
		return fmt.Sprintf("now has key %x, which this does not revoke", s.Current)
	case s.Unclaimed:
		return "has claimed no serial yet, and its key can still get another certificate"
	}
	return fmt.Sprintf("has a certificate at log index %d, which this does not revoke", s.Unrevoked[0].LogIndex)
}

// Revival returns the warning for admins who countersign a certificate that brings a stopped device back, and "" for
// any other certificate. It names the kind of revocation, so that a device that was recalled on purpose stands out
// among those that the revocation of a stolen line key has caught.
func Revival(s *client.KeyState) string {
	switch {
	case !s.Revives():
		return ""
	case s.StoppedInBulk:
		return "revives a device that was revoked in bulk"
	}
	return "revives a device that was recalled or revoked individually"
}
