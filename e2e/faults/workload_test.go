//go:build e2e

package faults

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A workload simulates a factory that publishes, an owner that revokes and relying parties that check statuses. It
// records every result that they receive.
type workload struct {
	c      *cluster
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu          sync.Mutex // guards the fields below
	published   []*trackedCert
	revoked     int
	unknown     int
	histories   int // checked histories, one per certificate
	operations  int // operations in those histories
	newestReads int // reads of the newest state among those operations
}

// A trackedCert is a published certificate and the results that clients received for it.
type trackedCert struct {
	der            []byte
	found          *client.Found
	revocationSent bool         // A client has tried to revoke it.
	revoked        bool         // A client has received proof of the revocation.
	seen           map[int]bool // the members that have reported it as revoked
}

func newWorkload(c *cluster) *workload {
	l := &workload{c: c}
	l.ctx, l.cancel = context.WithCancel(c.ctx)
	return l
}

func (l *workload) start() {
	for w := range 2 {
		l.wg.Go(func() { l.publish(w) })
	}
	l.wg.Go(l.revoke)
	l.wg.Go(l.ask)
	l.wg.Go(l.runHistories)
}

// awaitProgress waits until at least one more certificate is published.
func (l *workload) awaitProgress() {
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.published)
	}
	for before := count(); count() == before; {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-l.ctx.Done():
			l.c.t.Fatal("timed out waiting for another publication")
		}
	}
}

func (l *workload) stop() {
	l.cancel()
	l.wg.Wait()
}

// client returns a client for the member first. If all is set, the client falls back to the other members.
func (l *workload) client(first int, all bool) *client.Client {
	p, err := input.ReadPolicy(filepath.Join(l.c.dir, bootstrap.PolicyName))
	if err != nil {
		l.c.t.Error(err)
		return nil
	}
	var urls []string
	for i := range l.c.members {
		if all || i == 0 {
			urls = append(urls, l.c.members[(first+i)%len(l.c.members)].url)
		}
	}
	cl, err := client.New(client.Config{Nodes: urls, Policy: p, Wait: 20 * time.Second})
	if err != nil {
		l.c.t.Error(err)
	}
	return cl
}

// rest pauses between two requests. It returns false once the workload has stopped.
func (l *workload) rest() bool {
	select {
	case <-time.After(20 * time.Millisecond):
		return true
	case <-l.ctx.Done():
		return false
	}
}

// publish generates and publishes devices until the workload stops.
func (l *workload) publish(worker int) {
	signer, _, err := input.ReadSigner(filepath.Join(l.c.dir, "orgs", "acme-cells", "line.key"))
	if err != nil {
		l.c.t.Error(err)
		return
	}
	cl := l.client(worker, true)
	for n := 0; l.rest(); n++ {
		var items []client.Item
		for k := range 3 {
			der, err := newDevice(fmt.Sprintf("ACME-%d%07d%d", worker+1, n, k))
			if err != nil {
				l.c.t.Error(err)
				return
			}
			items = append(items, client.Item{Name: "device", DER: der})
		}
		channel, err := cl.Channel(l.ctx)
		if err != nil {
			l.countUnknown()
			continue
		}
		out, err := (&client.Publisher{Client: cl, Signer: signer, Profile: 1, Now: time.Now}).Publish(l.ctx,
			channel, items)
		if err != nil {
			l.countUnknown()
			continue
		}
		l.mu.Lock()
		for i, o := range out {
			switch {
			case o.Err != nil:
				l.unknown++
			case o.Code != reason.Accepted:
				l.c.t.Errorf("a new certificate was refused: %s", o.Code)
			default:
				l.published = append(l.published, &trackedCert{der: items[i].DER, found: o.Found, seen: map[int]bool{}})
			}
		}
		l.mu.Unlock()
	}
}

func (l *workload) countUnknown() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unknown++
}

func newDevice(serial string) ([]byte, error) {
	p, _ := profile.ByName("small-cell")
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		return nil, err
	}
	name, err := ca.DefaultName(serial, "acme-cells.example")
	if err != nil {
		return nil, err
	}
	return ca.SelfIssue(ca.SelfIssueConfig{
		Profile: p, Key: key, Serial: serial, Organisation: "acme-cells", DNSNames: []string{name},
		NotBefore: time.Now().Truncate(time.Second), Rand: rand.Reader,
	})
}

// pick returns a random published certificate if fits accepts it, and otherwise nil. It calls fits with the lock held,
// so fits may modify the certificate.
func (l *workload) pick(fits func(*trackedCert) bool) *trackedCert {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.published) == 0 {
		return nil
	}
	if x := l.published[mathrand.IntN(len(l.published))]; fits(x) {
		return x
	}
	return nil
}

