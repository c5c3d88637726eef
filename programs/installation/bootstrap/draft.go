package bootstrap

import (
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
)

// Draft returns the unsigned genesis of an additional channel, from the genesis file at the path genesis. main and set
// are the id and the member set of the main channel. The directory keys has a subdirectory with the public
// keys of each organisation.
func Draft(genesis, keys string, main ledger.Hash, set *ledger.MemberSet, now time.Time) (*ledger.ChannelDraft, error) {
	spec, err := input.ReadSmall(genesis, ledger.MaxSubmission)
	if err != nil {
		return nil, err
	}
	g, err := ParseGenesisFile(spec)
	if err != nil {
		return nil, err
	}
	if g.Consortium == "" {
		g.Consortium = set.Consortium
	}
	if g.Consortium != set.Consortium || g.Channel == set.Channel {
		return nil, fmt.Errorf("%s describes %s/%s; a further channel must belong to %s and must not be named %s",
			genesis, g.Consortium, g.Channel, set.Consortium, set.Channel)
	}
	g.Within(main, set)
	return g.draft(KeySource{Dir: keys, Public: true}, now)
}

// DraftConsortium returns the validated draft for a genesis file and a directory of public keys.
func DraftConsortium(genesis, keys string, now time.Time) (*ledger.ChannelDraft, error) {
	g, err := ReadGenesisFile(genesis, 0)
	if err != nil {
		return nil, err
	}
	return g.draft(KeySource{Dir: keys, Public: true}, now)
}

func (g *genesisFile) draft(keys KeySource, now time.Time) (*ledger.ChannelDraft, error) {
	f, _, _, err := g.Keys(keys)
	if err != nil {
		return nil, err
	}
	f.Time = ledger.MillisOf(now)
	rand.Read(f.Nonce[:])
	if err := ValidateUnsigned(*f); err != nil {
		return nil, err
	}
	return f.Draft()
}

// ValidateUnsigned validates a genesis before its members have signed it. It replaces their governance and block keys
// with temporary ones, signs with those, and executes the resulting block.
func ValidateUnsigned(f ledger.GenesisConfig) error {
	var gov []ledger.Signer
	var block ed25519.PrivateKey
	f.Members = slices.Clone(f.Members)
	for i := range f.Members {
		m := &f.Members[i]
		m.Keys = maps.Clone(m.Keys)
		for _, purpose := range []uint64{ledger.KeyGovernance, ledger.KeyBlock} {
			pub, key, err := ed25519.GenerateKey(rand.Reader)
			if err != nil {
				return err
			}
			m.Keys[purpose] = ledger.Ed25519SPKI(pub)
			if purpose == ledger.KeyBlock {
				block = key
				continue
			}
			s, err := ledger.NewSigner(key, m.Keys[purpose])
			if err != nil {
				return err
			}
			gov = append(gov, s)
		}
	}
	raw, err := ledger.BuildGenesis(f, gov, block)
	if err != nil {
		return err
	}
	_, err = GenesisMembers(raw)
	return err
}

// ParseDraft reads the draft of a genesis from a file.
func ParseDraft(path string) (*ledger.ChannelDraft, error) {
	raw, err := input.ReadSmall(path, ledger.MaxDraft)
	if err != nil {
		return nil, err
	}
	d, err := ledger.ParseChannelDraft(raw)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s is not a draft: %w", path, err))
	}
	return d, nil
}

// GenesisOf builds the genesis block from a draft and the members' signatures, in files and in more, and validates it
// as a node would. block is the path of one member's block key. For an additional channel, GenesisOf also returns the
// operation that creates it on the main channel.
func GenesisOf(
	d *ledger.ChannelDraft, block string, files []string, more ...*ledger.DraftSignature,
) ([]byte, *ledger.Channel, error) {
	key, err := keystore.Open(block)
	if err != nil {
		return nil, nil, err
	}
	sigs := slices.Clone(more)
	for _, f := range files {
		raw, err := input.ReadSmall(f, 2*ledger.MaxBody)
		if err != nil {
			return nil, nil, err
		}
		s, err := ledger.ParseDraftSignature(raw)
		if err != nil {
			return nil, nil, fmt.Errorf("%s is not a signature of a draft: %w", f, err)
		}
		sigs = append(sigs, s)
	}
	raw, c, err := d.Complete(sigs, key)
	if err != nil {
		return nil, nil, err
	}
	_, err = GenesisMembers(raw)
	return raw, c, err
}
