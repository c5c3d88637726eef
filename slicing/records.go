package slicing

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
)

// The prefixes of the records that this package keeps in the verified view.
const (
	keyRevision  = "r" // the index of the last entry that changed one of the other records
	keyValue     = "v" // a key of the contract: its value
	keyRevoked   = "k" // the id of a key or an organisation: its bulk revocations, as a list of revocationRecord
	keyEnded     = "e" // the id of an organisation: the time at which the members voted to end it
	keyOwner     = "o" // the id of a service key or a CA's key: a keyRecord
	keyCreated   = "i" // a key of the contract: the log index of the call that first wrote it
	keyCA        = "c" // the SHA-256 of a CA certificate: a caRecord
	keyNamespace = "n" // the id of a PLMN's namespace: a namespaceRecord
	keyProposal  = "p" // the index of an undecided proposal: a proposalRecord
)

// A keyRecord describes the first registration of a key.
type keyRecord struct {
	Owner ledger.OrgID
	Index uint64
}

// A revocationRecord is a bulk revocation. It disables the keys that were registered before Index, and ends the links
// that they have signed since From.
type revocationRecord struct {
	From, Index uint64
	Time        ledger.Millis
}

type caRecord struct {
	Owner      ledger.OrgID
	Namespaces []ledger.OrgID // those that its registration lists
	Follows    bool           // it covers every PLMN of its owner
}

// A namespaceRecord names a PLMN's owner. The log records when a change of owner is approved, but not whether it then
// takes effect. The PLMN therefore has no owner from the approval until a CA's registration lists it after the
// activation delay.
type namespaceRecord struct {
	Value string
	Owner ledger.OrgID
	Due   ledger.Millis
}

type proposalRecord struct {
	Delay   ledger.Millis
	Created map[ledger.OrgID]namespaceRecord
	Changed []ledger.OrgID
	Ended   []ledger.OrgID // organisations
}

func key(prefix string, id []byte) []byte { return append([]byte(prefix), id...) }

// A getter returns the value of a key, or nil.
type getter func(key []byte) ([]byte, error)

// recordsOf returns the getter for the records in a state.
func recordsOf(s *mirror.State) getter {
	return func(key []byte) ([]byte, error) { return s.Get(Name, key) }
}

// load decodes a record into v and reports whether it exists.
func load(get getter, key []byte, v any) (bool, error) {
	value, err := get(key)
	if err != nil {
		return false, err
	}
	if value == nil {
		return false, nil
	}
	return true, cbor.Unmarshal(value, v)
}

// A recorder applies one log entry.
type recorder struct {
	*mirror.Tx
	entry *mirror.Entry
}

// record is the view's hook. It keeps the contract's values, and the facts of the PKI on which they depend.
func record(tx *mirror.Tx, e *mirror.Entry) error {
	r := recorder{tx, e}
	if w := e.Write; w != nil && w.Contract == Name {
		if w.Previous == 0 {
			if err := r.put(key(keyCreated, w.Key), w.Call); err != nil {
				return err
			}
		}
		return r.set(key(keyValue, w.Key), w.Value)
	}
	if e.Op == nil {
		return nil
	}
	effects := &e.Op.Effects
	for _, bulkRevocation := range effects.BulkRevocations {
		if err := r.revoke(bulkRevocation); err != nil {
			return err
		}
	}
	switch op := e.Args.(type) {
	case *ledger.LineKey:
		return r.registerKey(op.Owner, op.SPKI)
	case *ledger.CA:
		return r.registerCA(op)
	case *ledger.Namespace:
		if op.Type == ledger.NamespacePLMN && len(effects.Namespaces) == 1 {
			return r.put(key(keyNamespace, effects.Namespaces[0][:]), namespaceRecord{Value: op.Value, Owner: op.Owner})
		}
	case *ledger.NamespaceChange:
		return r.disown(op.Namespace, effects.Time)
	case *ledger.Propose:
		return r.propose(op)
	case *ledger.Vote:
		if effects.Decision == ledger.Approved {
			return r.approve(op.Proposal)
		}
	}
	return nil
}

// set stores a value, or deletes the key if the value is empty.
func (r recorder) set(key, value []byte) error {
	if err := r.Set([]byte(keyRevision), binary.BigEndian.AppendUint64(nil, r.entry.Index)); err != nil {
		return err
	}
	if len(value) == 0 {
		return r.Delete(key)
	}
	return r.Set(key, value)
}

func (r recorder) put(key []byte, v any) error {
	value, err := cbor.Marshal(v)
	if err != nil {
		return err
	}
	return r.set(key, value)
}

func (r recorder) revoke(b ledger.BulkRevocationEffect) error {
	var list []revocationRecord
	if _, err := load(r.Get, key(keyRevoked, b.Target), &list); err != nil {
		return err
	}
	list = append(list, revocationRecord{From: b.From, Index: r.entry.Index, Time: r.entry.Op.Effects.Time})
	return r.put(key(keyRevoked, b.Target), list)
}

