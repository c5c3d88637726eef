package state

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// A registry holds in memory the small records that validation needs all the time, such as organisations, namespaces
// and keys. States share a registry, and copy it before they change it.
type registry struct {
	orgs       map[ledger.OrgID]*record.Org
	namespaces map[ledger.OrgID]*record.GrantedNamespace
	keys       map[ledger.Hash]*record.RegisteredKey
	proposals  map[uint64]*record.Proposal  // open and waiting proposals, by log index
	cas        map[ledger.Hash]*record.CA   // by SHA-256 of the certificate
	caKeys     map[ledger.Hash]ledger.OrgID // the owner of each CA key, by key id
	named      map[nameKey][]ledger.OrgID   // the active namespaces by name and by owner
	sets       []*memberSet                 // past and current sets, oldest first; copied on write
	next       *memberSet                   // the set that the current block introduces, or nil
	past       *ledger.MemberHistory        // history of sets
	announced  *ledger.MemberHistory        // history of next; nil if next is nil
	admission  *Admission                   // the newest, or nil
	book       ruleBook                     // admission rules
	crashes    crashBook
}

// A memberSet is a parsed member set with its record.
type memberSet struct {
	*ledger.MemberSet
	record.StoredMemberSet
	governance map[ledger.Hash]uint64 // member numbers by governance key id
}

func newMemberSet(r record.StoredMemberSet) (*memberSet, error) {
	m, err := ledger.ParseMemberSet(r.Document)
	if err != nil {
		return nil, fmt.Errorf("reading a stored member set: %w", err)
	}
	s := &memberSet{MemberSet: m, StoredMemberSet: r, governance: map[ledger.Hash]uint64{}}
	for _, x := range m.Members {
		s.governance[ledger.Sum(x.Keys[ledger.KeyGovernance])] = x.Number
	}
	return s, nil
}

func newRegistry() *registry {
	return &registry{
		orgs:       map[ledger.OrgID]*record.Org{},
		namespaces: map[ledger.OrgID]*record.GrantedNamespace{},
		keys:       map[ledger.Hash]*record.RegisteredKey{},
		proposals:  map[uint64]*record.Proposal{},
		cas:        map[ledger.Hash]*record.CA{},
		caKeys:     map[ledger.Hash]ledger.OrgID{},
		named:      map[nameKey][]ledger.OrgID{},
		past:       ledger.NewMemberHistory(),
		book:       ruleBook{},
		crashes:    newCrashBook(),
	}
}

func (r *registry) clone() *registry {
	return &registry{maps.Clone(r.orgs), maps.Clone(r.namespaces), maps.Clone(r.keys), maps.Clone(r.proposals),
		maps.Clone(r.cas), maps.Clone(r.caKeys), maps.Clone(r.named), r.sets, r.next, r.past, r.announced,
		r.admission, r.book.clone(), r.crashes.clone()}
}

// addMemberSet makes m the current member set.
func (r *registry) addMemberSet(m *memberSet) {
	r.sets = append(slices.Clip(r.sets), m)
	var all []*ledger.MemberSet
	for _, s := range r.sets {
		all = append(all, s.MemberSet)
	}
	r.past = ledger.NewMemberHistory(all...)
}

// newestSet returns the current member set.
func (r *registry) newestSet() *memberSet { return r.sets[len(r.sets)-1] }

// memberKey reports whether a key belongs to a past, current or announced member.
func (r *registry) memberKey(id ledger.Hash) bool {
	return r.past.Has(id) || r.announced != nil && r.announced.Has(id)
}

// signer returns the registered key with the given id if it may sign transactions, and otherwise nil.
func (r *registry) signer(id ledger.Hash) *record.RegisteredKey {
	if k := r.keys[id]; k != nil && k.Role != record.KeyRoleRetired && k.Role != record.KeyRoleCA {
		return k
	}
	return nil
}

// admins counts how many of the signers are admin keys of an organisation.
func (r *registry) admins(org ledger.OrgID, signers []ledger.Hash) (n uint64) {
	for _, id := range signers {
		if k := r.keys[id]; k != nil && k.Role == record.KeyRoleAdmin && k.Owner == org {
			n++
		}
	}
	return n
}

// countMembers returns the number of current members whose governance keys signed. Each member has one
// such key, and the signers are distinct.
func (r *registry) countMembers(signers []ledger.Hash) (n uint64) {
	for _, id := range signers {
		if _, ok := r.newestSet().governance[id]; ok {
			n++
		}
	}
	return n
}

