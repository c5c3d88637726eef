package policies

import (
	"cmp"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// These limits are part of the protocol, because changing one changes results.
const (
	// MaxText is the maximum size of a rule in bytes. It is the 16 KiB of an operation body, less the other fields.
	MaxText = ledger.MaxRule

	// MaxWork is the maximum number of work units for one evaluation, or for evaluating the rule's top level. The unit
	// is that of contracts. A rule with seven checks takes 300 to 500 units. A loop over as many names as fit in a
	// certificate takes about 40,000. A small certificate has a lower limit; see [contract.RuleByteWork].
	MaxWork = contract.MaxRuleWork

	// MaxSize is the maximum total size in bytes of the values that one evaluation creates, including temporary ones.
	MaxSize = contract.MaxRuleMemory

	// MaxReason is the maximum length in bytes of a rule's rejection message.
	MaxReason = 200
)

// workLimit returns the work that a rule may use for a certificate.
func workLimit(c *ledger.Candidate) int {
	return min(MaxWork, contract.RuleByteWork*cmp.Or(c.Size, ledger.MaxCertificate))
}

// UsualWork is the recommended maximum work per certificate. It is not enforced. The recommendation is in units because
// they are the same on every machine.
const UsualWork = 500
