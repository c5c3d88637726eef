package operator

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// This file decides from the ledger's records what the ledger will refuse the service. Anybody can read these errors
// in /readyz, and the records are public too.

// checkKey returns why the ledger refuses everything that a registered service key signs, or nil.
func checkKey(key *record.RegisteredKey, org *record.Org, now time.Time) error {
	const next = "register another with quorate org key register --kind service"
	switch {
	case key.Countersigned(org):
		return errors.New("the service key is revoked; " + next)
	case !key.Line.InForce(ledger.MillisOf(now)):
		return errors.New("the service key is outside its validity period; " + next)
	case key.Line.Rights&ledger.RightIssue == 0:
		return errors.New("the service key lacks the right issue; " + next)
	}
	return nil
}

// checkOrganisation returns why the ledger refuses an organisation's certificates although it has quota left, or nil.
func checkOrganisation(org *record.Org) error {
	switch org.State {
	case ledger.OrgActive:
		return nil
	case ledger.OrgSuspended:
		return fmt.Errorf(`%s is suspended; set its state to "active" with quorate gov propose`, org.Name)
	}
	return fmt.Errorf("%s has ended, and can never issue again", org.Name)
}

// checkIssuingCA returns why the ledger refuses the certificates of a CA, or nil. ca is nil if the CA is not
// registered. key is the record of the CA's key.
func checkIssuingCA(ca *record.CA, key *record.RegisteredKey, org *record.Org) error {
	switch {
	case ca == nil:
		return errors.New("the issuing CA is not registered; run quorate org ca register")
	case key.Countersigned(org):
		return errors.New("the issuing CA is revoked; replace it with quorate authority issuer add")
	case ca.Retired():
		return errors.New("the issuing CA is retired; run quorate org ca register, or choose another with quorate authority issuer default")
	}
	return nil
}

// checkQuota returns an error that names the next step if a quota that the service needs to issue has no room.
func checkQuota(q daemon.Quota) error {
	const tomorrow = ", or wait until 00:00 UTC"
	var what, next, wait string
	switch q.Kind {
	case "organisation_daily":
		what = "the daily quota of " + q.Name
		next = "raise it with quorate org update --quota-day"
		wait = tomorrow
	case "organisation_total":
		what = "the total quota of " + q.Name
		next = "raise it with quorate org update --quota-total"
	case "key_daily":
		what = "the service key's daily quota"
		next = "register a key with a higher --quota-day"
		wait = tomorrow
	case "key_total":
		what = "the service key's total quota"
		next = "register a key with a higher --quota-total"
	}
	switch {
	case what == "" || q.Used < q.Limit:
		return nil
	case q.Limit == 0:
		return fmt.Errorf("%s is 0; %s", what, next)
	}
	return fmt.Errorf("%s is used up; %s%s", what, next, wait)
}

// checkQuotas returns the first result of checkQuota that is not nil. A limit that waiting cannot lift comes first, so
// that the advice is never to wait in vain.
func checkQuotas(quotas []daemon.Quota) (daily error) {
	for _, q := range quotas {
		switch err := checkQuota(q); {
		case err == nil:
		case q.Limit == 0 || !strings.HasSuffix(q.Kind, "_daily"):
			return err
		case daily == nil:
			daily = err
		}
	}
	return daily
}

// A contractStatus lists what keeps a service key from calling contracts.
type contractStatus struct {
	missing, paused []string // names of contracts
	lacks           []string // descriptions of call rights and roles
}

// readContracts reads the status of the named contracts, and of a key's rights in those that are deployed.
func readContracts(
	get record.Getter, id ledger.Hash, key *record.RegisteredKey, contracts []string,
) (s contractStatus, _ error) {
	for _, name := range contracts {
		deployed, err := record.ReadContract(get, name)
		if err != nil {
			return s, err
		}
		var right record.CallRight
		if _, err := get.Into(record.KindCallRight, record.CallRightKey(id, name), &right); err != nil {
			return s, err
		}
		var roles []record.Appointment
		if _, err := get.Into(record.KindRoles, record.RolesKey(name, id, key.Owner), &roles); err != nil {
			return s, err
		}
		switch {
		case deployed == nil:
			s.missing = append(s.missing, name)
		case deployed.Paused:
			s.paused = append(s.paused, name)
		case key.Line.Rights&ledger.RightCall == 0 || !right.Granted:
			s.lacks = append(s.lacks, "the right to call "+name)
		case !slices.ContainsFunc(roles, func(a record.Appointment) bool { return a.Role == access.Role }):
			s.lacks = append(s.lacks, "the role "+access.Role+" in "+name)
		}
	}
	return s, nil
}

// checkAvailable returns an error if a contract is missing or paused.
func (s contractStatus) checkAvailable() error {
	var faults []string
	if len(s.missing) > 0 {
		faults = append(faults, "not deployed: "+strings.Join(s.missing, ", ")+"; run quorate contract deploy NAME")
	}
	if len(s.paused) > 0 {
		faults = append(faults, "paused: "+strings.Join(s.paused, ", ")+"; run quorate contract pause --resume NAME")
	}
	if len(faults) == 0 {
		return nil
	}
	return errors.New(strings.Join(faults, "; "))
}

// checkRights returns an error if the key lacks a call right or a role.
func (s contractStatus) checkRights() error {
	if len(s.lacks) == 0 {
		return nil
	}
	return fmt.Errorf("the service key lacks %s", strings.Join(s.lacks, " and "))
}
