// Package disclosure lets a regulator learn who is behind one account at an app, if the admins of the app's operator
// and of the person's home operator approve. It has the standard contract that records each step, and a client for each
// party.
//
// The regulator files a [Request] and sends its [Opening] to the app's operator. That operator finds the person's DID
// and sends a [Referral] to the home operator, which encrypts a [Result] to the regulator's key. The ledger gets only
// salted commitments to the sub and the DID, and the hash of the encrypted result.
//
// Admins approve by appointing the regulator's service key to a role, because only admins can do that and a contract
// can read roles. The operators' services keep no state for a disclosure.
package disclosure

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ledger"
)

// Contract is the name under which the contract is deployed.
const Contract = "disclosure"

// Path is where the app's operator takes an Opening by POST and returns an Answer, below its issuer URL.
const Path = "/disclosure"

const (
	requestPrefix = "request/"
	approvalRole  = "disclose"
)

// Refusal codes of the contract.
const (
	refusedNotApproved = 5
	refusedExpired     = 6
	refusedOtherPerson = 7
)

// A Request is the public record of one disclosure.
type Request struct {
	ID        string `json:"id"`
	Regulator string `json:"regulator"`
	Key       []byte `json:"key"`       // the id of the service key that filed the request
	Reference string `json:"reference"` // the legal basis, such as the number of a court order
	Recipient string `json:"recipient"` // the age public key to which the result is encrypted
	Expires   int64  `json:"expires"`   // Unix seconds

	App        string `json:"app"`        // the client id
	Operator   string `json:"operator"`   // the app's operator
	Commitment []byte `json:"commitment"` // to the Opening
	Home       string `json:"home"`       // the home operator; empty until the app's operator has found the person
	Person     []byte `json:"person"`     // the commitment to the Referral

	Approvals []string  `json:"approvals"` // the operators whose admins have approved
	Results   []Receipt `json:"results"`   // of the latest encrypted results
}

// A Receipt is the ledger's record of one Answer.
type Receipt struct {
	Operator string `json:"operator"` // the operator that recorded it
	Digest   []byte `json:"digest"`   // the SHA-256 of the encrypted result
}

// recorded reports whether an operator has recorded an answer. The name matters, because the app's operator chooses the
// home operator, and could otherwise record a result itself and attribute it to another.
func (r *Request) recorded(operator string, a Answer) bool {
	return slices.ContainsFunc(r.Results, func(receipt Receipt) bool {
		return receipt.Operator == operator && bytes.Equal(receipt.Digest, digest(a.Encrypted))
	})
}

func decodeRequest(value []byte) (*Request, error) {
	r := new(Request)
	if err := cbor.Unmarshal(value, r); err != nil {
		return nil, fmt.Errorf("decoding a disclosure request: %w", err)
	}
	return r, nil
}

// Status describes how far a request has come: "disclosed", "expired", "approved", or "pending: " and the next step.
func (r *Request) Status(now time.Time) string {
	switch {
	case len(r.Results) > 0 && (slices.Contains(r.Approvals, r.Home) || now.Unix() >= r.Expires):
		// Porting changes Home.
		return "disclosed"
	case now.Unix() >= r.Expires:
		return "expired"
	case !slices.Contains(r.Approvals, r.Operator):
		return "pending: " + r.Operator + " must approve"
	case r.Home == "":
		return "pending: " + r.Regulator + " must fetch"
	case !slices.Contains(r.Approvals, r.Home):
		return "pending: " + r.Home + " must approve"
	}
	return "approved"
}

// An Opening is the confidential part of a request. Only the regulator and the app's operator know it.
type Opening struct {
	ID      string `json:"id"`
	Subject string `json:"sub"`
	Salt    string `json:"salt"` // random, so that nobody can test a guessed sub against the ledger
}

func (o Opening) commitment() []byte {
	return commit("quorate/disclosure/request/1\n", o.ID, o.Subject, o.Salt)
}

// Opens reports whether the request commits to o.
func (r *Request) Opens(o Opening) bool { return bytes.Equal(r.Commitment, o.commitment()) }

// A Referral tells the home operator whom a request concerns. Only the two operators know it.
type Referral struct {
	ID   string `json:"id"`
	DID  string `json:"did"`
	Salt string `json:"salt"` // secret from the regulator too, which could otherwise try every DID on the ledger
}

func (f Referral) commitment() []byte {
	return commit("quorate/disclosure/referral/1\n", f.ID, f.DID, f.Salt)
}

// Names reports whether the request commits to f.
func (r *Request) Names(f Referral) bool { return bytes.Equal(r.Person, f.commitment()) }

func commit(prefix string, fields ...string) []byte {
	return digest(append([]byte(prefix), ledger.Encode(fields)...))
}

func digest(data []byte) []byte {
	sum := sha256.Sum256(data)
	return sum[:]
}

// A Result is what the regulator learns.
type Result struct {
	DID      string         `json:"did"`
	Operator string         `json:"operator"` // the home operator
	Status   string         `json:"status"`
	Phone    string         `json:"phone"`
	Claims   map[string]any `json:"claims,omitempty"`
	// Consented reports whether the home operator holds a consent of this person to the app. It confirms the statement
	// of the app's operator. It is false if the person has not signed in to the app since they were ported.
	Consented bool `json:"consented"`
}

// An Answer carries a Result to the regulator.
type Answer struct {
	Encrypted []byte `json:"encrypted"` // the result's JSON in an age file
}
