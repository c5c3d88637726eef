package profile

import "crypto"

// This file lists every kind of key and every signature algorithm. CONTRIBUTING.md says how to add one.

// KeyKind is a kind of public key.
type KeyKind uint8

// Supported kinds of key.
const (
	P256 KeyKind = iota + 1
	P384
	Ed25519
	RSA
	P521 // only in CA certificates and in those that CAs issue
	SM2  // only in certificates, and only with Grant.SM2
	MLDSA44
	MLDSA65
	MLDSA87
)

// SigAlg is a signature algorithm.
type SigAlg uint8

// Supported signature algorithms.
const (
	ECDSAWithSHA256 SigAlg = iota + 1
	ECDSAWithSHA384
	Ed25519Sig
	RSAPKCS1SHA256
	RSAPKCS1SHA384
	RSAPSSSHA256 // salt of 32 octets; signs transactions, never certificates
	SM2WithSM3   // needs Grant.SM2
	MLDSA44Sig   // ML-DSA signs the whole message, with an empty context
	MLDSA65Sig
	MLDSA87Sig

	// No self-issued certificate has the algorithms below. PSS uses MGF1 with the same hash, and a salt of any length.
	ECDSAWithSHA512
	RSAPKCS1SHA512
	RSAPSSAnySaltSHA256
	RSAPSSAnySaltSHA384
	RSAPSSAnySaltSHA512
)

// Sizes in bytes of the largest SubjectPublicKeyInfo and the largest signature. Both are those of ML-DSA-87.
const (
	MaxSPKI      = 2614
	MaxSignature = 4627
)

// An Algorithm describes a kind of key.
type Algorithm struct {
	Kind       KeyKind
	Name       string // as admission rules and lists have it
	Flag       string // as the command line has it
	Identifier string // the only accepted DER of the key's AlgorithmIdentifier
	// COSE is the number of the key's only algorithm for transactions, calls and proofs of possession (RFC 9053, RFC
	// 8230, RFC 9964). SM2 has no registered number, so it has one for private use.
	COSE          int64
	SignatureSize int    // of such a signature in bytes; for RSA, the largest
	Cost          uint64 // of verifying and storing such a signature, as a multiple of P-256's; see COSEWeight
	Certificates  SigAlg // what Quorate signs certificates and CMP messages with

	transactions SigAlg
	family       family
	set          keySet // the smallest set that has the key
}

// Algorithms returns the table of all kinds of key, in the order of their constants.
func Algorithms() [MLDSA87]Algorithm { return algorithms }

// algorithms never changes. It is a variable because copying it for each lookup slows publishing.
var algorithms = [...]Algorithm{
	{P256, "P-256", "p256", keyP256, -7, 64, 1, ECDSAWithSHA256, ECDSAWithSHA256, familyECDSA, ledgerKeys},
	{P384, "P-384", "p384", keyP384, -35, 96, 8, ECDSAWithSHA384, ECDSAWithSHA384, familyECDSA, ledgerKeys},
	{Ed25519, "Ed25519", "ed25519", keyEd25519, -8, 64, 1, Ed25519Sig, Ed25519Sig, familyEd25519, ledgerKeys},
	{RSA, "RSA", "rsa3072", keyRSA, -37, maxModulus / 8, 8, RSAPKCS1SHA256, RSAPSSSHA256, familyRSA, ledgerKeys},
	{P521, "P-521", "p521", keyP521, -36, 132, 40, ECDSAWithSHA512, ECDSAWithSHA512, familyECDSA, certifiedKeys},
	{SM2, "SM2", "sm2", keySM2, -65537, 64, 4, SM2WithSM3, SM2WithSM3, familySM2, selfIssuedKeys},
	{MLDSA44, "ML-DSA-44", "mldsa44", idMLDSA + "\x11", -48, 2420, 4, MLDSA44Sig, MLDSA44Sig,
		familyMLDSA, ledgerKeys},
	{MLDSA65, "ML-DSA-65", "mldsa65", idMLDSA + "\x12", -49, 3309, 6, MLDSA65Sig, MLDSA65Sig,
		familyMLDSA, ledgerKeys},
	{MLDSA87, "ML-DSA-87", "mldsa87", idMLDSA + "\x13", -50, 4627, 8, MLDSA87Sig, MLDSA87Sig,
		familyMLDSA, ledgerKeys},
}

// A scheme describes a signature algorithm.
type scheme struct {
	name       string
	identifier string // the only DER of its AlgorithmIdentifier in a self-issued certificate; empty for PSS
	family     family
	hash       crypto.Hash // 0 if the algorithm takes the whole message
}

