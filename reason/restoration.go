package reason

// Reasons about a node's backups, and about continuing after a lost quorum (1640-1659).
const (
	BadCopy     Code = 1640
	StaleCopy   Code = 1641
	BadApproval Code = 1642
)

var restoration = []Reason{
	{BadCopy, "bad-copy", "The backup or copy of the log is damaged, or no quorum of this channel's members has signed it."},
	{StaleCopy, "stale-copy", "Another source proves a later position of the log. Plan the recovery again with that source."},
	{BadApproval, "bad-approval", "The recovery plan is not signed by a quorum of governance keys, or does not fit this channel or this member's data."},
}
