package reason

// Refusals that concern phone numbers and the operator's records of its subscribers. They are never on the log.
const (
	NumberNotHeld      Code = 1700
	BadNumberStatement Code = 1701
	OutdatedEvent      Code = 1702
	ErasurePending     Code = 1703
)

var numbers = []Reason{
	{NumberNotHeld, "number-not-held", "The number is not in the operator's ranges, or it has been ported to another operator."},
	{BadNumberStatement, "bad-number-statement", "The statement about a ported number is malformed, expired, replaced, or not signed by the range's holder."},
	{OutdatedEvent, "outdated-event", "The event happened before the present subscriber got the number, so it concerns a former owner."},
	{ErasurePending, "erasure-pending", "The person is about to be erased. Cancel the erasure first."},
}
