package profile

// Profile ids.
const (
	SmallCell uint16 = 1
	NF        uint16 = 2
	IoT       uint16 = 3
	Gateway   uint16 = 4
	Server    uint16 = 5
)

// Profile lists the requirements for one kind of certificate, as docs/reference/profiles.md describes them. These
// fields drive Check, and Parse applies the rules that all profiles share. Each lookup returns a new copy, and Check
// does not modify it.
type Profile struct {
	ID   uint16 // used in transactions; never reused
	Name string // lower case, stable

	// Every profile also accepts ML-DSA, and SM2 with its grant.
	Keys    []KeyRule // accepted kinds of key, each listed once
	SigAlgs []SigAlg  // accepted signature algorithms

	// HomeDomain requires a countryName and an owned DNS name as organizationName, and forbids a serialNumber.
	HomeDomain bool
	// DeviceSerial requires a serialNumber in the subject. Every profile allows other attributes, except emailAddress.
	DeviceSerial bool
	// CommonName requires any commonName to repeat the device serial or a dNSName, because clients may use it as a host
	// name.
	CommonName bool

	MaxYears int   // notAfter may be at most this many calendar years after the block time
	NoEnd    bool  // notAfter may also be Latest
	Ahead    int64 // notBefore may be at most this many seconds after the block time

	Extensions   []OID     // accepted extensions; all others are rejected, critical or not
	KeyUsageMust KeyUsage  // required bits; if nonzero, the extension must be present and critical
	KeyUsageMay  KeyUsage  // optional bits
	KeyUsageFits bool      // allow only the bits that the kind of key can perform; see usable
	EKUs         []OID     // accepted extended key usages
	EKURequired  bool      // extKeyUsage must be present
	EKUMust      []OID     // required extended key usages
	SANs         []SANKind // accepted kinds of alternative name
	SANRequired  bool      // at least one alternative name is required
	Wildcards    bool      // a dNSName may be a wildcard
	SANCritical  bool      // subjectAltName must be critical
	Instance     bool      // one instance id, which identifies the device, and a dNSName are required
	NFTypes      bool      // the nfTypes extension must be present and not critical
	NotCA        bool      // basicConstraints must be absent or say CA:FALSE
}

// KeyRule accepts keys of one kind with at least MinBits, or with at least LegacyBits if the organisation has the
// legacy grant.
type KeyRule struct {
	Kind       KeyKind
	MinBits    int
	LegacyBits int // 0 if the legacy grant does not apply
}

// Grant lists the additional algorithms that an organisation's registration allows.
type Grant struct {
	LegacyRSA2048 bool // keys with at least LegacyBits are accepted
	SM2           bool // SM2 keys and SM2 with SM3 signatures are accepted, in every profile
}

// All returns new copies of all profiles, in order of id.
func All() []*Profile { return []*Profile{smallCell(), nf(), iot(), gateway(), server()} }

// ByID returns the profile with the given id. It builds only that profile, because it is called for every publication.
func ByID(id uint16) (*Profile, bool) {
	switch id {
	case SmallCell:
		return smallCell(), true
	case NF:
		return nf(), true
	case IoT:
		return iot(), true
	case Gateway:
		return gateway(), true
	case Server:
		return server(), true
	}
	return nil, false
}

// ByName returns the profile with the given name.
func ByName(name string) (*Profile, bool) {
	for _, p := range All() {
		if p.Name == name {
			return p, true
		}
	}
	return nil, false
}
