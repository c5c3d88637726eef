package reason

// Reasons about votes, seals and openings (380-389).
const (
	BadVote    Code = 380
	BadSeal    Code = 381
	BadOpening Code = 382
)

var recovery = []Reason{
	{BadVote, "bad-vote", "The vote or quorum certificate is malformed, or is not from this channel's members."},
	{BadSeal, "bad-seal", "The seal is malformed, or is not from a member of this channel."},
	{BadOpening, "bad-opening", "The new log's opening does not match a quorum's seals of the previous log."},
}
