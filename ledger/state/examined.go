package state

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// Facts are what does not depend on the state: what bytes say, and whether a signature is valid. Its answers must
// depend on the arguments alone: a cache may remember them, never a verdict.
type Facts interface {
	// Operation examines an operation's body; digest is the body's SHA-256, which the caller has checked.
	Operation(digest ledger.Hash, body []byte) *Examined
	// Transaction says whether a signature of an envelope is valid under a key.
	Transaction(spki []byte, s ledger.Signature) bool
	// Issued says whether a CA's key made the signature of a certificate that was read as one that a CA issued.
	Issued(spki []byte, cert *profile.Certificate) bool
	// Rule compiles the text of a member's rule; digest is the text's SHA-256. A *reason.Error is why the text is none;
	// another error means that there is nothing to compile it with, and judgement must stop.
	Rule(digest ledger.Hash, text string) (ledger.Rule, error)
	// Contract compiles the contract whose source has this SHA-256. An error that wraps contract.ErrCompile is a fact
	// about the source. After any other error, execution must stop.
	Contract(hash ledger.Hash, source func() ([]byte, error)) (contract.Contract, error)
}

// Direct establishes every fact when asked.
type Direct struct {
	Rules     ledger.RuleEngine // nil: judges no channel that has rules of its own
	Contracts *contract.Cache   // if nil, executing a call or a proposed deployment fails
}

var _ Facts = Direct{}

// Operation implements Facts.
func (Direct) Operation(_ ledger.Hash, body []byte) *Examined { return Examine(body) }

// Transaction implements Facts.
func (Direct) Transaction(spki []byte, s ledger.Signature) bool {
	key, err := profile.ParseCertifiedKey(spki)
	return err == nil && key.VerifyCOSE(s.Alg, s.ToBeSigned, s.Bytes)
}

// Issued implements Facts.
func (Direct) Issued(spki []byte, cert *profile.Certificate) bool {
	key, err := profile.ParseCertifiedKey(spki)
	return err == nil && cert.Issued() && cert.IssuedBy(key)
}

// Rule implements Facts.
func (d Direct) Rule(digest ledger.Hash, text string) (ledger.Rule, error) {
	if d.Rules == nil {
		return nil, errNoEngine
	}
	return d.Rules.Compile(digest, text)
}

// Contract implements Facts.
func (d Direct) Contract(hash ledger.Hash, source func() ([]byte, error)) (contract.Contract, error) {
	if d.Contracts == nil {
		return nil, errors.New("no contract runtime is configured")
	}
	return d.Contracts.Load(hash, source)
}

var errNoEngine = errors.New("members' rules are in force, and there is nothing to run them with")

// Examined is what an operation's body says by itself, whoever sent it: decoded, and the certificate of a publication
// parsed. Nobody changes it. Safe for concurrent use.
type Examined struct {
	Op   ledger.Op
	Args any   // of ledger.ParseBody
	Err  error // why the body is no operation

	Certificate *profile.Certificate // of a publication, or rekey
	NoParse     error                // why there is none in it
	SPKI        ledger.Hash          // SHA-256 of the certificate's

	once  sync.Once
	valid atomic.Bool
}

// Examine reads a body. It checks no signature.
func Examine(body []byte) *Examined {
	x := &Examined{}
	if x.Op, x.Args, x.Err = ledger.ParseBody(body); x.Err != nil {
		return x
	}
	if p := ledger.PublicationOf(x.Args); p != nil {
		parse := profile.Parse
		if _, operator := x.Args.(*ledger.Issue); operator {
			parse = profile.ParseOperator
		} else if p.CA != nil {
			parse = profile.ParseIssued
		}
		if x.Certificate, x.NoParse = parse(p.Certificate); x.NoParse == nil {
			x.SPKI = ledger.Sum(x.Certificate.SPKI)
		}
	}
	return x
}

// SelfSigned says whether the certificate's own signature is valid; it is checked once, and who asks meanwhile waits.
func (x *Examined) SelfSigned() bool {
	x.once.Do(func() { x.valid.Store(x.Certificate != nil && x.Certificate.CheckSelfSignature() == nil) })
	return x.valid.Load()
}

// FoundSelfSigned says whether SelfSigned has found so by now. It checks nothing.
func (x *Examined) FoundSelfSigned() bool { return x.valid.Load() }

// KnownSelfSigned tells that the signature of these very bytes was checked before, and is valid.
func (x *Examined) KnownSelfSigned() { x.once.Do(func() { x.valid.Store(true) }) }
