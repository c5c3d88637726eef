package ledger

import (
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
)

// GenesisConfig describes the contents of a genesis block: the consortium and its members, organisations, namespaces,
// line keys and contracts. It refers to organisations by name, whereas the block uses their ids.
type GenesisConfig struct {
	Consortium      string
	Channel         string
	ProtocolVersion uint64 // protocol version of the channel, 1 to NewestProtocolVersion
	Quorum          uint64 // must be more than two thirds of the members
	Members         []GenesisMember
	Organisations   []Organisation
	Namespaces      []GenesisNamespace
	LineKeys        []GenesisLineKey
	Contracts       []GenesisContract
	Nonce           [16]byte // random; the record ids are derived from it
	Time            Millis   // time of the genesis block

	// Main is the id of the main channel, from which this one imports devices. It is zero if there is none.
	Main    Hash
	MainSet *Hash // see Consortium
	Private bool
}

// A GenesisMember is an initial member. GenesisConfig.Organisations must contain an organisation with the same name.
type GenesisMember struct {
	Name string
	Keys map[uint64][]byte // purpose -> SPKI
}

// GenesisNamespace is a namespace and the name of its owner.
type GenesisNamespace struct {
	Owner string
	Type  uint64
	Value string
}

// GenesisLineKey is a line key or a service key. With RightPublish and ListedNamespaces, its list becomes the
// namespaces that its owner has in genesis.
type GenesisLineKey struct {
	Owner  string
	Signer Signer // signs the key's proof of possession
	LineKey
}

// GenesisContract is a contract that genesis deploys. Validating genesis does not compile it.
type GenesisContract struct {
	Name       string
	Source     []byte
	Parameters []byte // an encoded record, or nil
}

// BuildGenesis builds the signed genesis block. governance must contain the governance keys of all members, and block
// is the block key of any one member.
func BuildGenesis(f GenesisConfig, governance []Signer, block crypto.Signer) ([]byte, error) {
	bodies, err := f.bodies()
	if err != nil {
		return nil, err
	}
	tx := Tx{Expires: f.Time + MaxExpiryAhead, Mode: AllOrNothing, Nonce: f.Nonce}
	sub, err := SignTx(tx, bodies, ForLedger, governance...)
	if err != nil {
		return nil, fmt.Errorf("building the genesis block: %w", err)
	}
	return genesisBlock(sub, f.Time, block)
}

// bodies returns the operation bodies of the genesis transaction.
func (f *GenesisConfig) bodies() ([][]byte, error) {
	seed := GenesisSeed(f.Nonce)
	// Record ids depend on the order of the operations: the consortium, organisations, namespaces and then line keys.
	orgs := map[string]OrgID{}
	for i, o := range f.Organisations {
		orgs[o.Name] = RecordID(seed, uint16(1+i))
	}
	set := MemberSet{Version: 1, Consortium: f.Consortium, Channel: f.Channel, Number: 1, Quorum: f.Quorum}
	for i, m := range f.Members {
		set.Members = append(set.Members, Member{Number: uint64(i + 1), Name: m.Name, Org: orgs[m.Name], Keys: m.Keys})
	}
	if err := set.check(); err != nil {
		return nil, fmt.Errorf("building the genesis block: %w", err)
	}
	first := Consortium{Name: f.Consortium, Channel: f.Channel, RuleVersion: f.ProtocolVersion, MemberSet: Encode(set)}
	if f.Main != (Hash{}) {
		first.Main = &f.Main
		first.MainSet = f.MainSet
		first.Private = f.Private
	}
	bodies := [][]byte{EncodeBody(OpConsortium, first)}
	for _, o := range f.Organisations {
		bodies = append(bodies, EncodeBody(OpOrganisation, o))
	}
	owned := map[string][]OrgID{}
	for i, n := range f.Namespaces {
		if n.Type != NamespaceE164 { // No certificate names a phone number.
			owned[n.Owner] = append(owned[n.Owner], RecordID(seed, uint16(1+len(f.Organisations)+i)))
		}
		bodies = append(bodies, EncodeBody(OpNamespace, Namespace{Owner: orgs[n.Owner], Type: n.Type, Value: n.Value}))
	}
	for _, l := range f.LineKeys {
		k := l.LineKey
		k.Owner = orgs[l.Owner]
		k.Alg = l.Signer.Alg()
		if k.Rights&RightPublish != 0 && k.Coverage == ListedNamespaces {
			k.Namespaces = owned[l.Owner]
		}
		sig, err := l.Signer.SignCOSE(PossessionMessage(k.Owner, k.SPKI))
		if err != nil {
			return nil, fmt.Errorf("building the genesis block: line key of %s: %w", l.Owner, err)
		}
		k.Possession = sig
		bodies = append(bodies, EncodeBody(OpLineKey, k))
	}
	for _, c := range f.Contracts {
		stores, parts := SplitSource(c.Source)
		bodies = append(append(bodies, stores...), EncodeBody(OpDeploy, Deploy{
			Name:       c.Name,
			Version:    1,
			Parts:      parts,
			Parameters: c.Parameters,
		}))
	}
	return bodies, nil
}

// genesisBlock wraps the signed genesis transaction in a block.
func genesisBlock(sub *Submission, at Millis, block crypto.Signer) ([]byte, error) {
	parsed, err := ParseSubmission(sub.Encode(), ForLedger)
	if err != nil {
		return nil, fmt.Errorf("building the genesis block: %w", err)
	}
	public, ok := block.Public().(ed25519.PublicKey)
	if !ok {
		return nil, errors.New("building the genesis block: the block key is not an Ed25519 key")
	}
	h := &Header{
		Version:  HeaderVersion,
		Payload:  PayloadHash(nil, []*Parsed{parsed}),
		Time:     at,
		Proposer: Sum(Ed25519SPKI(public)),
	}
	signed, err := h.Sign(block)
	if err != nil {
		return nil, fmt.Errorf("signing the genesis block: %w", err)
	}
	return EncodeBlock(signed, nil, []*Parsed{parsed}), nil
}
