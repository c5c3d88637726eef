package verify_test

import (
	"fmt"
	"os"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

// A site without a network checks a certificate against a snapshot that was carried there. Error handling is omitted.
func ExampleReadSnapshot() {
	const dir = "../testdata/vectors/snapshot-revoked/"
	text, _ := os.ReadFile(dir + "policy")
	policy, _ := tlog.ParsePolicy(text)
	file, _ := os.Open(dir + "status.snapshot")
	defer file.Close()
	trust, _ := verify.NewTrust(policy, time.Now()) // refuses a policy past its expiry
	snapshot, err := verify.ReadSnapshot(trust, file)
	fmt.Println("snapshot of", snapshot.Size, "entries:", err)

	certificate, _ := ca.ReadCertificate(dir + "cert.pem")
	receipt, _ := os.ReadFile(dir + "receipt.tlog-proof")
	published, err := verify.Receipt(trust, receipt, certificate)
	fmt.Println("published at log index", published.LogIndex, err)
	status, err := snapshot.VerifiedStatus(published.LogIndex)
	fmt.Println("status:", status.Status, err)
	now := snapshot.AsOf.Add(time.Hour) // use time.Now() with a recent snapshot
	fmt.Println(verify.Verdict(published, status, certificate, now, 24*time.Hour))
	// Output:
	// snapshot of 1091 entries: <nil>
	// published at log index 1065 <nil>
	// status: revoked <nil>
	// revoked: as of 2026-11-01T13:00:00Z
}

// A gateway checks a certificate with two files, which come from its presenter or from any node. The receipt proves
// that it was published, and the status proof that it was still valid recently. Error handling is omitted.
func ExampleVerdict() {
	const dir = "../testdata/vectors/good/"
	text, _ := os.ReadFile(dir + "policy") // the only trusted input, from the gateway's own disk
	policy, _ := tlog.ParsePolicy(text)
	certificate, _ := ca.ReadCertificate(dir + "cert.pem")
	receipt, _ := os.ReadFile(dir + "receipt.tlog-proof")
	status, _ := os.ReadFile(dir + "status.tlog-proof")

	trust, _ := verify.NewTrust(policy, time.Now()) // refuses a policy past its expiry
	published, err := verify.Receipt(trust, receipt, certificate)
	fmt.Println("published at log index", published.LogIndex, err)
	// also trusts the newer members that the receipt proves
	verified, err := verify.Status(trust.FollowReceipt(receipt), status, published.LogIndex)
	fmt.Println("status:", verified.Status, err)
	now := verified.AsOf.Add(time.Minute) // use time.Now() with a recent proof
	fmt.Println("verdict:", verify.Verdict(published, verified, certificate, now, 10*time.Minute))
	fmt.Println("an hour later:",
		verify.Verdict(published, verified, certificate, now.Add(time.Hour), 10*time.Minute) == nil)
	// Output:
	// published at log index 18 <nil>
	// status: good <nil>
	// verdict: <nil>
	// an hour later: false
}
