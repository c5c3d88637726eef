package profile

import (
	"slices"

	"github.com/quorate-pki/quorate/reason"
)

// ExtChallengeOnly identifies the extension that marks an operator certificate whose holder has only passed ACME
// challenges, and has shown no credential. Its value is ChallengeOnlyValue. It is not critical, so that other software
// accepts the certificate. The arc is provisional, like that of ExtZone.
const ExtChallengeOnly OID = "\x2b\x06\x01\x04\x01\x81\xfd\x59\x01\x03" // 1.3.6.1.4.1.32473.1.3

// ChallengeOnlyValue is the value of the extension ExtChallengeOnly: NULL in DER.
const ChallengeOnlyValue = "\x05\x00"

// ChallengeOnly reports whether the certificate has the extension ExtChallengeOnly.
func (c *Certificate) ChallengeOnly() bool { return slices.Contains(c.Extensions, ExtChallengeOnly) }

// checkChallengeOnly refuses a marked certificate that claims more than a challenge can prove.
func (c *Certificate) checkChallengeOnly() *reason.Error {
	switch {
	case !c.ChallengeOnly():
		return nil
	case string(c.challengeOnly) != ChallengeOnlyValue:
		return reason.New(reason.ExtensionForm, "the value of %s must be NULL", describe(ExtChallengeOnly))
	case c.serial != nil:
		return reason.New(reason.DeviceSerialNotAllowed, "%q in a challenge-only certificate", c.serial)
	}
	for _, oid := range []OID{ExtZone, extNFTypes} {
		if slices.Contains(c.Extensions, oid) {
			return reason.New(reason.ExtensionNotAllowed, "%s in a challenge-only certificate", describe(oid))
		}
	}
	return nil
}
