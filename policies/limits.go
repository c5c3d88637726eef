package policies

import "github.com/quorate-pki/quorate/ledger"

// These limits are part of the protocol, because changing one changes results.
const (
	// MaxText is the maximum size of a rule in bytes. It is the 16 KiB of an operation body, less the other fields.
	MaxText = ledger.MaxRule

	// MaxWork is the maximum number of work units for one evaluation, or for evaluating the rule's top level. A unit is
	// roughly one evaluated syntax node and takes 10 to 100 ns. A rule with seven checks takes 100 to 200 units. A loop
	// over as many names as fit in a certificate takes about 15,000.
	MaxWork = 30_000

	// MaxSize is the maximum total size in bytes of the strings and lists that one evaluation creates, including
	// temporary ones. Together with MaxWork, it keeps an evaluation's memory use below 16 MiB.
	MaxSize = 256 << 10

	// MaxReason is the maximum length in bytes of a rule's rejection message.
	MaxReason = 200

	maxNesting = 64 // maximum depth of nested expressions and statements
	maxLists   = 4  // maximum depth of nested list, tuple and dict literals

	// backstop limits Starlark's own instruction count as a second line of defence. A node takes only a few
	// instructions, so MaxWork is always reached first.
	backstop = 64 * (MaxWork + MaxText)
)

// UsualWork is the recommended maximum work per certificate. It is not enforced. BenchmarkJudge measures up to 45 ns
// per unit, so this much work takes less than 10 µs. The recommendation is in units because they are the same on every
// machine.
const UsualWork = 200

// Costs of operations.
const (
	costCall  = 1  // work units per call of a built-in
	costBytes = 16 // bytes read or written per work unit
	sizeItem  = 16 // bytes charged per list element
)
