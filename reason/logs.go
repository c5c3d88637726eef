package reason

// Verification errors about the numbered logs of a channel (490-499).
const EpochOfLaterLog Code = 490

var logs = []Reason{
	{EpochOfLaterLog, "epoch-of-later-log", "The epoch entry belongs to a later log of the channel than the checkpoint."},
}
