package reason

// Refusals that concern fraud warnings between operators. They are never on the log.
const (
	BadMatchRequest Code = 1580
	NotMatching     Code = 1581
	MatchQuota      Code = 1582
	MatchKeyRotated Code = 1583
	BadMatchAnswer  Code = 1584
)

var matching = []Reason{
	{BadMatchRequest, "bad-match-request", "A number, a blocklist entry or a blinded element is not valid."},
	{NotMatching, "not-matching", "Both operators must be active and must have run `quorate match join`."},
	{MatchQuota, "match-quota", "The other operator's daily quota is used up. Retry after 00:00 UTC, or ask it for a higher quota."},
	{MatchKeyRotated, "match-key-rotated", "The other operator has replaced its key. Repeat the check."},
	{BadMatchAnswer, "bad-match-answer", "The other operator sent a malformed list or answer."},
}
