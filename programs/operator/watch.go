package operator

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/quota"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// statusInterval is the longest time between two reads of the service's status on the ledger.
const statusInterval = 30 * time.Second

// The names of the checks that a ledgerStatus answers.
const (
	keyCheck       = "service_key"     // the key can sign nothing, not even a revocation
	issuanceCheck  = "issuance"        // the organisation, its CA or a quota stops new certificates
	contractsCheck = "contracts"       // a contract that the service calls is missing or paused
	rightsCheck    = "contract_rights" // the key lacks a right or a role in one
)

// A ledgerStatus is what one node reports about the service's key, organisation, CA and contracts.
type ledgerStatus struct {
	faults  map[string]error // by the name of the check that fails
	keyEnds time.Time
	quotas  []daemon.Quota
}

// changesHook returns a hook that counts the log entries that may change what an organisation may do. It keeps no
// records, because the count only tells the service when to read the nodes again.
func changesHook(owner ledger.OrgID, changes *atomic.Uint64) mirror.Hook {
	return mirror.Hook{Name: "changes", Apply: func(_ *mirror.Tx, e *mirror.Entry) error {
		switch e.Args.(type) {
		case *ledger.Vote:
			if e.Op.Effects.Decision == ledger.Approved {
				changes.Add(1)
			}
		case *ledger.BulkRevocation:
			changes.Add(1)
		case *ledger.CA, *ledger.CallRightChange:
			if of := e.Op.Effects.Owner; of != nil && *of == owner {
				changes.Add(1)
			}
		}
		return nil
	}}
}

