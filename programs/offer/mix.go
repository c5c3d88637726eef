package offer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// maxRights limits the rights that an offer gives to one key or takes from it, each of which takes a line of the
	// review. An operator's service key has 21 standard rights and roles.
	maxRights = 24
	// maxBatchEffects limits the combinations of a profile and a CA in the offer of a batch, counting its manifest.
	maxBatchEffects = 5
)

// A tally counts the operations that have one effect.
type tally struct {
	first *describe.Description
	count int
}

// checkMix refuses operations with several effects, because one of them could hide among the others. The exceptions
// are a contract with its parts, a batch with its manifest, a recall, and a few changes to the rights of one key.
func (f *File) checkMix(effects map[string]*tally) error {
	for _, op := range f.Operations {
		if key, ok := op.(*ledger.LineKey); ok && len(key.Calls)+len(key.Roles) > maxRights {
			return reason.New(reason.OfferMixed, "it registers a key with %d rights and roles; give it at most %d, and add the others with quorate org key update", len(key.Calls)+len(key.Roles), maxRights)
		}
	}
	_, isContract := f.contract()
	_, _, areRights := f.rights()
	if len(effects) == 1 || isContract || areRights || f.isRecall() || len(effects) <= maxBatchEffects && f.isBatch() {
		return nil
	}
	rarest := slices.SortedFunc(maps.Values(effects), func(a, b *tally) int {
		return cmp.Or(cmp.Compare(a.count, b.count), cmp.Compare(a.first.Line(), b.first.Line()))
	})
	var examples []string
	for _, t := range rarest[:min(len(rarest), 3)] {
		x := t.first
		if x.Plural != nil {
			x = x.Plural(describe.Number(t.count), "")
		}
		examples = append(examples, fmt.Sprintf("%.160q", x.Line()))
	}
	return reason.New(reason.OfferMixed, "its operations have %d different effects, such as %s",
		len(effects), strings.Join(examples, " and "))
}

// contract returns the source code, if the operations store exactly the parts of the contract that the last proposes.
func (f *File) contract() (source string, ok bool) {
	last := len(f.Operations) - 1
	if last < 1 {
		return "", false
	}
	var parts []ledger.Hash
	for _, op := range f.Operations[:last] {
		part, ok := op.(*ledger.Source)
		if !ok {
			return "", false
		}
		parts = append(parts, ledger.Sum(part.Text))
	}
	proposal, ok := f.Operations[last].(*ledger.Propose)
	if !ok || len(proposal.Bodies) != 1 {
		return "", false
	}
	deploy := wire.ArgsOf[ledger.Deploy](wire.Operation{Body: proposal.Bodies[0]})
	if deploy == nil || !slices.Equal(deploy.Parts, parts) {
		return "", false
	}
	for _, op := range f.Operations[:last] {
		source += string(op.(*ledger.Source).Text)
	}
	return source, true
}

// rights reports whether the operations register one key, or make a few changes to its rights. It returns the changes.
// The registration of a CA may come first, because a service needs both its CA and its key.
func (f *File) rights() (key ledger.Hash, changes []any, ok bool) {
	changes = f.Operations
	if len(changes) > 0 {
		if _, isCA := changes[0].(*ledger.CA); isCA {
			changes = changes[1:]
		}
	}
	for i, op := range changes {
		var next ledger.Hash
		switch op := op.(type) {
		case *ledger.LineKey:
			return key, nil, len(changes) == 1 && op.IsService()
		case *ledger.CallRightChange:
			next = op.Key
		case *ledger.Appoint:
			next = op.Key
		default:
			return key, nil, false
		}
		if i == maxRights || i > 0 && next != key {
			return key, nil, false
		}
		key = next
	}
	return key, changes, true
}

// isBatch reports whether every transaction has the manifest of the same batch, followed only by publications.
func (f *File) isBatch() bool {
	first, _ := f.Operations[0].(*ledger.Manifest)
	rest := f.Operations
	for _, part := range f.parts {
		if m, ok := rest[0].(*ledger.Manifest); !ok || m.Batch() != first.Batch() {
			return false
		}
		for _, op := range rest[1:len(part.Bodies)] {
			if _, ok := op.(*ledger.Publish); !ok {
				return false
			}
		}
		rest = rest[len(part.Bodies):]
	}
	return true
}

// isRecall reports whether the operations revoke only whole batches, or only devices, and all for one reason. Boards
// need different operations according to whether they are published, and the review shows each kind.
func (f *File) isRecall() bool {
	reasons := map[uint64]bool{}
	owners := map[ledger.OrgID]bool{}
	var batches, devices int
	for _, op := range f.Operations {
		var change *ledger.StatusChange
		switch op := op.(type) {
		case *ledger.BulkRevocation:
			if op.Scope != ledger.ScopeBatch {
				return false
			}
			reasons[op.Reason] = true
			batches++
			continue
		case *ledger.KeepStopped:
			continue
		case *ledger.AdvanceStatus:
			owners[op.Owner] = true
			change = op.Change()
		case *ledger.StatusChange:
			change = op
		default:
			return false
		}
		ofIdentity := change.Scope == ledger.ScopeCertificate || change.Scope == ledger.ScopeKey
		if change.Action != ledger.Revoke || !ofIdentity || change.Invalidity != nil {
			return false
		}
		reasons[change.Reason] = true
		devices++
	}
	return len(reasons) == 1 && len(owners) <= 1 && (batches == 0 || devices == 0)
}