// registerKey records a key's owner. The log records when the end of an organisation is approved, but not whether that
// proposal then fails. Only an active organisation can register a key, so a registration proves such a failure.
func (r recorder) registerKey(owner ledger.OrgID, spki []byte) error {
	if err := r.set(key(keyEnded, owner[:]), nil); err != nil {
		return err
	}
	id := ledger.Sum(spki)
	earlier, err := r.Get(key(keyOwner, id[:]))
	if err != nil {
		return err
	}
	if earlier != nil {
		return nil
	}
	return r.put(key(keyOwner, id[:]), keyRecord{Owner: owner, Index: r.entry.Index})
}

func (r recorder) registerCA(ca *ledger.CA) error {
	authority, err := profile.ParseAuthority(ca.Certificate)
	if err != nil {
		return fmt.Errorf("reading a registered CA: %w", err)
	}
	if err := r.registerKey(ca.Owner, authority.SPKI); err != nil {
		return err
	}
	if _, err := r.Organisation(ca.Owner); err != nil {
		return err
	}
	for _, id := range ca.Namespaces {
		var n namespaceRecord
		found, err := load(r.Get, key(keyNamespace, id[:]), &n)
		if err != nil {
			return err
		}
		if found && r.entry.Op.Effects.Time > n.Due {
			n.Owner = ca.Owner // the members have just checked that
			if err := r.put(key(keyNamespace, id[:]), n); err != nil {
				return err
			}
		}
	}
	hash := ledger.Sum(ca.Certificate)
	return r.put(key(keyCA, hash[:]), caRecord{ca.Owner, ca.Namespaces, ca.Coverage != ledger.ListedNamespaces})
}

// disown records that a namespace ends or gets a new owner.
func (r recorder) disown(id ledger.OrgID, due ledger.Millis) error {
	var n namespaceRecord
	found, err := load(r.Get, key(keyNamespace, id[:]), &n)
	if err != nil {
		return err
	}
	if !found {
		return nil
	}
	return r.put(key(keyNamespace, id[:]), namespaceRecord{Value: n.Value, Due: max(due, n.Due)})
}

func proposalKey(index uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(keyProposal), index)
}

func (r recorder) propose(p *ledger.Propose) error {
	members := r.entry.Op.Effects.Members
	if len(members) == 0 {
		return nil
	}
	pending := proposalRecord{Delay: p.Delay, Created: map[ledger.OrgID]namespaceRecord{}}
	for i, body := range p.Bodies {
		_, args, _ := ledger.ParseBody(body) // a body that does not parse has no effect
		switch op := args.(type) {
		case *ledger.Namespace:
			if op.Type == ledger.NamespacePLMN {
				id := ledger.RecordID(ledger.ProposalSeed(p.Nonce, members[0]), uint16(i))
				pending.Created[id] = namespaceRecord{Value: op.Value, Owner: op.Owner}
			}
		case *ledger.NamespaceChange:
			pending.Changed = append(pending.Changed, op.Namespace)
		case *ledger.OrganisationChange:
			if op.State != nil && *op.State == ledger.OrgEnded {
				pending.Ended = append(pending.Ended, op.Organisation)
			}
		}
	}
	if len(pending.Created)+len(pending.Changed)+len(pending.Ended) == 0 {
		return nil
	}
	return r.put(proposalKey(r.entry.Index), pending)
}

func (r recorder) approve(proposal uint64) error {
	var p proposalRecord
	found, err := load(r.Get, proposalKey(proposal), &p)
	if err != nil {
		return err
	}
	if !found {
		return nil
	}
	for _, id := range p.Ended { // Such a proposal has no activation delay.
		if err := r.put(key(keyEnded, id[:]), r.entry.Op.Effects.Time); err != nil {
			return err
		}
	}
	for id, n := range p.Created {
		if err := r.put(key(keyNamespace, id[:]), n); err != nil {
			return err
		}
	}
	for _, id := range p.Changed {
		if err := r.disown(id, r.entry.Op.Effects.Time+p.Delay); err != nil {
			return err
		}
	}
	return r.Delete(proposalKey(proposal))
}

// revocationsOf returns the bulk revocations that have disabled a key, alone or with its organisation. The end of the
// organisation counts as one that reaches back to the start of the log.
func revocationsOf(s *mirror.State, id []byte) ([]revocationRecord, error) {
	get := recordsOf(s)
	var k keyRecord
	if _, err := load(get, key(keyOwner, id), &k); err != nil {
		return nil, err
	}
	var all []revocationRecord
	for _, target := range [][]byte{id, k.Owner[:]} {
		var list []revocationRecord
		if _, err := load(get, key(keyRevoked, target), &list); err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(list, func(r revocationRecord) bool { return r.Index < k.Index })...)
	}
	var end revocationRecord
	ended, err := load(get, key(keyEnded, k.Owner[:]), &end.Time)
	if err != nil {
		return nil, err
	}
	if ended {
		all = append(all, end)
	}
	return all, nil
}