// revoke revokes random published certificates, each at most once.
func (l *workload) revoke() {
	signers, err := input.ReadSigners([]string{
		filepath.Join(l.c.dir, "orgs", "acme-cells", "admin-1.key"),
		filepath.Join(l.c.dir, "orgs", "acme-cells", "admin-2.key"),
	})
	if err != nil {
		l.c.t.Error(err)
		return
	}
	cl := l.client(2, true)
	for l.rest() {
		x := l.pick(func(x *trackedCert) bool {
			again := x.revocationSent
			x.revocationSent = true
			return !again
		})
		if x == nil {
			continue
		}
		cert, err := profile.Parse(x.der)
		if err != nil {
			l.c.t.Error(err)
			return
		}
		change := ledger.StatusChange{
			Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(cert.SPKI),
			LogIndex: &x.found.LogIndex, Reason: ledger.KeyCompromise,
		}
		done, err := cl.Change(l.ctx, []client.StatusChange{{StatusChange: change, Of: x.found.LogIndex}},
			time.Now(), signers...)
		l.mu.Lock()
		switch {
		case err != nil || done[0].Err != nil:
			l.unknown++
		case done[0].Code != reason.Accepted || done[0].Status.Status != ledger.Revoked:
			l.c.t.Errorf("a revocation was refused: %s", done[0].Code)
		default:
			x.revoked = true
			l.revoked++
		}
		l.mu.Unlock()
	}
}

// ask reads statuses from single members. A member that has reported a revocation must never report good again.
func (l *workload) ask() {
	for l.rest() {
		x := l.pick(func(*trackedCert) bool { return true })
		if x == nil {
			continue
		}
		i := mathrand.IntN(len(l.c.members))
		l.mu.Lock()
		seen := x.seen[i]
		l.mu.Unlock()
		ctx, cancel := context.WithTimeout(l.ctx, time.Second)
		st, err := l.client(i, false).VerifiedStatus(ctx, x.found.LogIndex)
		cancel()
		if err != nil {
			continue // The member is down or lagging.
		}
		if seen && st.Status != ledger.Revoked {
			l.c.t.Errorf("%s reported log index %d as revoked, and now reports %s",
				l.c.members[i].name, x.found.LogIndex, st.Status)
		}
		l.mu.Lock()
		if st.Status == ledger.Revoked && !x.revocationSent {
			l.c.t.Errorf("%s reports log index %d as revoked, but no client revoked it",
				l.c.members[i].name, x.found.LogIndex)
		}
		x.seen[i] = x.seen[i] || st.Status == ledger.Revoked
		l.mu.Unlock()
	}
}

// check verifies that every member confirms every result that a client received.
func (l *workload) check() {
	l.c.awaitSameHeight()
	p, err := input.ReadPolicy(filepath.Join(l.c.dir, bootstrap.PolicyName))
	if err != nil {
		l.c.t.Fatal(err)
	}
	for _, x := range l.published {
		if _, err := verify.Receipt(p, x.found.Receipt, x.der); err != nil {
			l.c.t.Fatalf("a receipt that a client received does not verify: %v", err)
		}
	}
	for i, m := range l.c.members {
		cl := l.client(i, false)
		for part := range slices.Chunk(l.published, ledger.MaxOperations) { // A long run publishes more than one batch.
			l.checkAt(m.name, cl, part)
		}
	}
}

// checkAt verifies one batch of certificates at one member.
func (l *workload) checkAt(name string, cl *client.Client, part []*trackedCert) {
	var ders [][]byte
	var indexes []uint64
	for _, x := range part {
		ders, indexes = append(ders, x.der), append(indexes, x.found.LogIndex)
	}
	places, err := cl.Lookup(l.c.ctx, ders, func(*verify.Epoch) error { return nil })
	if err != nil {
		l.c.t.Fatalf("%s: %v", name, err)
	}
	statuses, err := cl.VerifiedStatuses(l.c.ctx, indexes, slices.Max(indexes))
	if err != nil {
		l.c.t.Fatalf("%s: %v", name, err)
	}
	for i, x := range part {
		if f := places[i].Found; f == nil || f.LogIndex != x.found.LogIndex {
			l.c.t.Fatalf("%s does not have log index %d: %v", name, x.found.LogIndex, places[i].Err)
		}
		st := statuses[x.found.LogIndex]
		if x.revoked && st.Status != ledger.Revoked || !x.revocationSent && st.Status != ledger.Good {
			l.c.t.Fatalf("%s reports %s for log index %d; revocation acknowledged: %v",
				name, st.Status, x.found.LogIndex, x.revoked)
		}
	}
}
