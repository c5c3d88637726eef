// Package bootstrap creates a new consortium: its keys, genesis block, trust policy and data directories. It also
// recreates the data directory of a member that has lost it.
package bootstrap

import (
	"cmp"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/policies/standard"
)

// DefaultGenesis is the genesis file that "quorate up" uses without --genesis.
//
//go:embed genesis.json
var DefaultGenesis []byte

// genesisFile describes the initial state of a consortium. docs/guides/member/genesis.md documents the format.
type genesisFile struct {
	Consortium        string       `json:"consortium"` // a domain name that the consortium owns
	Channel           string       `json:"channel"`    // [a-z0-9-]{1,32}
	Organisations     []genesisOrg `json:"organisations"`
	StandardContracts bool         `json:"standard_contracts,omitempty"` // deploy the standard contracts
	// an additional channel with its own nodes and authenticated readers
	Private bool            `json:"private,omitempty"`
	Comment json.RawMessage `json:"comment,omitempty"` // free text, ignored

	// MainNodes go into the configurations of an additional channel's members.
	MainNodes []string `json:"-"`

	main    ledger.Hash // see Within
	mainSet *ledger.Hash
}

// Within makes the file describe an additional channel of the main channel with this id and these members.
func (g *genesisFile) Within(main ledger.Hash, set *ledger.MemberSet) {
	g.main = main
	g.mainSet = new(ledger.Sum(ledger.Encode(set)))
}

// OrgForm describes an organisation in a genesis file or a proposal file.
type OrgForm struct {
	Name         string   `json:"name"` // [a-z0-9-]{1,32}; also names the directory of its keys
	LegalName    string   `json:"legal_name"`
	Roles        []string `json:"roles"`         // member, vendor, operator, regulator, relying-party
	AdminsNeeded uint64   `json:"admins_needed"` // how many admin keys must sign
	Profiles     []string `json:"profiles,omitempty"`
	QuotaDay     *uint64  `json:"quota_day,omitempty"`     // publications per UTC day; see DefaultQuotas
	QuotaTotal   *uint64  `json:"quota_total,omitempty"`   // publications in total
	LegacyRSA    bool     `json:"legacy_rsa,omitempty"`    // allow RSA 2048
	SM2          bool     `json:"sm2,omitempty"`           // allow SM2 keys and signatures
	AllowanceMiB uint64   `json:"allowance_mib,omitempty"` // see ledger.Organisation.Allowance
}

type genesisOrg struct {
	OrgForm
	Addresses
	Admins         int      `json:"admins"` // number of admin keys, 1 to 16
	SerialPrefixes []string `json:"serial_prefixes,omitempty"`
	DNSSuffixes    []string `json:"dns_suffixes,omitempty"`
	PLMNs          []string `json:"plmns,omitempty"`          // MCC-MNC, such as 234-15
	NumberRanges   []string `json:"number_ranges,omitempty"`  // E.164 prefixes, such as +4477009
	HardwareTypes  []string `json:"hardware_types,omitempty"` // OIDs; it owns the hwType values at or below them
	LineKeys       int      `json:"line_keys,omitempty"`      // number of line keys: line.key, line-2.key, ...
	ServiceKey     bool     `json:"service_key,omitempty"`    // generate and register service.key
}

// ParseGenesisFile decodes a genesis file. It rejects unknown and duplicate fields.
func ParseGenesisFile(data []byte) (*genesisFile, error) {
	var g genesisFile
	if err := input.StrictJSON(data, &g); err != nil {
		return nil, fmt.Errorf("the genesis file: %w", err)
	}
	if err := g.checkAddresses(); err != nil {
		return nil, fmt.Errorf("the genesis file: %w", err)
	}
	return &g, nil
}

// withMembers inserts the members ca-b, ca-c, ... after the first organisation until there are n members.
func (g *genesisFile) withMembers(n int) {
	first := g.Organisations[:1:1]
	rest := g.Organisations[1:]
	for i := 1; i < n; i++ {
		letter := string(rune('a' + i))
		first = append(first, genesisOrg{
			Admins:     1,
			ServiceKey: true,
			OrgForm: OrgForm{Name: "ca-" + letter, LegalName: "Certification Authority " + strings.ToUpper(letter),
				Roles: []string{"member"}, AdminsNeeded: 1},
		})
	}
	g.Organisations = append(first, rest...)
}

