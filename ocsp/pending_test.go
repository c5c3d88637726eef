package ocsp

import (
	"fmt"
	"testing"
	"time"

	second "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
)

// TestPendingRevocationIsShownAtOnce runs two of four members, so that nothing is ordered. Both must report an accepted
// revocation as certificateHold, also after a restart, and a member that was down must learn of it. The certificate is
// good again if the revocation expires, and revoked at all members once it is final.
func TestPendingRevocationIsShownAtOnce(t *testing.T) {
	testtier.Soak(t)
	m := newMemberCluster(t, 33)
	m.Stop("ca-c")
	m.Stop("ca-d")
	await := func(name string, want, reason int) {
		t.Helper()
		m.until(fmt.Sprintf("%s answers %d, reason %d", name, want, reason), func() bool {
			got := m.ask(name)
			return got.Status == want && (want == second.Good || got.RevocationReason == reason)
		})
	}
	revoke := func(nonce uint64, signers ...string) {
		// The members must finish it without a waiting client.
		go m.Node("ca-a").Submit(m.ctx, m.change(nonce, ledger.Revoke, ledger.Superseded, signers...))
	}
	revoke(1, "acme-cells/line") // a line key may only suspend, so this never becomes pending
	revoke(2, "acme-cells/admin-1", "acme-cells/admin-2")
	await("ca-a", second.Revoked, second.CertificateHold)
	await("ca-b", second.Revoked, second.CertificateHold)
	since, _, _ := m.Node("ca-a").RevocationPending(m.ctx, m.logIndex)
	m.Withheld = time.Second
	m.restart("ca-a", "ca-b")
	for _, name := range []string{"ca-a", "ca-b"} {
		again, _, _ := m.Node(name).RevocationPending(m.ctx, m.logIndex)
		got := m.ask(name)
		if got.Status != second.Revoked || got.RevocationReason != second.CertificateHold ||
			name == "ca-a" && again.UnixMilli() != since.UnixMilli() {
			t.Errorf("%s after a restart: status %d, reason %d, since %v; before: %v",
				name, got.Status, got.RevocationReason, again, since)
		}
	}
	m.ahead = 2 * time.Hour
	for _, name := range m.Names() {
		m.SetClock(name, m.ahead)
	}
	await("ca-a", second.Good, 0)
	await("ca-b", second.Good, 0)
	m.Stop("ca-b")
	delete(m.at, "ca-b")
	revoke(4, "acme-cells/admin-1", "acme-cells/admin-2")
	await("ca-a", second.Revoked, second.CertificateHold)
	m.Start("ca-b")
	await("ca-b", second.Revoked, second.CertificateHold)
	revoke(3, "acme-cells/admin-1", "acme-cells/admin-2")
	await("ca-b", second.Revoked, second.CertificateHold)
	m.Start("ca-c", "ca-d")
	for _, name := range m.Names() {
		await(name, second.Revoked, second.Superseded)
	}
}
