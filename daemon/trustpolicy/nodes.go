package trustpolicy

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
)

// nodesSuffix follows the name of the renewed policy in that of the file with the members' announcements.
const nodesSuffix = ".nodes"

// guardedTransport returns the transport for announced URLs. The client has its own limits on time and size.
func guardedTransport(p outbound.Policy) http.RoundTripper {
	return outbound.New(outbound.Config{Policy: p, MaxBody: math.MaxInt64}).Transport
}

// loadNodes gives the saved announcements to the client. They were verified before they were saved. A missing or
// damaged file has none, and the next renewal replaces it.
func (k *Keeper) loadNodes() {
	if k.cfg.Copy != "" {
		raw, _ := input.ReadSmall(k.cfg.Copy+nodesSuffix, ledger.MaxAnnouncementBytes)
		k.announced, _ = ledger.ParseAnnouncements(raw)
		k.client.Nodes().SetAnnounced(k.announced)
	}
}

// AddNodes adds announcements that a trusted program has verified, such as a node in the same folder. Of one member's
// announcements, the newest counts. The next renewal drops those that no current member has signed.
func (k *Keeper) AddNodes(list []ledger.Announcement) {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := slices.Concat(k.announced, list)
	slices.SortFunc(all, func(a, b ledger.Announcement) int {
		return cmp.Or(cmp.Compare(a.Member, b.Member), cmp.Compare(b.Time, a.Time))
	})
	k.setNodes(slices.CompactFunc(all, func(a, b ledger.Announcement) bool { return a.Member == b.Member }))
}

// CheckNodes lets the client decide whether it needs the announced nodes. It then asks one node for the announced URLs,
// and renews the policy if they have changed. A command calls it before its first request, so that it knows a new
// member after one run.
func (k *Keeper) CheckNodes(ctx context.Context) {
	if k.Expired() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	k.mu.Lock()
	known := k.announced
	k.mu.Unlock()
	k.client.Nodes().Check(ctx)
	if k.client.Nodes().Changed(ctx, known) {
		k.mu.Lock()
		k.asked = time.Time{}
		k.mu.Unlock()
		_ = k.renew(ctx, CommandWait) // It logs what matters, and the next call tries again.
	}
}

// StandIns calls [Keeper.CheckNodes], and returns a client for each announced node that is then in use, by member.
func (k *Keeper) StandIns(ctx context.Context) map[string]*client.Client {
	k.CheckNodes(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()
	nodes := map[string]*client.Client{}
	for _, one := range k.client.Each()[len(k.cfg.Client.Nodes):] {
		i := slices.IndexFunc(k.announced, func(a ledger.Announcement) bool { return a.URL == one.Nodes().URLs()[0] })
		nodes[k.announced[i].Member] = one
	}
	return nodes
}

// learnNodes updates the announcements from the nodes, and drops those that no member of set has signed.
func (k *Keeper) learnNodes(ctx context.Context, set *ledger.MemberSet) {
	list, _ := k.client.Nodes().Announcements(ctx, set, k.announced) // A replica has none, which is no fault.
	k.setNodes(list)
}

// setNodes gives announcements to the client, and has the next renewal save them.
func (k *Keeper) setNodes(list []ledger.Announcement) {
	if !bytes.Equal(ledger.EncodeAnnouncements(list), ledger.EncodeAnnouncements(k.announced)) {
		k.announced = list
		k.unsaved = true
		k.client.Nodes().SetAnnounced(list)
	}
}
