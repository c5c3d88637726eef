package state

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// Facts computes the results that do not depend on the state, such as parsing and signature verification. Each result
// must depend only on the arguments, so an implementation may cache it.
type Facts interface {
	// Operation parses an operation's body. digest is the body's SHA-256, which the caller has checked.
	Operation(digest ledger.Hash, body []byte) *Examined
	// Transaction reports whether a transaction's signature is valid under a key.
	Transaction(spki []byte, s ledger.Signature) bool
	// Issued reports whether the CA key spki signed a certificate that was parsed as CA-issued.
	Issued(spki []byte, cert *profile.Certificate) bool
	// Rule compiles an admission rule. digest is the SHA-256 of its text. A *reason.Error means that the text is
	// invalid. Any other error means that no rule engine is available, and execution must stop.
	Rule(digest ledger.Hash, text string) (ledger.Rule, error)
	// Contract compiles the deployed contract whose source has this SHA-256. An error that wraps contract.ErrCompile
	// means that the source is invalid. After any other error, execution must stop.
	Contract(name string, hash ledger.Hash, source func() ([]byte, error)) (contract.Contract, error)
	// CheckRule and CheckContract are like Rule and Contract, for the texts in a proposal. They must not cache them,
	// because one member could otherwise fill the memory, or displace the code that is in use.
	CheckRule(text string) error
	CheckContract(source []byte) (contract.Contract, error)
}

// Direct implements Facts by computing each result on demand.
// If a block needs an engine that is nil, its execution fails with an error and has no verdicts.
type Direct Engines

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
	const slack = 160 // No key is more than this many bytes longer than its signatures.
	if len(spki) > len(cert.Signature)+slack {
		return false // Merely parsing a large RSA key takes longer than a short signature's weight pays for.
	}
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

// CheckRule implements Facts.
func (d Direct) CheckRule(text string) error {
	if d.Rules == nil {
		return errNoEngine
	}
	return d.Rules.Check(text)
}

// Contract implements Facts.
func (d Direct) Contract(name string, hash ledger.Hash, source func() ([]byte, error)) (contract.Contract, error) {
	if d.Contracts == nil {
		return nil, errNoRuntime
	}
	return d.Contracts.Load(name, hash, source)
}

// CheckContract implements Facts.
func (d Direct) CheckContract(source []byte) (contract.Contract, error) {
	if d.Contracts == nil {
		return nil, errNoRuntime
	}
	return d.Contracts.Compile(source)
}

var (
	errNoEngine  = errors.New("the channel has admission rules, but no rule engine is configured")
	errNoRuntime = errors.New("no contract runtime is configured")
)

// Examined is a parsed operation body, including the certificate of a publication. It must not be modified. It is safe
// for concurrent use.
type Examined struct {
	Op   ledger.Op
	Args any   // the result of ledger.ParseBody
	Err  error // why the body could not be parsed

	Certificate *profile.Certificate // set for a publication or rekey
	NoParse     error                // why the certificate could not be parsed
	SPKI        ledger.Hash          // SHA-256 of the certificate's SPKI

	once  sync.Once
	valid atomic.Bool
}

// Examine parses an operation's body. It verifies no signature.
func Examine(body []byte) *Examined {
	x := &Examined{}
	if x.Op, x.Args, x.Err = ledger.ParseBody(body); x.Err != nil {
		return x
	}
	if p := ledger.PublicationOf(x.Args); p != nil {
		x.Certificate, x.NoParse = p.Parse()
		if x.NoParse == nil {
			x.SPKI = ledger.Sum(x.Certificate.SPKI)
		}
	}
	return x
}

// SelfSigned reports whether the certificate has a valid self-signature. The signature is verified once, and concurrent
// callers wait for the result.
func (x *Examined) SelfSigned() bool {
	x.once.Do(func() { x.valid.Store(x.Certificate != nil && x.Certificate.CheckSelfSignature() == nil) })
	return x.valid.Load()
}

// FoundSelfSigned reports whether the self-signature is already known to be valid. It verifies nothing.
func (x *Examined) FoundSelfSigned() bool { return x.valid.Load() }

// KnownSelfSigned marks the self-signature as valid. The caller must have verified it for exactly these bytes.
func (x *Examined) KnownSelfSigned() { x.once.Do(func() { x.valid.Store(true) }) }