// watchLedger adds the checks of a ledgerStatus, and the expiry and the quotas of the service key. The checks are
// warnings, because CRLs and OCSP work without what they check. They pass until a node has answered, because the check
// "ledger" covers that.
func (s *Service) watchLedger(cfg *Config, ca *issuingCAs) {
	var status atomic.Pointer[ledgerStatus]
	status.Store(new(ledgerStatus))
	for _, name := range []string{keyCheck, issuanceCheck, contractsCheck, rightsCheck} {
		s.Warning(name, func(context.Context) error { return status.Load().faults[name] })
	}
	s.Quotas(func(context.Context) []daemon.Quota { return status.Load().quotas })
	s.Expires(func(context.Context) []daemon.Expiry {
		return []daemon.Expiry{{Kind: "service_key", At: status.Load().keyEnds}}
	})
	if cfg.Destination != nil {
		return // A frozen service signs nothing for its old ledger, which may not even know its key.
	}
	read := func(ctx context.Context, node *client.Client) (*ledgerStatus, error) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		issuer := ledger.Sum(ca.State().Issuers[0].Chain[0].Raw)
		return readStatus(ctx, node, s.Env.ServiceKey.KeyID(), issuer, cfg.calledContracts(), s.Now())
	}
	s.Go(func(ctx context.Context) {
		const what = "read the service's status on the ledger"
		daemon.Watch(ctx, s.Log, what, statusInterval, s.Env.Changes, func(ctx context.Context) error {
			next, err := askStatus(ctx, s.Env.Ledger, read)
			if err != nil {
				return err
			}
			before := status.Swap(next)
			for name, fault := range next.faults {
				if before.faults[name] == nil {
					s.Log.Error("the ledger will refuse the service", "check", name, "error", fault)
				}
			}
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

// askStatus reads the service's status. Records have no proofs, so a fault counts only if no more nodes deny it than
// report it. Otherwise one member could take the service out of its load balancer.
func askStatus(
	ctx context.Context, c *client.Client, read func(context.Context, *client.Client) (*ledgerStatus, error),
) (*ledgerStatus, error) {
	first, err := read(ctx, c)
	if err != nil {
		return nil, err
	}
	if len(first.faults) == 0 {
		return first, nil
	}
	nodes := c.Each()
	if len(nodes) == 1 {
		return first, nil
	}
	var others []*ledgerStatus
	for _, node := range nodes {
		if status, err := read(ctx, node); err == nil {
			others = append(others, status)
		}
	}
	for name := range maps.Clone(first.faults) {
		deniers := slices.DeleteFunc(slices.Clone(others), func(s *ledgerStatus) bool { return s.faults[name] != nil })
		if 2*len(deniers) > len(others) {
			delete(first.faults, name)
			first.keyEnds = deniers[0].keyEnds
			first.quotas = deniers[0].quotas
		}
	}
	return first, nil
}

// readStatus reads the status of a service key, and of the CA whose certificate has the hash issuer.
func readStatus(
	ctx context.Context, node *client.Client, id, issuer ledger.Hash, contracts []string, now time.Time,
) (*ledgerStatus, error) {
	ctx = client.WithAnnounced(ctx) // The status only feeds probes and metrics.
	get := record.GetterOf(ctx, node)
	key := new(record.RegisteredKey)
	org := new(record.Org)
	if _, err := get.Into(record.KindRegistry, id[:], key); err != nil {
		return nil, err
	}
	if key.Line == nil {
		return &ledgerStatus{faults: map[string]error{keyCheck: errors.New("the service key is not registered")}}, nil
	}
	if _, err := get.Into(record.KindOrg, key.Owner[:], org); err != nil {
		return nil, err
	}

	ca, caKey, err := readCA(get, issuer)
	if err != nil {
		return nil, err
	}
	ofKey, err := quota.OfKey(get, id, key, org.Name, now)
	if err != nil {
		return nil, err
	}
	ofOrg, err := quota.OfOrganisation(get, key.Owner, org, org.Name, now)
	if err != nil {
		return nil, err
	}
	used, err := quota.UsedAllowance(ctx, node, key.Owner, org, now)
	if err != nil {
		return nil, err
	}
	called, err := readContracts(get, id, key, contracts)
	if err != nil {
		return nil, err
	}

	allowance := daemon.Quota{Kind: "organisation_bytes", Name: org.Name, Used: used, Limit: org.Allowance()}
	status := &ledgerStatus{quotas: append(slices.Concat(ofOrg, ofKey), allowance)}
	if key.Line.Expires != 0 {
		status.keyEnds = key.Line.Expires.Time()
	}
	status.faults = map[string]error{
		keyCheck:       checkKey(key, org, now),
		issuanceCheck:  checkIssuance(org, ca, caKey, status.quotas),
		contractsCheck: called.checkAvailable(),
		rightsCheck:    called.checkRights(),
	}
	maps.DeleteFunc(status.faults, func(_ string, fault error) bool { return fault == nil })
	return status, nil
}

// checkIssuance returns the first cause for which the ledger would refuse a certificate from the CA.
func checkIssuance(org *record.Org, ca *record.CA, caKey *record.RegisteredKey, quotas []daemon.Quota) error {
	if err := checkOrganisation(org); err != nil {
		return err
	}
	if err := checkIssuingCA(ca, caKey, org); err != nil {
		return err
	}
	return checkQuotas(quotas)
}

// readCA returns the records of a CA certificate and of its key. They are nil if the CA is not registered.
func readCA(get record.Getter, id ledger.Hash) (*record.CA, *record.RegisteredKey, error) {
	ca := new(record.CA)
	found, err := get.Into(record.KindCA, id[:], ca)
	if err != nil {
		return nil, nil, err
	}
	if !found {
		return nil, nil, nil
	}
	key := new(record.RegisteredKey)
	if _, err := get.Into(record.KindRegistry, ca.Key[:], key); err != nil {
		return nil, nil, err
	}
	return ca, key, nil
}

// followHomeDomain gives the CAs the home domain of the operator's first PLMN, as soon as it has one.
func (s *Service) followHomeDomain(ca *issuingCAs) {
	s.Go(func(ctx context.Context) {
		const what = "read the operator's PLMNs"
		daemon.Watch(ctx, s.Log, what, time.Minute, s.Env.Changes, func(ctx context.Context) error {
			domain, err := readHomeDomain(ctx, s.Env.Ledger, s.Env.Organisation.ID, ca.homeDomain.Load().(string))
			if err != nil {
				return err
			}
			ca.homeDomain.Store(domain)
			return nil
		})
	})
}