// members returns the number of organisations that have the member role.
func (g *genesisFile) members() (n int) {
	for _, o := range g.Organisations {
		if slices.Contains(o.Roles, "member") {
			n++
		}
	}
	return n
}

// FirstPolicy returns the trust policy file for a channel's initial member set, valid for [ledger.PolicyLifetime] from
// now.
func FirstPolicy(set *ledger.MemberSet, now time.Time) []byte {
	p := set.PolicyUntil(0, 0)
	p.SetValidity(now, ledger.PolicyLifetime)
	return p.Format()
}

// Names of the public files in a consortium's directory.
const (
	GenesisName   = "genesis.block"
	PolicyName    = "policy"
	ResponderName = "responder.pem"
)

// MemberKeys maps the purpose of each of a member's seven keys to its file name.
var MemberKeys = map[uint64]string{
	ledger.KeyLog:        "log.key",
	ledger.KeyCosigning:  "cosigning.key",
	ledger.KeyBlock:      "block.key",
	ledger.KeyTLS:        "tls.key",
	ledger.KeyResponder:  "responder.key",
	ledger.KeyGovernance: "governance.key",
	ledger.KeyMLDSA:      "mldsa.key",
}

// Create creates a consortium's directory with all keys, the genesis block, the trust policy and a folder for each
// member. It builds the directory under a temporary name and then renames it, so a crash leaves no partial result.
func Create(dir string, g *genesisFile, now time.Time) error {
	tmp := dir + ".bootstrapping"
	if err := durable.RefuseRoot(tmp); err != nil {
		return err
	}
	if err := os.RemoveAll(tmp); err != nil {
		return err
	}
	if err := os.MkdirAll(tmp, 0o700); err != nil {
		return err
	}
	raw, err := g.build(KeySource{Dir: filepath.Join(tmp, "orgs")}, now)
	if err != nil {
		return err
	}
	if err := g.writeFolders(tmp, raw, now); err != nil {
		return err
	}
	if err := SyncDirs(tmp); err != nil {
		return err
	}
	if err := os.Rename(tmp, dir); err != nil {
		return fmt.Errorf("bootstrapping: %w", err)
	}
	return durable.SyncDir(filepath.Dir(dir))
}

// writeFolders writes the genesis block, the trust policy and the members' folders to a consortium's directory.
func (g *genesisFile) writeFolders(dir string, genesis []byte, now time.Time) error {
	members, err := GenesisMembers(genesis)
	if err != nil {
		return err
	}
	block, _ := ledger.ParseBlock(genesis) // GenesisMembers has parsed it.
	policy := FirstPolicy(members, now)
	addresses := g.Addresses()
	if len(addresses) == 0 {
		addresses = LoopbackAddresses(members.Names())
	}
	for _, name := range members.Names() {
		config := g.memberConfig(name, block.Txs[0].ID, addresses)
		if err := writeMember(dir, name, genesis, policy, config); err != nil {
			return fmt.Errorf("creating the folder of %s: %w", name, err)
		}
	}
	if err := ReplaceFile(filepath.Join(dir, GenesisName), genesis); err != nil {
		return err
	}
	return ReplaceFile(filepath.Join(dir, PolicyName), policy)
}

// build generates all keys, and returns the signed genesis block.
func (g *genesisFile) build(keys KeySource, now time.Time) ([]byte, error) {
	f, gov, block, err := g.Keys(keys)
	if err != nil {
		return nil, fmt.Errorf("bootstrapping: %w", err)
	}
	f.Time = ledger.MillisOf(now)
	rand.Read(f.Nonce[:])
	return ledger.BuildGenesis(*f, gov, block)
}

// GenesisMembers validates a genesis block and returns its member set.
func GenesisMembers(raw []byte) (*ledger.MemberSet, error) {
	b, err := ledger.ParseBlock(raw)
	if err != nil {
		return nil, fmt.Errorf("genesis: %w", err)
	}
	x, err := state.Execute(state.Empty(noRecords{}), b, state.Direct{})
	if err != nil {
		return nil, fmt.Errorf("genesis: %w", err)
	}
	return x.State.Members()
}

type noRecords struct{}

func (noRecords) Get([]byte) ([]byte, error) { return nil, nil }

// KeySource says where the keys of a new channel go.
type KeySource struct {
	Dir  string // has one subdirectory for each organisation
	flat bool   // there is only one organisation, whose keys are in Dir itself
}

