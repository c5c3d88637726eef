package uniting

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// Statuses sends every revocation and suspension to the new ledger. It must succeed before any CA or line key is
// registered there. It can be repeated.
func Statuses(ctx context.Context, cfg Config) error {
	err := cfg.advance(ctx, func(add func(ledger.AdvanceStatus)) error {
		err := cfg.publications(ctx, func(p *record.Publication, status ledger.Status) error {
			if status == ledger.Good {
				return nil
			}
			return cfg.statusesOf(ctx, p, add)
		})
		if err != nil {
			return err
		}

		// A key that reports its own compromise may have had only operator certificates.
		ours := func(user record.KeyUser) bool { return user.Owner == cfg.From }
		err = scan(ctx, cfg.Old, record.KindUnprovenKey, nil, func(id []byte, u *record.UnprovenKey) error {
			if u.Blocklisted && slices.ContainsFunc(u.Users, ours) {
				add(revocation(ledger.ScopeKey, ledger.Hash(id), ledger.KeyCompromise))
			}
			return nil
		})
		if err != nil {
			return err
		}

		if err := cfg.revokedEndorsers(ctx, add); err != nil {
			return err
		}
		return cfg.earlierAdvances(ctx, add)
	})
	if err != nil {
		return fmt.Errorf("sending the revocations and suspensions: %w", err)
	}
	return nil
}

// earlierAdvances adds the statuses in advance of the old ledger. A record's id is a hash, so the target comes from the
// log. A suspension of a key that was lifted has no status in its record any more.
func (cfg *Config) earlierAdvances(ctx context.Context, add func(ledger.AdvanceStatus)) error {
	return scan(ctx, cfg.Old, record.KindAdvance, nil, func(_ []byte, rec *record.Advance) error {
		if rec.Status == nil { // Every published certificate has such a record.
			return nil
		}
		_, args, err := readOperation(ctx, cfg.Old, rec.Status.Cause)
		if err != nil {
			return err
		}
		a, ok := args.(*ledger.AdvanceStatus)
		if !ok {
			return record.ErrBadRecord
		}
		// Once a certificate is published, its publication has the current status.
		if a.Owner == cfg.From && (a.Scope == ledger.ScopeKey || !rec.Used) {
			add(*a)
		}
		return nil
	})
}

// revokedEndorsers adds the line keys, service keys and CA keys that were revoked in bulk, so that no admin registers
// one again by mistake. It spares those in cfg.Keys, whose registration is the caller's decision.
func (cfg *Config) revokedEndorsers(ctx context.Context, add func(ledger.AdvanceStatus)) error {
	reg, err := readRegistry(ctx, cfg.Old, cfg.From)
	if err != nil {
		return err
	}
	for id, k := range reg.keys {
		if k.Countersigned(&reg.org) && cfg.key(id) == nil {
			add(revocation(ledger.ScopeKey, id, ledger.PrivilegeWithdrawn))
		}
	}
	return nil
}

// advance sends the statuses that produce adds. It fails if the new ledger refuses one, unless that has the status
// already, or has published the target. A target that an earlier run has published got its status at that time.
func (cfg *Config) advance(ctx context.Context, produce func(add func(ledger.AdvanceStatus)) error) error {
	send := func(ctx context.Context, statuses []ledger.AdvanceStatus) error {
		bodies := make([][]byte, len(statuses))
		for i, s := range statuses {
			s.Owner = cfg.To
			bodies[i] = ledger.EncodeBody(ledger.OpAdvanceStatus, s)
		}
		codes, err := cfg.operate(ctx, bodies, ledger.EachAlone, cfg.Admins...)
		if err != nil {
			return err
		}
		for i, code := range codes {
			if !done(code) && code != reason.TargetPublished {
				return reason.New(code, "the status of %s %x", statuses[i].Scope, statuses[i].Target)
			}
		}
		return nil
	}
	return inParts(ctx, ledger.OperationsFor(len(cfg.Admins)), produce, send)
}

