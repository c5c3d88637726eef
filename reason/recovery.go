package reason

// Reasons about votes, seals, openings and blocks that crash nodes (380-389).
const (
	BadVote    Code = 380
	BadSeal    Code = 381
	BadOpening Code = 382

	Crashed      Code = 383
	Quarantined  Code = 384
	BadStatement Code = 385
)

var recovery = []Reason{
	{BadVote, "bad-vote", "The vote or quorum certificate is malformed, or is not from this channel's members."},
	{BadSeal, "bad-seal", "The seal is malformed, or is not from a member of this channel."},
	{BadOpening, "bad-opening", "The new log's opening does not match a quorum's seals of the previous log."},
	{Crashed, "crashed", "The transaction crashed the members' nodes, and a quorum of members refused it."},
	{Quarantined, "quarantined", "An earlier transaction of this key or organisation crashed the members' nodes. Ask the members to vote on its release."},
	{BadStatement, "bad-statement", "The statement does not match a block at which the members have halted."},
}
