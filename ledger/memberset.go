package ledger

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// Purposes of a member's seven keys. Each key has exactly one purpose.
const (
	KeyLog        uint64 = 1 // signs checkpoints under the origin's name; Ed25519
	KeyCosigning  uint64 = 2 // cosigns checkpoints that are valid and consistent with its earlier ones; Ed25519
	KeyBlock      uint64 = 3 // signs block headers; Ed25519
	KeyTLS        uint64 = 4 // authenticates TLS connections between nodes
	KeyResponder  uint64 = 5 // signs OCSP responses
	KeyGovernance uint64 = 6 // signs proposals and votes
	KeyMLDSA      uint64 = 7 // cosigns checkpoints that are already final; ML-DSA-44

	LastKey = KeyMLDSA // the highest purpose
)

// A MemberSet is a numbered document that lists a channel's members and their keys. It is identified by the SHA-256 of
// its encoding.
type MemberSet struct {
	_          struct{} `cbor:",toarray"`
	Version    uint64
	Consortium string // a name rather than an id, so that genesis can contain the document
	Channel    string
	Number     uint64 // 1, 2, ...
	Quorum     uint64 // more than two thirds of the members
	Previous   Hash   // hash of the previous document; zero in the first
	Members    []Member
}

// A Member is one member of a [MemberSet].
type Member struct {
	_      struct{} `cbor:",toarray"`
	Number uint64   // never reused
	Name   string   // [a-z0-9-]{1,32}
	Org    OrgID
	Keys   map[uint64][]byte // purpose -> SPKI
}

var nameForm = regexp.MustCompile(`^[a-z0-9-]{1,32}$`)
var consortiumForm = regexp.MustCompile(`^[a-z0-9.-]{1,100}$`)

// ValidName reports whether s may name a channel, member or organisation.
func ValidName(s string) bool { return nameForm.MatchString(s) }

// ValidConsortium reports whether s may name a consortium.
func ValidConsortium(s string) bool { return consortiumForm.MatchString(s) }

// ParseMemberSet decodes and checks a member-set document.
func ParseMemberSet(raw []byte) (*MemberSet, error) {
	if len(raw) > MaxBody {
		return nil, fmt.Errorf("the member set is too large: %d bytes", len(raw))
	}
	var m MemberSet
	if err := Decode(raw, &m); err != nil {
		return nil, err
	}
	if err := m.check(); err != nil {
		return &m, err
	}
	return &m, m.checkAlgorithms(len(raw))
}

func (m *MemberSet) check() error {
	n := uint64(len(m.Members))
	switch {
	case m.Version != 1:
		return fmt.Errorf("unsupported member-set version %d", m.Version)
	case !ValidConsortium(m.Consortium) || !ValidName(m.Channel):
		return fmt.Errorf("invalid consortium name %q or channel name %q", m.Consortium, m.Channel)
	case m.Number == 0 || (m.Number == 1) != (m.Previous == Hash{}):
		return errors.New("number and previous hash contradict each other")
	case n == 0 || n > MaxMembers:
		return fmt.Errorf("a member set must have 1 to %d members, not %d", MaxMembers, n)
	case m.Quorum > n || 3*m.Quorum <= 2*n:
		return reason.New(reason.MemberSetQuorum, "a quorum of %d of %d members", m.Quorum, n)
	}
	names := map[string]bool{}
	keys := map[Hash]bool{}
	last := uint64(0)
	for _, x := range m.Members {
		if x.Number <= last || !ValidName(x.Name) || names[x.Name] {
			return fmt.Errorf("member %d %q has an invalid or repeated name, or its number is out of order",
				x.Number, x.Name)
		}
		last = x.Number
		names[x.Name] = true
		for p := KeyLog; p <= LastKey; p++ {
			spki, ok := x.Keys[p]
			if !ok || keys[Sum(spki)] {
				return fmt.Errorf("member %q: key %d missing or used twice", x.Name, p)
			}
			keys[Sum(spki)] = true
			if p <= KeyBlock {
				if _, ok := Ed25519FromSPKI(spki); !ok {
					return fmt.Errorf("member %q: key %d is not Ed25519", x.Name, p)
				}
			}
		}
		if _, ok := m.PostQuantumKey(&x); !ok {
			return fmt.Errorf("member %q: key %d is not ML-DSA-44", x.Name, KeyMLDSA)
		}
		if len(x.Keys) != int(LastKey) {
			return fmt.Errorf("member %q: unknown key purpose", x.Name)
		}
	}
	// Relying parties could not verify anything if the set had no valid trust policy. That would happen, for example,
	// if a member's name were a keyword of the policy format.
	p := m.Policy(0)
	if err := p.Check(); err != nil {
		// %v drops the policy's reason code, because the set is at fault
		return fmt.Errorf("the member set gives an invalid trust policy: %v", err)
	}
	// Other policy parsers may require distinct key ids for the log keys. Ids can still collide in a later log, which
	// our verifiers tolerate.
	ids := map[uint32]bool{}
	for i, l := range p.Logs {
		if ids[l.Key.ID()] {
			return fmt.Errorf("member %q: its log key has the same id as another member's, %08x",
				m.Members[i].Name, l.Key.ID())
		}
		ids[l.Key.ID()] = true
	}
	return nil
}