// statusesOf adds the statuses that keep a publication from being good on the new ledger.
func (cfg *Config) statusesOf(ctx context.Context, p *record.Publication, add func(ledger.AdvanceStatus)) error {
	get := record.GetterOf(ctx, cfg.Old)
	operator, err := record.ReadOperatorCertificate(get, p.LogIndex, get.BulkRevocations)
	if err != nil {
		return err
	}
	if operator != nil {
		return cfg.operatorStatus(ctx, p, operator.EntryStatus, add)
	}
	k, err := readKey(get, p.Key)
	if err != nil {
		return err
	}
	newest := k.Certificates[len(k.Certificates)-1]
	// A stopped key's certificates arrive revoked, and claim no device. Only a status of the key keeps it stopped.
	switch ended := k.Blocklisted || k.Retired || k.Successor != nil || k.Stopped(); {
	case !ended && !isForeign(p):
		// A suspended key takes no further certificates, and the holder of the key may have an unpublished one.
		if own := k.Certificate(p.DER); own.Status == ledger.Suspended && !slices.ContainsFunc(k.Certificates, good) {
			add(statusLike(own.EntryStatus, ledger.ScopeKey, k.KeyID))
		} else if !cfg.expired(p) {
			add(statusLike(own.EntryStatus, ledger.ScopeCertificate, p.TBS))
		}
	case p.LogIndex != newest.LogIndex: // The key's status is sent once, with its newest certificate.
	case k.Blocklisted && slices.ContainsFunc(k.Certificates, compromised):
		add(revocation(ledger.ScopeKey, k.KeyID, ledger.KeyCompromise))
	case ended:
		add(revocation(ledger.ScopeKey, k.KeyID, newest.Reason))
	case newest.Status == ledger.Revoked:
		// A service may publish a foreign device again if it has revoked that itself, or if its key was revoked. A
		// suspended foreign device needs no status here; see publishForeign.
		bulk, err := get.BulkRevocations(newest.Endorser[:])
		if err != nil {
			return err
		}
		isCause := func(b record.BulkRevocation) bool { return b.LogIndex == newest.Cause }
		if newest.Authority != ledger.ByLineKey && !slices.ContainsFunc(bulk, isCause) {
			add(revocation(ledger.ScopeKey, k.KeyID, newest.Reason))
		}
		return nil
	}
	return nil
}

// operatorStatus adds the status of an operator certificate. A revoked one is not published again, so its status has a
// listing. That keeps it on CRLs which are signed without this folder's database.
func (cfg *Config) operatorStatus(
	ctx context.Context, p *record.Publication, old record.EntryStatus, add func(ledger.AdvanceStatus),
) error {
	if cfg.expired(p) {
		return nil
	}
	status := statusLike(old, ledger.ScopeCertificate, p.TBS)
	if old.Status == ledger.Revoked {
		entry, err := cfg.Old.Entry(ctx, p.LogIndex)
		if err != nil {
			return fmt.Errorf("reading log entry %d: %w", p.LogIndex, err)
		}
		cert, err := profile.ParseOperator(ledger.PublishedIn(entry))
		if err != nil {
			return fmt.Errorf("reading the certificate in log entry %d: %w", p.LogIndex, err)
		}
		status.Listing = &ledger.CRLListing{CAKey: p.Endorser, Serial: cert.Serial, NotAfter: p.NotAfter}
	}
	add(status)
	return nil
}

func good(c record.CertificateInfo) bool { return c.Status == ledger.Good }

func compromised(c record.CertificateInfo) bool { return c.Reason == ledger.KeyCompromise }

func revocation(scope ledger.Scope, target ledger.Hash, why uint64) ledger.AdvanceStatus {
	return ledger.AdvanceStatus{Action: ledger.Revoke, Scope: scope, Target: target, Reason: why}
}

// statusLike returns the operation that gives a target the same status as an entry that is not good.
func statusLike(s record.EntryStatus, scope ledger.Scope, target ledger.Hash) ledger.AdvanceStatus {
	if s.Status == ledger.Suspended {
		return ledger.AdvanceStatus{
			Action: ledger.Suspend, Scope: scope, Target: target, Reason: ledger.CertificateHold,
		}
	}
	return revocation(scope, target, s.Reason)
}