// of returns the directory of an organisation's keys.
func (s KeySource) of(organisation string) string {
	if s.flat {
		return s.Dir
	}
	return filepath.Join(s.Dir, organisation)
}

// Keys generates the keys that the genesis file needs, and returns the contents of the genesis block. It also returns
// the members' governance keys and one block key for signing it.
func (g *genesisFile) Keys(
	from KeySource,
) (f *ledger.GenesisConfig, gov []ledger.Signer, block ed25519.PrivateKey, err error) {
	f = &ledger.GenesisConfig{
		Consortium:      g.Consortium,
		Channel:         g.Channel,
		ProtocolVersion: ledger.NewestProtocolVersion,
		Main:            g.main,
		MainSet:         g.mainSet,
		Private:         g.Private,
	}
	if g.Private && g.mainSet == nil {
		return nil, nil, nil, errors.New("only a further channel can be private; see docs/guides/member/channels.md")
	}
	for _, o := range g.Organisations {
		org, err := o.Record()
		if err != nil {
			return nil, nil, nil, err
		}
		if o.Admins < 1 || o.Admins > 16 {
			return nil, nil, nil, fmt.Errorf("organisation %q: admins must be 1 to 16", o.Name)
		}
		dir := from.of(o.Name)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, nil, nil, err
		}
		for i := range o.Admins {
			spki, _, err := generateKey(dir, fmt.Sprintf("admin-%d.key", i+1), profile.P256)
			if err != nil {
				return nil, nil, nil, err
			}
			org.AdminKeys = append(org.AdminKeys, spki)
		}
		if org.Roles&ledger.RoleMember != 0 {
			m, governance, blockKey, err := generateMember(dir, o.Name)
			if err != nil {
				return nil, nil, nil, err
			}
			f.Members = append(f.Members, m)
			gov = append(gov, governance)
			if block == nil {
				block = blockKey
			}
		}
		f.Organisations = append(f.Organisations, *org)
		o.namespaces(f)
		if err := o.lineKeys(f, dir); err != nil {
			return nil, nil, nil, err
		}
		if err := o.serviceKey(f, dir, org.Roles); err != nil {
			return nil, nil, nil, err
		}
	}
	if g.StandardContracts {
		if f.Contracts, err = genesisContracts(standard.All()); err != nil {
			return nil, nil, nil, err
		}
	}
	if len(f.Members) == 0 {
		return nil, nil, nil, errors.New("no organisation has the role member; give it to at least one")
	}
	f.Quorum = uint64(2*len(f.Members)/3 + 1)
	return f, gov, block, nil
}

// generateMember generates a member's seven keys in dir.
func generateMember(
	dir, name string,
) (m ledger.GenesisMember, governance ledger.Signer, block ed25519.PrivateKey, _ error) {
	m = ledger.GenesisMember{Name: name, Keys: map[uint64][]byte{}}
	for purpose, file := range MemberKeys {
		spki, key, err := generateKey(dir, file, MemberKeyKind(purpose))
		if err != nil {
			return m, nil, nil, err
		}
		m.Keys[purpose] = spki
		switch purpose {
		case ledger.KeyGovernance:
			if governance, err = ledger.NewSigner(key, spki); err != nil {
				return m, nil, nil, err
			}
		case ledger.KeyBlock:
			block = key.(ed25519.PrivateKey)
		}
	}
	return m, governance, block, nil
}

// Record returns the arguments of the operation that registers the organisation. The caller adds the admin keys.
func (o *OrgForm) Record() (*ledger.Organisation, error) {
	if !ledger.ValidName(o.Name) {
		return nil, fmt.Errorf("invalid organisation name %q: use 1 to 32 lower-case letters, digits and hyphens",
			o.Name)
	}
	org := &ledger.Organisation{Name: o.Name, LegalName: o.LegalName, AdminM: o.AdminsNeeded,
		LegacyRSA: o.LegacyRSA, SM2: o.SM2, AllowanceMiB: o.AllowanceMiB, Profiles: []uint64{}}
	for _, r := range o.Roles {
		bit, ok := ledger.RoleByName(r)
		if !ok {
			return nil, fmt.Errorf("organisation %q: there is no role %q", o.Name, r)
		}
		org.Roles |= bit
	}
	for _, name := range o.Profiles {
		p, err := input.ProfileNamed(name)
		if err != nil {
			return nil, fmt.Errorf("organisation %q: %w", o.Name, err)
		}
		org.Profiles = append(org.Profiles, uint64(p.ID))
	}
	day, total := DefaultQuotas(org)
	org.QuotaDay = *cmp.Or(o.QuotaDay, &day)
	org.QuotaTotal = *cmp.Or(o.QuotaTotal, &total)
	return org, nil
}