// ByNumber returns the member with the given number, or nil.
func (m *MemberSet) ByNumber(number uint64) *Member {
	for i := range m.Members {
		if m.Members[i].Number == number {
			return &m.Members[i]
		}
	}
	return nil
}

// ByName returns the member with the given name, or nil.
func (m *MemberSet) ByName(name string) *Member {
	for i := range m.Members {
		if m.Members[i].Name == name {
			return &m.Members[i]
		}
	}
	return nil
}

// Origin returns the checkpoint origin of one of the channel's logs: <consortium>/<channel>/<log number>.
func (m *MemberSet) Origin(log uint64) string {
	return fmt.Sprintf("%s/%s/%d", m.Consortium, m.Channel, log)
}

// LogOf returns the log number in a checkpoint origin, and reports whether the origin belongs to this channel.
func (m *MemberSet) LogOf(origin string) (uint64, bool) {
	number, ok := strings.CutPrefix(origin, m.Consortium+"/"+m.Channel+"/")
	log, err := strconv.ParseUint(number, 10, 64)
	return log, ok && err == nil && m.Origin(log) == origin
}

// CosignerName returns the key name under which a member cosigns: <consortium>/<member>.
func (m *MemberSet) CosignerName(member string) string { return m.Consortium + "/" + member }

// Policy returns the trust policy (C2SP tlog-policy) that corresponds to this member set for the given log.
func (m *MemberSet) Policy(log uint64) *tlog.Policy {
	p := &tlog.Policy{Origin: m.Origin(log), Quorum: int(m.Quorum)}
	for _, x := range m.Members {
		logKey, _ := Ed25519FromSPKI(x.Keys[KeyLog])
		cosigning, _ := Ed25519FromSPKI(x.Keys[KeyCosigning])
		p.Logs = append(p.Logs, tlog.PolicyLog{Key: tlog.VKey{Name: p.Origin, Type: tlog.TypeLog, Public: logKey}})
		p.Witnesses = append(p.Witnesses, tlog.PolicyWitness{Name: x.Name,
			Key: tlog.VKey{Name: m.CosignerName(x.Name), Type: tlog.TypeCosignature, Public: cosigning}})
	}
	return p
}

// PolicyUntil is like Policy, but the result also names this member set and has an expiry. expires is in seconds since
// 1970, and 0 means that the policy never expires.
func (m *MemberSet) PolicyUntil(log uint64, expires int64) *tlog.Policy {
	p := m.Policy(log)
	p.Set = &tlog.PolicySet{Number: m.Number, Hash: Sum(Encode(m))}
	p.Expires = expires
	return p
}

// PolicyLifetime is how long a new or renewed trust policy is valid by default.
const PolicyLifetime = 366 * 24 * time.Hour

// Fingerprint returns the fingerprint of this member set's trust policy.
func (m *MemberSet) Fingerprint() Hash { return m.PolicyUntil(0, 0).Fingerprint() }

// ByBlockKey returns the member whose block key has the given id, and that key. It returns nil if there is no such
// member.
func (m *MemberSet) ByBlockKey(id Hash) (*Member, ed25519.PublicKey) {
	for i := range m.Members {
		if spki := m.Members[i].Keys[KeyBlock]; Sum(spki) == id {
			pub, _ := Ed25519FromSPKI(spki)
			return &m.Members[i], pub
		}
	}
	return nil, nil
}

// ed25519Prefix is the start of every Ed25519 SPKI (RFC 8410 section 4). The 32 key bytes follow it.
const ed25519Prefix = "\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00"

// Ed25519FromSPKI returns the key in an Ed25519 SPKI, and false if spki is anything else. The key shares memory with
// spki.
func Ed25519FromSPKI(spki []byte) (ed25519.PublicKey, bool) {
	if len(spki) != len(ed25519Prefix)+ed25519.PublicKeySize || string(spki[:len(ed25519Prefix)]) != ed25519Prefix {
		return nil, false
	}
	return ed25519.PublicKey(spki[len(ed25519Prefix):]), true
}

// Ed25519SPKI builds the SPKI of an Ed25519 key.
func Ed25519SPKI(pub ed25519.PublicKey) []byte { return append([]byte(ed25519Prefix), pub...) }

// Names returns the names of the members, in the set's order.
func (m *MemberSet) Names() (names []string) {
	for _, member := range m.Members {
		names = append(names, member.Name)
	}
	return names
}
