package harness

import (
	"crypto/ed25519"
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// SelfIssued returns a new self-signed small-cell certificate (DER) for a device of acme-cells.
func SelfIssued(serial string) ([]byte, error) {
	p, _ := profile.ByName("small-cell")
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		return nil, err
	}
	return ca.SelfIssue(ca.SelfIssueConfig{
		Profile:      p,
		Key:          key,
		Serial:       serial,
		Organisation: "acme-cells",
		DNSNames:     []string{strings.ToLower(serial) + ".acme-cells.example"},
		NotBefore:    time.Now().Truncate(time.Second),
		Rand:         rand.Reader,
	})
}

// Patience is how long a test script waits for an expected event.
const Patience = time.Minute

// Contradiction creates evidence of misbehaviour with a member's keys from a consortium directory. The kind is
// "headers", "checkpoints" or "votes".
func Contradiction(dir, kind string, height uint64, member string) (*ledger.Contradiction, error) {
	raw, err := os.ReadFile(filepath.Join(dir, bootstrap.GenesisName))
	if err != nil {
		return nil, err
	}
	genesis, err := ledger.ParseBlock(raw)
	if err != nil {
		return nil, err
	}
	policy, err := input.ReadPolicy(filepath.Join(dir, bootstrap.PolicyName))
	if err != nil {
		return nil, err
	}
	name := "block.key"
	if kind == "checkpoints" {
		name = "cosigning.key"
	}
	signer, err := ca.ReadSigner(bootstrap.MemberPath(dir, member, bootstrap.NodeKeysDir+"/"+name))
	if err != nil {
		return nil, err
	}
	key := signer.(ed25519.PrivateKey)
	id := ledger.Sum(ledger.Ed25519SPKI(key.Public().(ed25519.PublicKey)))
	channel := genesis.Txs[0].ID
	one := func() []byte {
		var other ledger.Hash
		rand.Read(other[:])
		switch kind {
		case "checkpoints":
			cp := tlog.Checkpoint{Origin: policy.Origin, Size: height, Root: other}
			for _, w := range policy.Witnesses {
				if w.Name == member {
					return tlog.FormatNote(cp, []tlog.Signature{tlog.Cosign(cp, w.Key.Name, 1, key)})
				}
			}
			return nil
		case "votes":
			return ledger.Encode(ledger.SignVote(&ledger.LogVote{
				Version: 1,
				Channel: channel,
				Height:  height,
				Header:  other,
				Key:     id,
			}, key))
		}
		return ledger.Encode(ledger.SignHeader(&ledger.Header{
			Version:  genesis.Header.Version,
			Channel:  channel,
			Height:   height,
			View:     1,
			Previous: other,
			Time:     1,
			Proposer: id,
		}, key))
	}
	of := map[string]ledger.ContradictionKind{
		"headers":     ledger.TwoHeaders,
		"checkpoints": ledger.TwoCheckpoints,
		"votes":       ledger.TwoVotes,
	}
	return ledger.Contradict(of[kind], one(), one()), nil
}
