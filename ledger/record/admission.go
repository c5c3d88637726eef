package record

import (
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
)

// An Admission is the members' approval of a member set that adds a member. The set takes effect when the candidate
// submits [ledger.Ready]. The state keeps only the newest admission, also after it has ended.
type Admission struct {
	ID       ledger.AdmissionID `cbor:"1,keyasint"`
	Name     string             `cbor:"2,keyasint"` // of the candidate
	Document []byte             `cbor:"3,keyasint"` // the next member set
	// Signatures link the document to the current member set.
	Signatures []ledger.MemberSignature `cbor:"4,keyasint"`
	Proposer   uint64                   `cbor:"5,keyasint"` // number of the member that made the proposal
	Decision   uint64                   `cbor:"6,keyasint"` // log index of the deciding vote
	Expires    ledger.Millis            `cbor:"7,keyasint"` // block time at which it lapses
	// Delay is the minimum activation delay that the step sets. It is nil unless the candidate is the second member.
	Delay *ledger.Millis `cbor:"8,keyasint,omitempty"`
	// TermsSigned says that the newcomer has signed the whole proposal; see [ledger.MemberSetChange].
	TermsSigned bool `cbor:"9,keyasint,omitempty"`
	// Outcome is AdmissionPending until a log entry ends the admission. Use StateAt, which also knows of a lapse.
	Outcome AdmissionState `cbor:"10,keyasint,omitempty"`
}

// AdmissionState says whether an admission has ended, and how.
type AdmissionState uint64

const (
	AdmissionPending    AdmissionState = 0 // the candidate may submit ledger.Ready
	AdmissionCompleted  AdmissionState = 1 // the candidate has become a member
	AdmissionWithdrawn  AdmissionState = 2
	AdmissionSuperseded AdmissionState = 3 // the member set has changed in another way
	AdmissionLapsed     AdmissionState = 4 // never stored
)

func (s AdmissionState) String() string {
	names := [...]string{"pending", "completed", "withdrawn", "superseded", "lapsed"}
	if s <= AdmissionLapsed {
		return names[s]
	}
	return fmt.Sprintf("state %d", uint64(s))
}

// StateAt returns the state of the admission at a time.
func (a *Admission) StateAt(now ledger.Millis) AdmissionState {
	if a.Outcome == AdmissionPending && a.Expires <= now {
		return AdmissionLapsed
	}
	return a.Outcome
}

// DecisionToAccept returns the log index of the newest approval that the newcomer must accept in [ledger.Ready], or 0.
// That is the channel's last one, unless it approved a proposal whose terms the newcomer has signed.
func (a *Admission) DecisionToAccept(c *Channel) uint64 {
	if a.TermsSigned && c.LastDecision == a.Decision {
		return c.PreviousDecision
	}
	return c.LastDecision
}