// readAnchors returns the anchors that the PKI still supports.
func readAnchors(s *mirror.State) (anchors []*Anchor, err error) {
	for record, err := range s.Scan(Name, []byte(keyValue+"anchor/")) {
		if err != nil {
			return nil, fmt.Errorf("reading an anchor: %w", err)
		}
		var stored struct {
			PLMN         string   `cbor:"plmn"`
			Organisation string   `cbor:"organisation"`
			CA           []byte   `cbor:"ca"`
			Above        [][]byte `cbor:"above"`
		}
		if err := cbor.Unmarshal(record.Value, &stored); err != nil {
			return nil, fmt.Errorf("reading an anchor: %w", err)
		}
		// One operator's bad certificate must not stop the others' traffic.
		a := &Anchor{
			Organisation: stored.Organisation,
			Hash:         ledger.Sum(stored.CA),
			Chain:        validChain(stored.CA, stored.Above),
		}
		if a.PLMN, err = ParsePLMN(stored.PLMN); err != nil || len(a.Chain) == 0 {
			continue
		}
		ok, err := supported(s, a)
		if err != nil {
			return nil, err
		}
		if ok {
			anchors = append(anchors, a)
		}
	}
	return anchors, nil
}

// validChain parses a CA certificate and those above it, for as long as each has issued the one before.
func validChain(ca []byte, above [][]byte) (chain []*x509.Certificate) {
	for _, der := range slices.Concat([][]byte{ca}, above) {
		c, err := x509.ParseCertificate(der)
		if err != nil || checkChain(append(chain, c)) != nil {
			break
		}
		chain = append(chain, c)
	}
	return chain
}

// supported reports whether the PLMN's owner added an anchor and has registered its CA for the PLMN, and whether that
// CA's key is still enabled.
func supported(s *mirror.State, a *Anchor) (bool, error) {
	var ca caRecord
	found, err := load(recordsOf(s), key(keyCA, a.Hash[:]), &ca)
	if err != nil {
		return false, err
	}
	if !found || s.Organisation(ca.Owner) != a.Organisation {
		return false, nil
	}
	keyID := ledger.Sum(a.Chain[0].RawSubjectPublicKeyInfo)
	revocations, err := revocationsOf(s, keyID[:])
	if err != nil {
		return false, err
	}
	if len(revocations) > 0 {
		return false, nil
	}
	for record, err := range s.Scan(Name, []byte(keyNamespace)) {
		if err != nil {
			return false, err
		}
		var n namespaceRecord
		if err := cbor.Unmarshal(record.Value, &n); err != nil {
			return false, err
		}
		listed := slices.ContainsFunc(ca.Namespaces, func(id ledger.OrgID) bool {
			return bytes.HasSuffix(record.Key, id[:])
		})
		if n.Value == a.PLMN.Network().namespace() && n.Owner == ca.Owner && (listed || ca.Follows) {
			return true, nil
		}
	}
	return false, nil
}

// readLinks returns the links for which wanted is true, without their terms.
func readLinks(s *mirror.State, wanted func(*Link) bool) (links []*Link, err error) {
	type party struct {
		PLMN         string `cbor:"plmn"`
		Organisation string `cbor:"organisation"`
		Key          []byte `cbor:"key"`
	}
	for record, err := range s.Scan(Name, []byte(keyValue+"link/")) {
		if err != nil {
			return nil, fmt.Errorf("reading a link: %w", err)
		}
		var stored struct {
			ID          ID       `cbor:"id"`
			Visited     party    `cbor:"visited"`
			Home        party    `cbor:"home"`
			Created     int64    `cbor:"created"`
			Stopped     int64    `cbor:"stopped"`
			Ended       bool     `cbor:"ended"`
			SuspendedBy []string `cbor:"suspended_by"`
		}
		if err := cbor.Unmarshal(record.Value, &stored); err != nil {
			return nil, fmt.Errorf("reading a link: %w", err)
		}
		l := &Link{
			ID:          stored.ID,
			Created:     time.Unix(stored.Created, 0).UTC(),
			Ended:       stored.Ended,
			SuspendedBy: stored.SuspendedBy,
			Visited:     Party{PLMN(stored.Visited.PLMN), stored.Visited.Organisation},
			Home:        Party{PLMN(stored.Home.PLMN), stored.Home.Organisation},
		}
		if !wanted(l) {
			continue
		}
		if stored.Stopped != 0 {
			l.stop(time.Unix(stored.Stopped, 0))
		}
		var created uint64
		if _, err := load(recordsOf(s), key(keyCreated, record.Key[len(keyValue):]), &created); err != nil {
			return nil, err
		}
		for _, signer := range [][]byte{stored.Visited.Key, stored.Home.Key} {
			revocations, err := revocationsOf(s, signer)
			if err != nil {
				return nil, err
			}
			for _, r := range revocations {
				if r.From <= created {
					l.Ended = true
					l.stop(r.Time.Time())
				}
			}
		}
		links = append(links, l)
	}
	return links, nil
}