// DefaultQuotas returns the quotas of an organisation for which none are given. They are 0 unless it is a vendor or an
// operator, or has a profile.
func DefaultQuotas(org *ledger.Organisation) (day, total uint64) {
	if org.Roles&(ledger.RoleVendor|ledger.RoleOperator) == 0 && len(org.Profiles) == 0 {
		return 0, 0
	}
	return 100_000, 10_000_000
}

func (o *genesisOrg) namespaces(f *ledger.GenesisConfig) {
	for _, v := range o.SerialPrefixes {
		f.Namespaces = append(f.Namespaces, ledger.GenesisNamespace{
			Owner: o.Name,
			Type:  ledger.NamespaceSerial,
			Value: v,
		})
	}
	for _, v := range o.DNSSuffixes {
		f.Namespaces = append(f.Namespaces, ledger.GenesisNamespace{Owner: o.Name, Type: ledger.NamespaceDNS, Value: v})
	}
	for _, v := range o.PLMNs {
		f.Namespaces = append(f.Namespaces, ledger.GenesisNamespace{
			Owner: o.Name,
			Type:  ledger.NamespacePLMN,
			Value: PaddedPLMN(v),
		})
	}
	for _, v := range o.NumberRanges {
		f.Namespaces = append(f.Namespaces, ledger.GenesisNamespace{
			Owner: o.Name,
			Type:  ledger.NamespaceE164,
			Value: v,
		})
	}
	for _, v := range o.HardwareTypes {
		f.Namespaces = append(f.Namespaces, ledger.GenesisNamespace{
			Owner: o.Name,
			Type:  ledger.NamespaceHardware,
			Value: v,
		})
	}
}

// PaddedPLMN converts MCC-MNC to the six digits that a namespace uses, so 234-15 and 234-015 are equal. It returns any
// other text unchanged, for the ledger to reject.
func PaddedPLMN(v string) string {
	mcc, mnc, ok := strings.Cut(v, "-")
	if !ok || len(mcc) != 3 || len(mnc) < 2 || len(mnc) > 3 {
		return v
	}
	return mcc + ("0" + mnc)[len(mnc)-2:]
}

func (o *genesisOrg) lineKeys(f *ledger.GenesisConfig, dir string) error {
	for i := range o.LineKeys {
		name := "line.key"
		if i > 0 {
			name = fmt.Sprintf("line-%d.key", i+1)
		}
		spki, key, err := generateKey(dir, name, profile.P256)
		if err != nil {
			return err
		}
		s, err := ledger.NewSigner(key, spki)
		if err != nil {
			return err
		}
		f.LineKeys = append(f.LineKeys, ledger.GenesisLineKey{
			Owner:  o.Name,
			Signer: s,
			LineKey: ledger.LineKey{
				SPKI:       spki,
				Coverage:   ledger.AllNamespaces,
				Rights:     ledger.RightPublish | ledger.RightSuspend,
				QuotaDay:   ledger.OwnerQuota,
				QuotaTotal: ledger.OwnerQuota,
			},
		})
	}
	return nil
}

// generateKey generates a key, and writes it to the named file in dir.
func generateKey(dir, name string, kind profile.KeyKind) (spki []byte, key crypto.Signer, err error) {
	if key, err = ca.GenerateKey(kind, rand.Reader); err != nil {
		return nil, nil, err
	}
	if err := ca.WriteKey(filepath.Join(dir, name), key); err != nil {
		return nil, nil, err
	}
	if spki, err = ca.SPKI(key.Public()); err != nil {
		return nil, nil, err
	}
	return spki, key, nil
}

const (
	responderLifetime = 7 * 24 * time.Hour    // short, because the certificate cannot be revoked
	ResponderRenew    = responderLifetime / 2 // the certificate is renewed when this much time is left
)

// ReplaceFile writes a public file atomically and durably.
func ReplaceFile(path string, data []byte) error { return durablefs.Replace(vfs.Default, path, data) }
