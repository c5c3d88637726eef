package integration

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

// TestNodeCannotWithholdReport lets a node drop the report of a leaked key, and answer first that the key is already
// revoked. The node can prove that, because the vendor has revoked the key. But the device's independent activation
// ends only with the key's own report, so that must still reach the honest node. Until it has, no command may succeed.
func TestNodeCannotWithholdReport(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	for range 8 { // A command that stops too early gets its report through by luck, about once in five tries.
		withholdReport(t, n)
	}
}

func withholdReport(t *testing.T, n *devnettest.Net) {
	l := newLot(t, n)
	l.submit()
	keys := " --signer " + filepath.Join(n.Dir, "orgs", "op-one")
	operator := keys + "/admin-1.key" + keys + "/admin-2.key"
	l.want(0, "device transfer --to op-one $ADMINS $D/first/cert.pem"+operator)
	l.want(0, "device activate --independent --key $D/first/key.pem $D/first/cert.pem"+operator)
	l.want(0, "cert revoke --reason keyCompromise $ADMINS $D/first/cert.pem")

	proxy := testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0])))
	dropping := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/transactions") {
			problem.Write(w, reason.New(reason.AlreadyRevoked, ""))
			return
		}
		proxy.ServeHTTP(w, r)
	})
	alone := httptest.NewServer(dropping)
	defer alone.Close()
	const report = "cert revoke --signer $D/first/key.pem"
	const reportWithCertificate = report + " --reason keyCompromise $D/first/cert.pem"
	l.nodes = alone.URL
	l.want(3, report, "already revoked, reported by "+alone.URL+" (unverified)")
	l.want(1, reportWithCertificate, "may have dropped the report")

	// The device's history is the last thing that the command reads from a node.
	answered := make(chan struct{})
	hasAnswered := sync.OnceFunc(func() { close(answered) })
	dishonest := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		dropping.ServeHTTP(w, r)
		if strings.Contains(r.URL.Path, "/history/") {
			hasAnswered()
		}
	}))
	defer dishonest.Close()
	honest := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-answered:
			proxy.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}))
	defer honest.Close()

	l.nodes = dishonest.URL + "," + honest.URL
	l.want(0, report, "verified at log index")

	// The report has changed only the activation, whose status now proves it.
	l.nodes = n.Nodes[0]
	l.want(0, report, "already revoked (verified)")
	l.want(0, reportWithCertificate, "already revoked")
}
