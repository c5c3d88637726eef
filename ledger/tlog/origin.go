package tlog

import "strings"

// LogNumber splits an origin of the form <consortium>/<channel>/<log number>. channel is the text before the number,
// including the last slash. The number must be decimal, have no leading zeros and fit in 64 bits. ok is false for any
// other origin, which names a single unnumbered log.
//
// All logs of a channel share one Merkle tree. To recover from a dishonest leader, the members seal the current log and
// continue under the next number. A verifier that trusts the members therefore accepts checkpoints with any log number.
func LogNumber(origin string) (channel string, number uint64, ok bool) {
	at := strings.LastIndexByte(origin, '/') + 1
	channel = origin[:at]
	consortium, rest, _ := strings.Cut(channel, "/")
	name, last := strings.CutSuffix(rest, "/")
	if consortium == "" || name == "" || !last || strings.Contains(name, "/") {
		return "", 0, false
	}
	number, err := parseDecimal(origin[at:])
	return channel, number, err == nil
}

// Covers reports whether the policy applies to checkpoints with the given origin. The origin must equal p.Origin or
// differ from it only in the log number.
func (p *Policy) Covers(origin string) bool {
	if origin == p.Origin {
		return true
	}
	ours, _, ok1 := LogNumber(p.Origin)
	its, _, ok2 := LogNumber(origin)
	return ok1 && ok2 && ours == its
}

// Log returns the log number in the checkpoint's origin, or 0 if the origin has none.
func (c Checkpoint) Log() uint64 {
	_, number, _ := LogNumber(c.Origin)
	return number
}
