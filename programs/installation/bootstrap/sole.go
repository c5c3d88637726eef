package bootstrap

import (
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// The quotas of a sole member. They only stop a runaway client, because the member shares its log with nobody.
const (
	soleQuotaDay   = 1_000_000
	soleQuotaTotal = 1_000_000_000
)

// Sole describes the only organisation of a new consortium. It is a member with one admin.
type Sole struct {
	Name         string
	DNS          string   // its DNS namespace, and the name of the consortium
	Namespaces   []string // its further DNS namespaces
	Operator     bool
	SerialPrefix string // if not empty, it is a vendor with this namespace and one line key
	LegacyRSA    bool   // it may use RSA keys of 2048 bits
	Keys         string // the directory for the member's seven keys, admin-1.key and line.key

	// Channel is the channel's name. A further channel also has the id and the current members of its main channel,
	// and can be private.
	Channel string
	Main    ledger.Hash
	MainSet *ledger.MemberSet
	Private bool
}

// SoleGenesis generates an organisation's keys, and returns the genesis block of a consortium of which it is the only
// member. The block has the standard contracts, and grants the organisation every profile.
func SoleGenesis(s Sole, now time.Time) ([]byte, error) {
	org := genesisOrg{
		OrgForm: OrgForm{
			Name:         s.Name,
			LegalName:    s.DNS,
			Roles:        []string{"member"},
			AdminsNeeded: 1,
			LegacyRSA:    s.LegacyRSA,
			QuotaDay:     new(uint64(soleQuotaDay)),
			QuotaTotal:   new(uint64(soleQuotaTotal)),
		},
		Admins:      1,
		DNSSuffixes: append([]string{s.DNS}, s.Namespaces...),
	}
	for _, p := range profile.All() {
		org.Profiles = append(org.Profiles, p.Name)
	}
	if s.Operator {
		org.Roles = append(org.Roles, "operator")
	}
	if s.SerialPrefix != "" {
		org.Roles = append(org.Roles, "vendor")
		org.SerialPrefixes = []string{s.SerialPrefix}
		org.LineKeys = 1
	}
	g := genesisFile{
		Consortium:        s.DNS,
		Channel:           s.Channel,
		Private:           s.Private,
		StandardContracts: true,
		Organisations:     []genesisOrg{org},
	}
	if s.MainSet != nil {
		g.Within(s.Main, s.MainSet)
	}
	return g.build(KeySource{Dir: s.Keys, flat: true}, now)
}
