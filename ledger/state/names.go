package state

import (
	"math"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// This file finds the active namespaces that cover a name. A contract pays a fixed price for a search, so its cost
// must depend only on the name.

// A nameKey is a key of the index of active namespaces. Its kind is a type of namespace. It has a value or an owner.
type nameKey struct {
	kind  uint64
	value string
	owner ledger.OrgID
}

// namespacesBelow is the kind of a nameKey that lists the DNS namespaces below a private domain.
const namespacesBelow = math.MaxUint64

// nameKeys returns the keys under which the index lists a namespace.
func nameKeys(n *ledger.Namespace) []nameKey {
	keys := []nameKey{{kind: n.Type, value: n.Value}}
	switch n.Type {
	case ledger.NamespaceSerial, ledger.NamespaceHardware:
		keys = append(keys, nameKey{kind: n.Type, owner: n.Owner})
	case ledger.NamespaceDNS:
		_, parent, _ := strings.Cut(n.Value, ".")
		for strings.Contains(parent, ".") && profile.PrivateName(parent) {
			keys = append(keys, nameKey{kind: namespacesBelow, value: parent})
			_, parent, _ = strings.Cut(parent, ".")
		}
	case ledger.NamespacePLMN:
		for _, domain := range plmnDomains(n.Value) {
			keys = append(keys, nameKey{kind: ledger.NamespaceDNS, value: domain})
		}
	}
	return keys
}

// setListed adds an id to the list under a key, or removes it. Other states share the list, so setListed copies it. It
// sorts it, so that a state loaded from disk has the same order.
func setListed(lists map[nameKey][]ledger.OrgID, key nameKey, id ledger.OrgID, listed bool) {
	list := slices.DeleteFunc(slices.Clone(lists[key]), func(x ledger.OrgID) bool { return x == id })
	if listed {
		list = append(list, id)
		slices.SortFunc(list, compareIDs)
	}
	lists[key] = list
	if len(list) == 0 {
		delete(lists, key)
	}
}

func compareIDs(a, b ledger.OrgID) int { return slices.Compare(a[:], b[:]) }

// namespacesOf returns the namespaces to search for a line key's serial or hardware type. A list in the key's
// registration may also have namespaces of other types, and some that its owner has lost.
func (r *registry) namespacesOf(line *ledger.LineKey, kind uint64) []ledger.OrgID {
	if line.Coverage == ledger.AllNamespaces {
		return r.named[nameKey{kind: kind, owner: line.Owner}]
	}
	return line.Namespaces
}

// dnsNamespace returns the active namespace that covers a DNS name. The record is nil if there is none.
func (r *registry) dnsNamespace(name string) (ledger.OrgID, *record.GrantedNamespace) {
	for more := true; more; _, name, more = strings.Cut(name, ".") {
		if ids := r.named[nameKey{kind: ledger.NamespaceDNS, value: name}]; len(ids) > 0 {
			return ids[0], r.namespaces[ids[0]] // a domain has one active namespace at most
		}
	}
	return ledger.OrgID{}, nil
}

// anyOwner reports whether match is true for the owner of an active namespace that is listed under a key.
func (r *registry) anyOwner(key nameKey, match func(owner ledger.OrgID) bool) bool {
	return slices.ContainsFunc(r.named[key], func(id ledger.OrgID) bool { return match(r.namespaces[id].Owner) })
}

// anySerialOwner reports whether match is true for the owner of an active prefix of a serial.
func (r *registry) anySerialOwner(serial string, match func(owner ledger.OrgID) bool) bool {
	for n := range min(len(serial), ledger.MaxSerialPrefix) {
		if r.anyOwner(nameKey{kind: ledger.NamespaceSerial, value: serial[:n+1]}, match) {
			return true
		}
	}
	return false
}
