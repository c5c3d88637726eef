package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/quota"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// keyInterval is the time between two reads of the service key's status.
const keyInterval = 30 * time.Second

// A keyStatus is what one node reports about the service key.
type keyStatus struct {
	unusable error // why the key cannot issue certificates, or nil
	rights   error // what the key lacks in the contracts that the service calls, or nil
	ends     time.Time
	quotas   []daemon.Quota
}

func (k *keyStatus) faulty() bool { return k.unusable != nil || k.rights != nil }

// watchServiceKey adds the checks "service_key" and "contract_rights", and the expiry and the quotas of the key. The
// checks pass until a node has answered, because the check "ledger" covers that.
func (s *Service) watchServiceKey(cfg *Config) {
	var status atomic.Pointer[keyStatus]
	status.Store(new(keyStatus))
	s.Check("service_key", func(context.Context) error { return status.Load().unusable })
	s.Check("contract_rights", func(context.Context) error { return status.Load().rights })
	s.Quotas(func(context.Context) []daemon.Quota { return status.Load().quotas })
	s.Expires(func(context.Context) []daemon.Expiry {
		return []daemon.Expiry{{Kind: "service_key", At: status.Load().ends}}
	})
	s.Go(func(ctx context.Context) {
		daemon.Every(ctx, s.Log, "read the status of the service key", keyInterval, func(ctx context.Context) error {
			next, err := s.askKeyStatus(ctx, cfg.calledContracts())
			if err != nil {
				return err
			}
			if fault := cmp.Or(next.unusable, next.rights); fault != nil && !status.Load().faulty() {
				s.Log.Error("the ledger will refuse the service key", "error", fault)
			}
			status.Store(next)
			return nil
		})
	})
}

// calledContracts returns the standard contracts that the service and its enabled components call.
func (c *Config) calledContracts() (names []string) {
	enabled := func(name string) bool { return !slices.Contains(c.Disabled, name) }
	if !enabled("persons") { // The other identity components need this one.
		return []string{"audit"}
	}
	names = []string{"audit", "persons", "consent", "numbers"}
	if enabled(signin.Name) && c.Components[signin.Name] != nil {
		names = append(names, "apps", "endpoints")
	}
	for _, name := range []string{"credentials", "match"} {
		if enabled(name) {
			names = append(names, name)
		}
	}
	return names
}

// askKeyStatus reads the key's status. Records have no proofs, so a fault counts only if no more nodes deny it than
// report it. Otherwise one member could take the service out of its load balancer.
func (s *Service) askKeyStatus(ctx context.Context, contracts []string) (*keyStatus, error) {
	read := func(from recordSource) (*keyStatus, error) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		return readKeyStatus(record.GetterOf(ctx, from), s.Env.ServiceKey.KeyID(), contracts, s.Now())
	}
	first, err := read(s.Env.Ledger)
	if err != nil || !first.faulty() {
		return first, err
	}
	nodes, err := s.Env.Ledger.PerNode()
	var good []*keyStatus
	faults := 0
	for _, node := range nodes {
		if status, err := read(node); err == nil && status.faulty() {
			faults++
		} else if err == nil {
			good = append(good, status)
		}
	}
	if len(good) > faults {
		return good[0], nil
	}
	return first, err
}

type recordSource interface {
	Records(ctx context.Context, kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error]
}

func readKeyStatus(get record.Getter, id ledger.Hash, contracts []string, now time.Time) (*keyStatus, error) {
	key, org := new(record.RegisteredKey), new(record.Org)
	if _, err := get.Into(record.KindRegistry, id[:], key); err != nil || key.Line == nil {
		return &keyStatus{unusable: errors.New("the service key is not registered")}, err
	}
	if _, err := get.Into(record.KindOrg, key.Owner[:], org); err != nil {
		return nil, err
	}
	status := &keyStatus{unusable: checkKey(key, org, now)}
	if key.Line.Expires != 0 {
		status.ends = key.Line.Expires.Time()
	}
	ofKey, keyErr := quota.OfKey(get, id, key, org.Name, now)
	ofOrg, orgErr := quota.OfOrganisation(get, key.Owner, org, org.Name, now)
	status.quotas = append(ofKey, ofOrg...)
	missing, err := missingRights(get, id, key, contracts)
	if len(missing) > 0 {
		status.rights = fmt.Errorf("the service key lacks %s", strings.Join(missing, " and "))
	}
	return status, errors.Join(keyErr, orgErr, err)
}

// checkKey returns why the ledger refuses the certificates that a registered key issues, or nil.
func checkKey(key *record.RegisteredKey, org *record.Org, now time.Time) error {
	switch {
	case key.Countersigned(org):
		return errors.New("the service key is revoked")
	case !key.Line.InForce(ledger.MillisOf(now)):
		return errors.New("the service key is outside its validity period")
	case key.Line.Rights&ledger.RightIssue == 0:
		return errors.New("the service key lacks the right issue")
	case org.State != ledger.OrgActive:
		return errors.New("the organisation is not active")
	}
	return nil
}

// missingRights describes the call rights and the roles that a key lacks in those of the contracts that are deployed.
func missingRights(
	get record.Getter, id ledger.Hash, key *record.RegisteredKey, contracts []string,
) (missing []string, _ error) {
	for _, name := range contracts {
		var right record.CallRight
		var roles []record.Appointment
		_, rightErr := get.Into(record.KindCallRight, record.CallRightKey(id, name), &right)
		_, rolesErr := get.Into(record.KindRoles, record.RolesKey(name, id, key.Owner), &roles)
		var lacks string
		switch {
		case rightErr != nil || rolesErr != nil:
			return nil, errors.Join(rightErr, rolesErr)
		case key.Line.Rights&ledger.RightCall == 0 || !right.Granted:
			lacks = "the right to call " + name
		case !slices.ContainsFunc(roles, func(a record.Appointment) bool { return a.Role == access.Role }):
			lacks = "the role " + access.Role + " in " + name
		default:
			continue
		}
		if deployed, err := record.ReadContract(get, name); err != nil {
			return nil, err
		} else if deployed != nil {
			missing = append(missing, lacks)
		}
	}
	return missing, nil
}