// ownNames returns the namespaces that entitle a line key to a certificate's device serial, DNS names, home domain and
// hardware type.
func (r *registry) ownNames(
	line *ledger.LineKey, prof *profile.Profile, cert *profile.Certificate,
) ([]ledger.OrgID, *reason.Error) {
	var used []ledger.OrgID
	use := func(id ledger.OrgID) {
		if !slices.Contains(used, id) {
			used = append(used, id)
		}
	}
	covered := func(kind uint64, covers func(*ledger.Namespace) bool) bool {
		for _, id := range r.namespacesOf(line, kind) {
			ns := r.activeNamespace(id)
			if ns == nil || ns.Owner != line.Owner || ns.Type != kind || !covers(&ns.Namespace) {
				continue
			}
			use(id)
			return true
		}
		return false
	}
	if serial := cert.DeviceSerial; prof.DeviceSerial || serial != "" {
		if !covered(ledger.NamespaceSerial, func(n *ledger.Namespace) bool { return cert.SerialHasPrefix(n.Value) }) {
			return nil, reason.New(reason.SerialNotOwned, "%q", serial)
		}
		if len(line.Ranges) > 0 &&
			!slices.ContainsFunc(line.Ranges, func(g ledger.Range) bool { return inRange(serial, g) }) {
			return nil, reason.New(reason.SerialOutOfRange, "%q", serial)
		}
	}
	ownDNS := func(name string) bool {
		id, ns := r.dnsNamespace(name)
		if ns == nil || ns.Owner != line.Owner || !line.Covers(ns.Type, id) {
			return false
		}
		use(id)
		return true
	}
	for _, name := range cert.DNSNames {
		if !ownDNS(name) {
			return nil, reason.New(reason.NameNotOwned, "%q", name)
		}
	}
	for _, name := range cert.OtherHosts() {
		if !ownDNS(name) {
			return nil, reason.New(reason.NameNotOwned, "%q, a host name in the commonName, a URI or an SRVName", name)
		}
	}
	if prof.HomeDomain && !ownDNS(cert.HomeDomainName()) {
		return nil, reason.New(reason.NameNotOwned, "home domain %q", cert.HomeDomainName())
	}
	if hwType, ok := cert.HardwareType(); ok {
		if !covered(ledger.NamespaceHardware, func(n *ledger.Namespace) bool {
			return ledger.WithinArc(hwType.String(), n.Value)
		}) {
			return nil, reason.New(reason.HardwareTypeNotOwned, "%s", hwType)
		}
	}
	if len(used) > ledger.MaxNamespaces {
		return nil, reason.New(reason.NameNotOwned, "the names lie in %d namespaces, but the limit is %d",
			len(used), ledger.MaxNamespaces)
	}
	return used, nil
}

// ambiguousOwner reports whether another organisation could also publish a self-issued certificate. DNS names and
// hardware types have one owner each, but several organisations may own a serial prefix. The first of them to see the
// certificate, such as the leader, could take its key permanently.
func (r *registry) ambiguousOwner(owner ledger.OrgID, cert *profile.Certificate) bool {
	if _, typed := cert.HardwareType(); typed || len(cert.DNSNames) > 0 {
		return false
	}
	return r.anySerialOwner(cert.DeviceSerial, func(other ledger.OrgID) bool { return other != owner })
}

// plmnDomains returns the DNS domains of a PLMN, which is six digits: the MCC and the padded MNC. Its operator owns the
// names in the corresponding domain of 3gppnetwork.org (3GPP TS 23.003 clause 28.2). It also owns those in
// pub.3gppnetwork.org, which phones use to find its gateways from the Internet (clauses 19.4.2.9 and 28.3.2.2).
func plmnDomains(plmn string) []string {
	own := "mnc" + plmn[3:] + ".mcc" + plmn[:3]
	return []string{own + ".3gppnetwork.org", own + ".pub.3gppnetwork.org"}
}

// inRange reports whether a serial is the range's prefix followed by a decimal number within the range. Leading zeros
// are allowed.
func inRange(serial string, g ledger.Range) bool {
	digits, ok := strings.CutPrefix(serial, g.Prefix)
	if !ok || digits == "" || len(digits) > 18 || strings.Trim(digits, "0123456789") != "" {
		return false
	}
	n, err := strconv.ParseUint(digits, 10, 64)
	return err == nil && g.Low <= n && n <= g.High
}
