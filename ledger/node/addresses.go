package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/wire"
)

const pathAddresses = "/peer/1/addresses"

// ReadAnnouncements returns the peer addresses that the node of a data directory has stored, including its own, sorted
// by member. It does not verify them, and the node may be running. It returns none if the node has stored none. The
// error wraps layout.ErrDamaged if the file has invalid content.
func ReadAnnouncements(fsys vfs.FS, dir string) ([]ledger.Announcement, error) {
	name := path.Join(dir, layout.Addresses)
	raw, err := durablefs.Read(fsys, name, ledger.MaxAnnouncementBytes)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case errors.Is(err, durablefs.ErrTooLarge):
		return nil, fmt.Errorf("%w: %w", layout.ErrDamaged, err)
	case err != nil:
		return nil, err
	}
	list, err := ledger.ParseAnnouncements(raw)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", layout.ErrDamaged, name, err)
	}
	return list, nil
}

// An announcer exchanges the announced addresses with every other member once a second, and stores them. The network
// decides which ones to keep. These requests also show the network who is reachable.
type announcer struct {
	cfg    *Config
	tasks  *tasks
	roster *roster
	peers  *peers

	// One goroutine owns these fields.
	stored  []byte                 // the content of the file
	sending map[string]*sync.Mutex // locked while a request to that member is in progress
	warned  bool                   // the last round failed
}

// start gives the stored addresses to the network, and starts the exchange. It needs no part but the roster, so that a
// recovering member can find its peers.
func (a *announcer) start() error {
	stored, err := ReadAnnouncements(a.cfg.FS, a.cfg.Dir)
	switch {
	case errors.Is(err, layout.ErrDamaged):
		a.cfg.Log.Warn("ignoring the stored peer addresses", "err", err)
	case err != nil:
		return err
	default:
		a.stored = ledger.EncodeAnnouncements(stored)
	}
	a.cfg.Network.Restore(stored)
	a.round()
	a.tasks.start(func() {
		for sleep(a.tasks.ctx, peer.ContactInterval, nil) {
			a.round()
		}
		a.report(a.store())
	})
	return nil
}

// round brings this member's announcement and the file up to date, and contacts each member.
func (a *announcer) round() {
	announceErr := a.cfg.Network.Announce()
	storeErr := a.store() // The peers' announcements are stored even if this member cannot sign its own.
	a.report(errors.Join(announceErr, storeErr))
	for _, member := range a.roster.others() {
		if a.sending[member] == nil {
			a.sending[member] = new(sync.Mutex)
		}
		a.tasks.startAlone(a.sending[member], func() {
			if err := a.exchangeWith(a.tasks.ctx, member); err != nil {
				a.cfg.Log.Debug("cannot exchange addresses with peer", "peer", member, "err", err)
			}
		})
	}
}

// report logs the first of a series of errors. The next round tries again.
func (a *announcer) report(err error) {
	if err != nil && !a.warned {
		a.cfg.Log.Warn("cannot sign or store peer addresses", "err", err)
	}
	a.warned = err != nil
}

// store writes the announcements if they have changed. A member that keeps changing its address therefore causes one
// write in each round at most.
func (a *announcer) store() error {
	raw := ledger.EncodeAnnouncements(a.cfg.Network.Announcements())
	if bytes.Equal(raw, a.stored) {
		return nil
	}
	if err := durablefs.Replace(a.cfg.FS, path.Join(a.cfg.Dir, layout.Addresses), raw); err != nil {
		return err
	}
	a.stored = raw
	return nil
}

// exchangeWith sends all announcements to a member, and learns from those in its answer.
func (a *announcer) exchangeWith(ctx context.Context, member string) error {
	ctx, cancel := context.WithTimeout(ctx, peerPostTimeout)
	defer cancel()
	ours := ledger.EncodeAnnouncements(a.cfg.Network.Announcements())
	theirs, err := a.peers.post(ctx, member, pathAddresses, ours, ledger.MaxAnnouncementBytes)
	if err != nil {
		return err
	}
	return a.peers.learnAddresses(theirs)
}

// fetchAddresses learns the addresses that the node at a peer's address knows. The request tells nothing, because that
// node is not authenticated.
func (p *peers) fetchAddresses(ctx context.Context, peer string) error {
	raw, err := p.getUnauthenticated(ctx, peer, pathAddresses, ledger.MaxAnnouncementBytes)
	if err != nil {
		return err
	}
	return p.learnAddresses(raw)
}

// learnAddresses passes an encoded list of announcements to the network.
func (p *peers) learnAddresses(raw []byte) error {
	list, err := ledger.ParseAnnouncements(raw)
	if err != nil {
		return err
	}
	p.cfg.Network.Learn(list)
	return nil
}

// serveAddresses returns the announcements that this node keeps.
func (api *peerAPI) serveAddresses(w http.ResponseWriter, _ *http.Request) {
	_, _ = w.Write(ledger.EncodeAnnouncements(api.cfg.Network.Announcements())) // the peer asks again
}

// exchangeAddresses learns from a peer's announcements, and answers with this node's. Each peer has one request at a
// time, because each announcement may cost a signature check.
func (api *peerAPI) exchangeAddresses(w http.ResponseWriter, r *http.Request) {
	leave, err := api.announcing.Take(peer.SenderOf(r.Context()))
	if err != nil {
		refusePeer(w, fmt.Errorf("%w: %w", ledger.ErrBusy, err))
		return
	}
	defer leave()
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, ledger.MaxAnnouncementBytes))
	if err != nil {
		refusePeer(w, err)
		return
	}
	if err := api.peers.learnAddresses(raw); err != nil {
		refusePeer(w, err)
		return
	}
	api.serveAddresses(w, r)
}

// Peers returns the announcements of the members of the newest member set, and says which of them are unreachable. A
// candidate's address is left out, because it is no concern of clients.
func (m *Member) Peers() wire.Peers {
	out := wire.Peers{Announcements: []wire.Announcement{}, Reachability: m.cfg.Network.Reachability()}
	members := m.roster.sets.Load().newest.Names()
	for _, a := range m.cfg.Network.Announcements() {
		if slices.Contains(members, a.Member) {
			out.Announcements = append(out.Announcements, wire.Announcement{
				Member: a.Member, Address: a.Address, URL: a.URL, Time: a.Time, Signature: a.Signature,
			})
		}
	}
	return out
}
