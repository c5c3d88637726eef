// Package numbers decides which operator may assert a phone number.
//
// The members grant ranges, which are E.164 prefixes, by vote. An operator may assert a number in its own range, or one
// for which it shows a [Statement] by the range's holder. Statements travel only between operators, so no single number
// reaches the ledger. [Decide] is the rule, and a [Service] collects the facts for it. Tokens, the CAMARA APIs,
// credentials and fraud warnings all use this one rule.
package numbers

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Lifetime is how long a statement is valid.
const Lifetime = 90 * 24 * time.Hour

// A Statement is a range holder's declaration that a number has been ported with a person.
//
// It names the person, because the ledger says at every moment which operator serves them. When they port again, port
// back or are erased, the statement is useless to its recipient at once, although nobody has revoked it.
type Statement struct {
	Number string `json:"number"` // E.164
	DID    string `json:"did"`
	// hides the DID in a Notice; the holder always uses the same for this number and DID
	Salt      string `json:"salt"`
	Holder    string `json:"holder"` // short names of operators
	Recipient string `json:"recipient"`
	Expires   int64  `json:"expires"`             // Unix seconds
	Signature []byte `json:"signature,omitempty"` // Ed25519, by the holder's key in the contract
}

// A Notice is a statement without its DID, with the same signature. The recipient gives it to all operators.
type Notice struct {
	Number    string `json:"number"`
	Person    []byte `json:"person"` // a commitment to the DID
	Holder    string `json:"holder"`
	Recipient string `json:"recipient"`
	Expires   int64  `json:"expires"`
	Signature []byte `json:"signature"`
}

func commitment(number, did, salt string) []byte {
	sum := sha256.Sum256(ledger.Encode([]any{number, did, salt}))
	return sum[:]
}

func (s *Statement) notice() Notice {
	return Notice{s.Number, commitment(s.Number, s.DID, s.Salt), s.Holder, s.Recipient, s.Expires, s.Signature}
}

func (n Notice) message() []byte {
	return append([]byte("quorate/number/statement/1\n"),
		ledger.Encode([]any{n.Number, n.Person, n.Holder, n.Recipient, n.Expires})...)
}

// check returns reason.BadNumberStatement unless the key has signed the notice and it is current.
func (n Notice) check(key ed25519.PublicKey, now time.Time) error {
	if len(key) != ed25519.PublicKeySize || !ed25519.Verify(key, n.message(), n.Signature) {
		return reason.New(reason.BadNumberStatement, "the current key of %s has not signed it", n.Holder)
	}
	if n.Expires <= now.Unix() || n.Expires > now.Add(Lifetime+time.Hour).Unix() {
		return reason.New(reason.BadNumberStatement, "it has expired, or is valid for more than 90 days")
	}
	return nil
}

// An Assertion is an operator's claim that one of its subscribers has a number. The ledger must name that operator as
// the person's home.
type Assertion struct {
	Operator, DID, Number string
	Statement             *Statement // what the operator shows; may be nil
	Salt                  string     // what the holder shows instead, for a person who has ported back
	Former                []Owner    // what either shows to end the notices about the number's former owners
}

// contradicts reports whether one of these notices is about another person than the assertion's.
func (a Assertion) contradicts(noticed []Notice, salt string) bool {
	return slices.ContainsFunc(noticed, func(n Notice) bool {
		return !bytes.Equal(n.Person, commitment(a.Number, a.DID, salt))
	})
}

// Facts are what the deciding party knows about a number.
type Facts struct {
	Holder    string            // of the number's range; empty if it is in none
	HolderKey ed25519.PublicKey // nil if the holder has signed no statements
	// Ported is set while the party knows that the number is with another operator than the holder. PortedWith is then
	// the DID of the person who has it, if that is known.
	Ported     bool
	PortedWith string
	// Noticed has the Person and the Recipient of each current notice about the number.
	Noticed []Notice
	// Subscriber is the DID of the party's own subscriber with this number, if it has one.
	Subscriber string
	// Rangeless is set if the asserting operator holds no range at all. Not even a statement helps such an operator.
	Rangeless bool
}

// Decide returns nil if an operator may assert a number. Otherwise it returns reason.NumberNotHeld or
// reason.BadNumberStatement. The error never quotes the number.
func Decide(a Assertion, f Facts, now time.Time) error {
	s := a.Statement
	switch {
	case f.Holder == "":
		return reason.New(reason.NumberNotHeld, "the members have granted no range that contains the number")
	case f.Subscriber != "" && f.Subscriber != a.DID:
		return reason.New(reason.NumberNotHeld, "this operator has the number for another subscriber")
	case a.Operator == f.Holder && (f.Ported || a.contradicts(f.Noticed, a.Salt)):
		return reason.New(reason.NumberNotHeld, "the number has been ported away from %s", f.Holder)
	case a.Operator == f.Holder:
		return nil
	case f.Rangeless:
		return reason.New(reason.NumberNotHeld, "%s holds no number range, so it cannot assert any number", a.Operator)
	case s == nil:
		return reason.New(reason.NumberNotHeld, "the number is in a range of %s, and %s has no statement for it",
			f.Holder, a.Operator)
	case s.Number != a.Number || s.DID != a.DID || s.Recipient != a.Operator || s.Holder != f.Holder:
		return reason.New(reason.BadNumberStatement, "it names another number, person, recipient or holder")
	case f.PortedWith != "" && f.PortedWith != a.DID || a.contradicts(f.Noticed, s.Salt):
		// Otherwise the holder could take a ported number back by giving it to an accomplice.
		return reason.New(reason.BadNumberStatement, "another statement gives the number to another person")
	}
	return s.notice().check(f.HolderKey, now)
}

// FindHolder returns the holder of the range that contains a number, or "". lookup returns the holder of exactly one
// prefix, or "". Ranges do not overlap, and a range has at least 100 numbers.
func FindHolder(number string, lookup func(prefix string) (string, error)) (holder string, err error) {
	// Another spelling of a number would escape the records about it.
	if len(number) > 16 || strings.Trim(strings.TrimPrefix(number, "+"), "0123456789") != "" {
		return "", nil
	}
	for n := 2; n <= min(len(number)-2, 1+ledger.MaxRangeDigits); n++ {
		holder, err = lookup(number[:n])
		if err != nil {
			return "", err
		}
		if holder != "" {
			return holder, nil
		}
	}
	return "", nil
}