// schemes is the table of all signature algorithms, indexed by their constants. It never changes.
var schemes = [...]scheme{
	0:                   {name: "unknown algorithm"},
	ECDSAWithSHA256:     {"ECDSA with SHA-256", sigECDSA256, familyECDSA, crypto.SHA256},
	ECDSAWithSHA384:     {"ECDSA with SHA-384", sigECDSA384, familyECDSA, crypto.SHA384},
	ECDSAWithSHA512:     {"ECDSA with SHA-512", sigECDSA512, familyECDSA, crypto.SHA512},
	Ed25519Sig:          {"Ed25519", sigEd25519, familyEd25519, 0},
	RSAPKCS1SHA256:      {"RSA PKCS#1 v1.5 with SHA-256", sigRSA256, familyRSA, crypto.SHA256},
	RSAPKCS1SHA384:      {"RSA PKCS#1 v1.5 with SHA-384", sigRSA384, familyRSA, crypto.SHA384},
	RSAPKCS1SHA512:      {"RSA PKCS#1 v1.5 with SHA-512", sigRSA512, familyRSA, crypto.SHA512},
	RSAPSSSHA256:        {"RSA PSS with SHA-256", "", familyRSA, crypto.SHA256},
	RSAPSSAnySaltSHA256: {"RSA PSS with SHA-256", "", familyRSA, crypto.SHA256},
	RSAPSSAnySaltSHA384: {"RSA PSS with SHA-384", "", familyRSA, crypto.SHA384},
	RSAPSSAnySaltSHA512: {"RSA PSS with SHA-512", "", familyRSA, crypto.SHA512},
	SM2WithSM3:          {"SM2 with SM3", sigSM2, familySM2, 0},
	MLDSA44Sig:          {"ML-DSA-44", idMLDSA + "\x11", familyMLDSA, 0},
	MLDSA65Sig:          {"ML-DSA-65", idMLDSA + "\x12", familyMLDSA, 0},
	MLDSA87Sig:          {"ML-DSA-87", idMLDSA + "\x13", familyMLDSA, 0},
}

// A family groups the algorithms that share their code.
type family uint8

const (
	familyECDSA family = iota + 1
	familyEd25519
	familyRSA
	familySM2
	familyMLDSA
)

// AlgorithmIdentifiers of keys and signatures (RFC 5480, RFC 5758, RFC 8410, RFC 3279, RFC 4055, GB/T 33560). They are
// compared as complete DER, because only one encoding of each is accepted.
const (
	keyP256    = "\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07"
	keyP384    = "\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22"
	keyP521    = "\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x23"
	keySM2     = "\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x81\x1c\xcf\x55\x01\x82\x2d"
	keyEd25519 = "\x30\x05\x06\x03\x2b\x65\x70"
	keyRSA     = "\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00"

	sigECDSA256 = "\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02"
	sigECDSA384 = "\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x03"
	sigECDSA512 = "\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x04"
	sigEd25519  = keyEd25519
	sigRSA256   = "\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0b\x05\x00"
	sigRSA384   = "\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0c\x05\x00"
	sigRSA512   = "\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0d\x05\x00"
	sigSM2      = "\x30\x0a\x06\x08\x2a\x81\x1c\xcf\x55\x01\x83\x75"

	// idMLDSA lacks the last arc after 2.16.840.1.101.3.4.3. A key and its signatures share the identifier (RFC 9881).
	idMLDSA = "\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03"
)

// Algorithm returns the kind's row of the table. For an unknown kind, only Name is set.
func (k KeyKind) Algorithm() Algorithm {
	if k > 0 && int(k) <= len(algorithms) {
		return algorithms[k-1]
	}
	return Algorithm{Name: "unknown key"}
}

func (k KeyKind) String() string { return k.Algorithm().Name }

// PostQuantum reports whether a quantum computer is believed unable to forge the key's signatures.
func (k KeyKind) PostQuantum() bool { return k.Algorithm().family == familyMLDSA }

// ByCOSE returns the row with a COSE algorithm number.
func ByCOSE(alg int64) (Algorithm, bool) {
	for _, a := range &algorithms {
		if a.COSE == alg {
			return a, true
		}
	}
	return Algorithm{}, false
}

// KindOf returns the kind of key that a DER AlgorithmIdentifier names, or 0.
func KindOf(identifier []byte) KeyKind {
	for _, a := range &algorithms {
		if a.Identifier == string(identifier) {
			return a.Kind
		}
	}
	return 0
}

func (a SigAlg) scheme() scheme {
	if int(a) < len(schemes) {
		return schemes[a]
	}
	return schemes[0]
}

func (a SigAlg) String() string { return a.scheme().name }

// Identifier returns the DER of the algorithm's AlgorithmIdentifier. It is empty for PSS, whose parameters vary.
func (a SigAlg) Identifier() []byte { return []byte(a.scheme().identifier) }
