package governance

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// An Update is a change of what an organisation may do, as the flags of "quorate org update" describe it.
type Update struct {
	// Add and Remove are grants: namespaces as TYPE:VALUE, profiles as profile:NAME and roles as role:NAME.
	Add, Remove []string
	// The limits stay as they are if they are nil.
	QuotaDay, QuotaTotal, AllowanceMiB *uint64
}

// IsGrant reports whether text begins like a grant of an [Update].
func IsGrant(text string) bool {
	kind, _, found := strings.Cut(text, ":")
	_, isNamespace := namespaceTypes[kind]
	return found && (isNamespace || kind == "profile" || kind == "role")
}

// Operations returns the encoded operations that apply the update to an organisation, given all namespaces. It leaves
// out what is so already, so a repeated update has no operations.
func (u *Update) Operations(org *client.Organisation, namespaces []client.Namespace) ([][]byte, error) {
	next := org.Organisation
	next.Profiles = slices.Clone(next.Profiles)
	var bodies [][]byte
	grants := slices.Concat(u.Remove, u.Add) // A namespace must end before one that overlaps it begins.
	for i, grant := range grants {
		var body []byte
		var needed bool
		var err error
		add := i >= len(u.Remove)
		switch kind, value, _ := strings.Cut(grant, ":"); {
		case slices.Contains(grants[:i], grant):
			err = fmt.Errorf("%s is named twice", grant)
		case kind == "role":
			err = setRole(&next, value, add)
		case kind == "profile":
			err = setProfile(&next, value, add)
		default:
			body, needed, err = namespaceOperation(org, namespaces, grant, add)
		}
		if err != nil {
			return nil, input.BadFlag(map[bool]string{true: "add", false: "remove"}[add], "%w", err)
		}
		if needed {
			bodies = append(bodies, body)
		}
	}
	if change := u.change(org, &next); change.Granted() {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpOrganisationChange, change))
	}
	if len(bodies) > ledger.MaxProposalBodies {
		return nil, input.Usage(fmt.Errorf("%d changes are too many for one command; make at most %d at a time",
			len(bodies), ledger.MaxProposalBodies))
	}
	return bodies, nil
}

// Grants returns the grants that an organisation has once the update is in effect. Operations must have accepted the
// update.
func (u *Update) Grants(org *client.Organisation, namespaces []client.Namespace) (grants []string) {
	for _, n := range namespaces {
		if n.Owner == org.ID && n.Ended == 0 {
			grants = append(grants, ledger.NamespaceTypeName(n.Type)+":"+n.Value)
		}
	}
	for _, id := range org.Profiles {
		grants = append(grants, "profile:"+input.ProfileName(id))
	}
	for _, role := range ledger.RoleNames(org.Roles) {
		grants = append(grants, "role:"+role)
	}
	for i, grant := range slices.Concat(u.Remove, u.Add) {
		if n, err := ParseNamespace(grant); err == nil { // The ledger pads a PLMN.
			grant = ledger.NamespaceTypeName(n.Type) + ":" + n.Value
		}
		grants = slices.DeleteFunc(grants, func(g string) bool { return g == grant })
		if i >= len(u.Remove) {
			grants = append(grants, grant)
		}
	}
	return slices.Sorted(slices.Values(grants))
}

// change returns the settings that differ from the organisation's. next has the new roles and profiles.
func (u *Update) change(org *client.Organisation, next *ledger.Organisation) *ledger.OrganisationChange {
	day := org.QuotaDay
	total := org.QuotaTotal
	if before, _ := bootstrap.DefaultQuotas(&org.Organisation); before == 0 && day == 0 && total == 0 {
		day, total = bootstrap.DefaultQuotas(next) // It may publish for the first time.
	}
	differing := func(now, implied uint64, given *uint64) *uint64 {
		if given != nil {
			implied = *given
		}
		if implied == now {
			return nil
		}
		return &implied
	}
	c := &ledger.OrganisationChange{
		Organisation: org.ID,
		Roles:        differing(org.Roles, next.Roles, nil),
		QuotaDay:     differing(org.QuotaDay, day, u.QuotaDay),
		QuotaTotal:   differing(org.QuotaTotal, total, u.QuotaTotal),
		AllowanceMiB: differing(org.AllowanceMiB, org.AllowanceMiB, u.AllowanceMiB),
	}
	if !slices.Equal(next.Profiles, org.Profiles) {
		c.Profiles = new(append([]uint64{}, next.Profiles...))
	}
	return c
}

func setRole(org *ledger.Organisation, name string, add bool) error {
	bit, ok := ledger.RoleByName(name)
	if !ok {
		return fmt.Errorf("there is no role %q; use vendor, operator, regulator, relying-party or member", name)
	}
	if add {
		org.Roles |= bit
	} else {
		org.Roles &^= bit
	}
	return nil
}

func setProfile(org *ledger.Organisation, name string, add bool) error {
	p, err := input.ProfileNamed(name)
	if err != nil {
		return err
	}
	switch i := slices.Index(org.Profiles, uint64(p.ID)); {
	case add && i < 0:
		org.Profiles = append(org.Profiles, uint64(p.ID))
	case !add && i >= 0:
		org.Profiles = slices.Delete(org.Profiles, i, i+1)
	}
	return nil
}

// namespaceOperation returns the operation that grants or ends a namespace. needed is false if that has been done.
func namespaceOperation(
	org *client.Organisation, all []client.Namespace, text string, add bool,
) (body []byte, needed bool, _ error) {
	wanted, err := ParseNamespace(text)
	if err != nil {
		return nil, false, err
	}
	ended := false
	for _, n := range all {
		switch {
		case n.Owner != org.ID || n.Type != wanted.Type || n.Value != wanted.Value:
		case n.Ended != 0:
			ended = true
		case add:
			return nil, false, nil
		default:
			end := ledger.NamespaceChange{Namespace: n.ID, Action: ledger.EndNamespace}
			return ledger.EncodeBody(ledger.OpNamespaceChange, end), true, nil
		}
	}
	switch {
	case add:
		wanted.Owner = org.ID
		return ledger.EncodeBody(ledger.OpNamespace, wanted), true, nil
	case ended:
		return nil, false, nil
	}
	return nil, false, fmt.Errorf("%s has no namespace %s; see quorate org namespaces", org.Name, text)
}

// ParseNamespace reads a namespace as TYPE:VALUE, and checks the form of the value. The result has no owner.
func ParseNamespace(text string) (ledger.Namespace, error) {
	kind, value, _ := strings.Cut(text, ":")
	n := ledger.Namespace{Type: namespaceTypes[kind], Value: value}
	if n.Type == ledger.NamespacePLMN {
		n.Value = bootstrap.PaddedPLMN(value)
	}
	if !ledger.ValidNamespace(n.Type, n.Value) {
		return n, fmt.Errorf("%q is not a namespace; write it like dns:example.org, serial:ACME-, plmn:234-15, hardware:1.3.6.1.4.1.32473 or e164:+4477009", text)
	}
	return n, nil
}
