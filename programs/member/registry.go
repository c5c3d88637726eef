package member

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/client/relay"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/quota"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// A registry has the quotas and the expiries of a channel's organisations. Nodes report them, because a factory runs no
// daemon. Each item is named CHANNEL/ORGANISATION, so that an organisation cannot add series by registering keys.
type registry struct {
	quotas   []daemon.Quota
	expiries []daemon.Expiry
}

// monitor adds the member's quotas and disks to its metrics.
func (m *Member) monitor() {
	d := m.Daemon
	d.Metrics.MustRegister(newHealthMetrics(m.status, &m.submissions, d.Now))
	d.Metrics.MustRegister(newResponderMetrics(&m.responder.answered))
	if m.cfg.replica == nil { // A replica has nothing that the members lack.
		d.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_backup_timestamp_seconds",
			Help: "When quorate backup last succeeded for this member, or 0 if it never did."}, func() float64 {
			if info, err := os.Stat(filepath.Clean(m.cfg.Data) + BackupSuffix); err == nil {
				return float64(info.ModTime().Unix())
			}
			return 0
		}))
	}
	d.WatchDisk(m.cfg.Data)
	d.Quotas(func(ctx context.Context) []daemon.Quota { return m.readRegistry(ctx).quotas })
}

// expiries lists what expires at a node that serves clients.
func (m *Member) expiries(ctx context.Context) []daemon.Expiry {
	items := m.readRegistry(ctx).expiries
	if r := m.responder.current.Load(); r != nil {
		items = append(items, r.expiries()...)
	}
	return items
}

// warnings returns the warnings for the node's /readyz.
func (m *Member) warnings() map[string]string { return m.Daemon.ExpiryWarnings() }

// BackupSuffix turns the path of a data directory into that of an empty file, which each backup writes again.
const BackupSuffix = ".backed-up"

func (m *Member) readRegistry(ctx context.Context) (r registry) {
	if n := m.status.running(); n != nil {
		err := r.read(ctx, n, m.channel.Name, m.cfg.Now())
		if err != nil && !errors.Is(err, ledger.ErrStopping) && !errors.Is(err, context.Canceled) {
			m.cfg.Log.Warn("cannot read the quotas and expiries for the metrics", "err", err)
		}
	}
	return r
}

// read adds the items of the channel. It leaves out what has expired or is revoked, because that stays on the ledger.
func (r *registry) read(ctx context.Context, reader Node, channel string, now time.Time) error {
	get := record.GetterOf(ctx, reader)
	orgs := map[ledger.OrgID]*record.Org{}
	name := func(org *record.Org) string { return channel + "/" + org.Name }

	// The organisations are read first. The later passes skip every record whose owner is not in orgs.
	err := eachRecord(ctx, reader, record.KindOrg, func(id []byte, org *record.Org) error {
		if org.State != ledger.OrgActive {
			return nil
		}
		orgs[ledger.OrgID(id)] = org
		quotas, err := quota.OfOrganisation(get, ledger.OrgID(id), org, name(org), now)
		if err != nil {
			return err
		}
		r.quotas = append(r.quotas, quotas...)
		return nil
	})
	if err != nil {
		return err
	}
	for id, org := range orgs {
		quotas, err := quota.OfAllowances(ctx, reader, id, org, name(org), now)
		if err != nil {
			return err
		}
		r.quotas = append(r.quotas, quotas...)
	}

	var rec record.Channel
	if _, err := get.Into(record.KindChannel, nil, &rec); err != nil {
		return err
	}
	leader := daemon.Quota{Kind: "leader_bytes", Name: channel, Limit: state.ProposerAllowance}
	for _, wasted := range rec.Wasted {
		leader.Used = max(leader.Used, wasted.At(ledger.MillisOf(now), leader.Limit))
	}
	r.quotas = append(r.quotas, leader)
	chunks, err := relay.Needed(ctx, reader, now)
	if err != nil {
		return err
	}
	for _, chunk := range chunks {
		r.expiries = append(r.expiries, daemon.Expiry{
			Kind:      "imported_devices",
			Name:      channel,
			At:        (chunk.AsOf + ledger.ImportLifetime).Time(),
			Automatic: true,
		})
	}

	cas := map[ledger.OrgID][]*record.CA{}
	keys := map[ledger.OrgID]map[ledger.Hash]*record.RegisteredKey{}
	lastCA := map[*record.Org]int64{} // A CA that has a successor needs no attention.
	err = eachRecord(ctx, reader, record.KindCA, func(_ []byte, ca *record.CA) error {
		cas[ca.Owner] = append(cas[ca.Owner], ca)
		keys[ca.Owner] = map[ledger.Hash]*record.RegisteredKey{}
		if org := orgs[ca.Owner]; org != nil && ca.NotAfter > now.Unix() {
			lastCA[org] = max(lastCA[org], ca.NotAfter)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for org, end := range lastCA {
		r.expiries = append(r.expiries, daemon.Expiry{Kind: "registered_ca", Name: name(org), At: time.Unix(end, 0)})
	}
	err = eachRecord(ctx, reader, record.KindRegistry, func(id []byte, key *record.RegisteredKey) error {
		if own := keys[key.Owner]; own != nil {
			own[ledger.Hash(id)] = key
		}
		org := orgs[key.Owner]
		if org == nil || key.Line != nil && (key.Countersigned(org) || !key.Line.InForce(ledger.MillisOf(now))) {
			return nil
		}
		if key.Line != nil && key.Line.Expires != 0 {
			r.expiries = append(r.expiries, daemon.Expiry{
				Kind: "registered_key",
				Name: name(org),
				At:   key.Line.Expires.Time(),
			})
		}
		quotas, err := quota.OfKey(get, ledger.Hash(id), key, name(org), now)
		if err != nil {
			return err
		}
		r.quotas = append(r.quotas, quotas...)
		return nil
	})
	if err != nil {
		return err
	}
	for id, org := range orgs {
		r.quotas = append(r.quotas, quota.OfCAs(org, cas[id], keys[id], name(org), now)...)
	}
	return nil
}

// eachRecord decodes all records of a kind.
func eachRecord[T any](
	ctx context.Context, reader record.Reader, kind record.Kind, f func(key []byte, value *T) error,
) error {
	for rec, err := range reader.Records(ctx, kind, nil, nil) {
		if err != nil {
			return err
		}
		value := new(T)
		if err := ledger.Decode(rec.Value, value); err != nil {
			return err
		}
		if err := f(rec.Key, value); err != nil {
			return err
		}
	}
	return nil
}
