package integration

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// A lot is a batch of acme-cells with the board ACME-NAME, which the test acts on, and an ordinary one.
type lot struct {
	t         *testing.T
	net       *devnettest.Net
	nodes     string
	dir, name string
	key       string // the file of the board's current key
}

// newLot publishes the ordinary board, and then adds the other one to the file.
func newLot(t *testing.T, n *devnettest.Net) *lot {
	l := &lot{t: t, net: n, nodes: n.Nodes[0], dir: t.TempDir(), name: rand.Text()[:10]}
	l.want(0, "device new --org acme-cells --serial $S-PLAIN --out $D/plain")
	l.want(0, "batch import --org acme-cells $LINE --out $D/lot.batch $D/plain/cert.pem")
	l.submit()
	l.newKey("first")
	l.want(0, "batch import --org acme-cells $LINE --out $D/lot.batch $D/first/cert.pem")
	testkit.Check(t, os.WriteFile(l.expand("$D/board.csv"), []byte(l.expand("serial\n$S\n")), 0o600))
	return l
}

func (l *lot) expand(text string) string {
	keys := "--signer " + filepath.Join(l.net.Dir, "orgs", "acme-cells")
	admins := keys + "/admin-1.key " + keys + "/admin-2.key"
	return strings.NewReplacer("$D", l.dir, "$S", "ACME-"+l.name, "$LINE", keys+"/line.key", "$ADMINS", admins,
		"$COUNTERSIGNERS", strings.ReplaceAll(admins, "--signer", "--countersigner")).Replace(text)
}

func (l *lot) run(line string) (int, string) {
	args := strings.Fields(l.expand(line))
	if !regexp.MustCompile(`^\w+ (new|import|remove|prove) `).MatchString(line) {
		args = append(args, "--node", l.nodes, "--policy", l.net.Policy)
	}
	return cli.Execute(l.t.Context(), tree.New(), args...)
}

// want runs a command, which must have an exit code and print some texts.
func (l *lot) want(exit int, line string, texts ...string) {
	l.t.Helper()
	code, out := l.run(line)
	if code != exit {
		l.t.Errorf("%s: exit code %d, want %d:\n%s", line, code, exit, out)
	}
	for _, text := range texts {
		if !strings.Contains(out, l.expand(text)) {
			l.t.Errorf("%s does not print %q:\n%s", line, text, out)
		}
	}
}

func (l *lot) submit() { l.want(0, "batch submit $LINE $D/lot.batch") }

func (l *lot) newKey(name string) {
	l.want(0, "device new --org acme-cells --serial $S --out $D/"+name)
	l.key = l.expand("$D/" + name + "/key.pem")
}

// certify returns the file of a new certificate for the board's current key.
func (l *lot) certify() string {
	p, _ := profile.ByName("small-cell")
	der := testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{
		Profile: p, Key: testkit.Must(keystore.Open(l.key)), Serial: l.expand("$S"),
		DNSNames: []string{"board.acme-cells.example"}, NotBefore: time.Now(), Rand: rand.Reader,
	}))
	path := filepath.Join(l.dir, rand.Text()+".pem")
	testkit.Check(l.t, ca.WriteCertificate(path, der))
	return path
}

func (l *lot) renew() { l.want(0, "cert submit $LINE "+l.certify()) }

func (l *lot) rekey() {
	old, name := l.key, rand.Text()
	l.newKey(name)
	l.want(0, fmt.Sprintf("device rekey --new-cert $D/%s/cert.pem --new-key %s --signer %s $LINE acme-cells/$S",
		name, l.key, old))
}

func (l *lot) rework() {
	l.newKey("reworked")
	l.want(0, "batch import --org acme-cells $LINE --out $D/rework.batch $D/reworked/cert.pem")
	l.want(0, "batch rework $ADMINS $D/rework.batch")
	l.want(0, "batch submit $LINE $D/rework.batch")
}

func (l *lot) startRevoked() {
	l.want(0, "cert revoke $ADMINS $D/first/cert.pem", "does not stop its device")
	l.want(1, "batch submit --dry-run $LINE $D/lot.batch", "revoked  $S")
	l.want(1, "cert submit --dry-run $LINE $D/first/cert.pem", "would start revoked")
	l.want(1, "batch submit $LINE $D/lot.batch", "revoked  $S")
}

// usable reports whether the line key alone can get a good certificate for the board.
func (l *lot) usable() bool {
	code, _ := l.run("cert submit $LINE " + l.certify())
	return code == cli.ExitYes
}

// TestRecallIsTruthful recalls a board of each history in each way. The command must exit with 0 exactly if the board
// is stopped afterwards, and must name it otherwise. A dry run must predict that.
func TestRecallIsTruthful(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	submit, renew, rekey, rework := (*lot).submit, (*lot).renew, (*lot).rekey, (*lot).rework
	for name, history := range map[string]struct {
		steps           []func(*lot)
		whole, bySerial string // why that recall misses the board
	}{
		"plain":       {steps: []func(*lot){submit}},
		"unpublished": {whole: "device-not-stopped"},
		"unclaimed":   {steps: []func(*lot){(*lot).startRevoked}, whole: "device-not-stopped"},
		"elsewhere":   {steps: []func(*lot){renew}, whole: "device-not-stopped"},
		"renewed":     {steps: []func(*lot){submit, renew}, whole: "device-not-stopped"},
		"rekeyed":     {steps: []func(*lot){submit, rekey, rekey, renew}, whole: "device-not-stopped"},
		"reworked":    {[]func(*lot){submit, rekey, rework, rekey}, "device-reworked", "device-reworked"},
	} {
		for way, flags := range map[string]string{
			"whole":      "--report $D/missed.csv",
			"serials":    "--csv $D/board.csv",
			"compromise": "--csv $D/board.csv --reason keyCompromise",
			"offer":      "--csv $D/board.csv --offer $D/offer",
		} {
			t.Run(name+"/"+way, func(t *testing.T) {
				t.Parallel()
				l := newLot(t, n)
				for _, step := range history.steps {
					step(l)
				}
				missed := history.bySerial
				if way == "whole" {
					missed = history.whole
				}
				exit, text := 0, " 0 refused"
				if missed != "" {
					exit, text = 1, "refused  $S  "+missed
				}
				l.want(exit, "batch revoke --dry-run $D/lot.batch "+flags, text)
				l.want(exit, "batch revoke $ADMINS $D/lot.batch "+flags, text)
				if way != "offer" {
					l.want(exit, "batch revoke $ADMINS $D/lot.batch "+flags, text)
				} else if missed == "" {
					l.want(0, "sign --submit $D/offer")
				}
				if l.usable() != (missed != "") {
					t.Errorf("the board's state contradicts the exit code %d", exit)
				}
				if way != "whole" {
					l.want(0, "cert status acme-cells/$S-PLAIN")
				} else if missed == "device-not-stopped" {
					l.want(0, "batch revoke $ADMINS --csv $D/missed.csv $D/lot.batch", "1 item: 1 revoked")
					l.want(0, "batch revoke --dry-run $D/lot.batch")
				}
			})
		}
	}
}

// through returns the URL of a node that calls before for each request, and lets after change each answer.
func (l *lot) through(before func(path string), after func(path string, answer []byte) []byte) string {
	proxy := testkit.Proxy(testkit.Must(url.Parse(l.net.Nodes[0])))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		before(filepath.Base(r.URL.Path))
		r.Header.Del("Accept-Encoding")
		answer := httptest.NewRecorder()
		proxy.ServeHTTP(answer, r)
		w.Header().Set("Content-Type", answer.Header().Get("Content-Type"))
		w.WriteHeader(answer.Code)
		w.Write(after(filepath.Base(r.URL.Path), answer.Body.Bytes()))
	}))
	l.t.Cleanup(server.Close)
	return server.URL
}

// TestBoardChangesDuringItsRecall gives a board another key or certificate after the admins have signed.
func TestBoardChangesDuringItsRecall(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	const serials = "batch revoke $ADMINS --csv $D/board.csv $D/lot.batch"
	for _, c := range []struct {
		offer, revoke string
		exit          int
		text          string
	}{
		{"", serials, 0, "1 revoked"},
		{serials, "sign --submit $D/offer", 1, "not stopped  $S:"},
		{"batch revoke $ADMINS $D/lot.batch", "sign --submit $D/offer", 1, "not stopped  $S:"},
		{"", "cert revoke --scope certificate $ADMINS acme-cells/$S", 1, "$S is not stopped"},
		{"", "cert revoke $ADMINS $D/first/cert.pem", 0, "is not stopped"},
	} {
		for _, change := range []func(*lot){(*lot).renew, (*lot).rekey} {
			l := newLot(t, n)
			l.submit()
			if c.offer != "" {
				l.want(0, c.offer+" --offer $D/offer")
			}
			admins, once := *l, sync.OnceFunc(func() { change(l) })
			admins.nodes = l.through(func(path string) {
				if path == "transactions" {
					once()
				}
			}, func(_ string, answer []byte) []byte { return answer })
			admins.want(c.exit, c.revoke, c.text)
			once()
			if l.usable() != strings.Contains(c.text, "not stopped") {
				t.Errorf("%s: the board's state contradicts %q", c.revoke, c.text)
			}
		}
	}
}

// TestNodeLiesToARecall checks that a lie neither spares the board nor hits another one.
func TestNodeLiesToARecall(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	for name, lie := range map[string]func(r *wire.KeyReport, other string){
		"hides":       func(r *wire.KeyReport, _ string) { r.Unrevoked = r.Unrevoked[:max(len(r.Unrevoked)-1, 0)] },
		"stopped":     func(r *wire.KeyReport, _ string) { r.Unrevoked = nil },
		"unpublished": func(r *wire.KeyReport, _ string) { *r = wire.KeyReport{} },
		"in advance":  func(r *wire.KeyReport, _ string) { *r = wire.KeyReport{Advance: 1} },
		"rekeyed":     func(r *wire.KeyReport, other string) { r.Current = other },
		"another":     func(r *wire.KeyReport, other string) { r.Record = other },
		"reworked":    func(r *wire.KeyReport, _ string) { r.Current, r.Reworked = r.Record, r.Record },
	} {
		for _, alone := range []bool{false, true} {
			if alone && name == "hides" {
				continue // Nothing proves that a list is complete.
			}
			l := newLot(t, n)
			l.submit()
			l.renew()
			plain := testkit.Must(profile.Read(testkit.Must(input.ReadCertificate(l.expand("$D/plain/cert.pem")))))
			admins := *l
			admins.nodes = l.through(func(string) {}, func(path string, answer []byte) []byte {
				var reports wire.KeyReports
				if path != "keys" || json.Unmarshal(answer, &reports) != nil {
					return answer
				}
				for i := range reports.Keys {
					lie(&reports.Keys[i], fmt.Sprintf("%x", ledger.Sum(plain.SPKI)))
				}
				return testkit.Must(json.Marshal(reports))
			})
			if !alone {
				admins.nodes += "," + l.nodes
			}
			code, out := admins.run("batch revoke $ADMINS --csv $D/board.csv $D/lot.batch")
			if usable := l.usable(); usable && code == 0 || !alone && code != 0 {
				t.Errorf("lie %q, alone %t: exit code %d, and usable is %t:\n%s", name, alone, code, usable, out)
			}
			l.want(0, "cert status acme-cells/$S-PLAIN")
		}
	}
}

func TestRecallOfSeveralBatches(t *testing.T) {
	t.Parallel()
	l := newLot(t, devnettest.Start(t, 1))
	for name, serials := range map[string]string{"a": "ACME-1..3", "b": "ACME-4..6", "c": "ACME-7..9"} {
		l.want(0, fmt.Sprintf(
			"batch new --org acme-cells --range %s $LINE --out $D/%s.batch --key-archive $D/%[2]s.tar", serials, name))
	}
	l.want(0, "batch submit $LINE $D/a.batch")
	l.want(0, "batch submit $LINE $D/b.batch")
	l.want(0, "batch revoke $ADMINS --range ACME-3..7 --offer $D/offer $D", "5 items: 5 offered")
	l.want(0, "sign --submit $D/offer", "revoke 4 certificates", "serial stays free")
	l.want(1, "batch submit $LINE $D/a.batch", "revoked  ACME-3", "of which 1 revoked")
	l.want(1, "batch submit $LINE --receipts $D/again $D/a.batch", "revoked  ACME-3")
	l.want(1, "batch submit $LINE --dry-run $D/a.batch", "revoked  ACME-3")
	l.want(2, "batch revoke $ADMINS --reason keyCompromise $D/a.batch", "--range")
	l.want(0, "batch revoke $ADMINS --offer $D/whole $D/a.batch $D/b.batch")
	l.want(0, "sign --submit $D/whole")
	l.want(1, "batch revoke $ADMINS $D/c.batch $D/a.batch $D/b.batch", "9 items: 7 revoked, 2 refused")
}

// TestAdminsDoNotReviveUnawares has admins countersign a new certificate of a recalled board in every way.
func TestAdminsDoNotReviveUnawares(t *testing.T) {
	t.Parallel()
	l := newLot(t, devnettest.Start(t, 1))
	l.submit()
	const recall = "batch revoke $ADMINS --csv $D/board.csv $D/lot.batch"
	const warning = "revives a device that was recalled or revoked individually"
	l.want(0, recall)
	next := l.certify()
	l.want(0, "batch import --org acme-cells $LINE --out $D/again.batch "+next)
	l.want(1, "batch submit $LINE $D/again.batch", "key-stopped")
	l.want(2, "batch submit $LINE $ADMINS $D/again.batch", "1 × "+warning+": $S")
	l.want(2, "batch submit $LINE $ADMINS --offer $D/offer $D/again.batch", warning)
	l.want(2, "cert submit $LINE $COUNTERSIGNERS "+next, warning)
	l.want(2, "cert submit $LINE $COUNTERSIGNERS --offer $D/offer "+next, warning)
	l.want(0, "batch submit $LINE --offer $D/offer $D/again.batch")
	l.want(0, "sign $D/offer", warning)
	l.want(0, "sign --offline $D/offer", "may revive")
	l.want(1, "cert status acme-cells/$S")
	l.want(0, "batch submit --yes $LINE $ADMINS $D/again.batch", warning)
	l.want(0, "cert status acme-cells/$S")

	// A later keyCompromise blocklists a key that is stopped already.
	l.want(0, recall)
	l.want(0, recall+" --reason keyCompromise")
	l.want(1, "cert submit --yes $LINE $COUNTERSIGNERS "+l.certify(), "key-blocklisted")
}

func TestRemovedBoardStaysOut(t *testing.T) {
	t.Parallel()
	l := newLot(t, devnettest.Start(t, 1))
	l.want(0, "batch remove $LINE --csv $D/board.csv $D/lot.batch",
		"cert revoke --scope key --signer KEY... $D/lot.removed")
	for range 2 {
		l.want(0, "cert revoke --scope key $ADMINS $D/lot.removed")
		if l.usable() {
			t.Error("the removed board has become good")
		}
	}
}

func TestOneSuspendedCertificateSuspendsTheDevice(t *testing.T) {
	t.Parallel()
	l := newLot(t, devnettest.Start(t, 1))
	l.submit()
	l.renew()
	l.want(0, "cert suspend $ADMINS $D/first/cert.pem")
	l.want(1, "cert status acme-cells/$S", "verdict: suspended")
}

func TestNodeHidesARekeyFromStatus(t *testing.T) {
	t.Parallel()
	l := newLot(t, devnettest.Start(t, 1))
	l.submit()
	var first sync.Map // the first history of each device, by its hash
	reader := *l
	reader.nodes = l.through(func(string) {}, func(path string, answer []byte) []byte {
		if _, err := ledger.ParseHash(path); err != nil {
			return answer
		}
		old, _ := first.LoadOrStore(path, answer)
		return old.([]byte)
	})
	reader.want(0, "cert status acme-cells/$S")
	l.rekey()
	reader.want(1, "cert status acme-cells/$S")
	reader.nodes += "," + l.nodes
	reader.want(0, "cert status acme-cells/$S")
}

// TestRecallSparesTheDeviceWithTheSameKey recalls a board whose key belongs to a device that the admins have not named.
func TestRecallSparesTheDeviceWithTheSameKey(t *testing.T) {
	t.Parallel()
	l := newLot(t, devnettest.Start(t, 1))
	l.key = l.expand("$D/plain/key.pem")
	l.want(0, "batch import --org acme-cells $LINE --out $D/second.batch "+l.certify())
	l.want(1, "batch revoke $ADMINS --csv $D/board.csv $D/second.batch", "can pass as $S-PLAIN")
	l.want(0, "cert status acme-cells/$S-PLAIN")
}

func TestRecallWarnsOfItsLimits(t *testing.T) {
	t.Parallel()
	l := newLot(t, devnettest.Start(t, 1))
	l.newKey("other")
	l.want(0, "batch import --org acme-cells $LINE --out $D/other.batch $D/other/cert.pem")
	l.want(0, "batch submit $LINE $D/other.batch")
	l.want(0, "batch revoke $ADMINS --csv $D/board.csv $D/lot.batch", "acme-cells/$S, which stays good")

	operator := strings.ReplaceAll(l.expand("$ADMINS"), "acme-cells", "op-one")
	l.want(0, "batch transfer --to op-one $ADMINS --offer $D/sale $D/other.batch")
	l.want(0, "batch accept $D/sale "+operator)
	l.want(0, "device activate --independent --challenge $D/challenge acme-cells/$S")
	l.want(0, "device prove --key $D/other/key.pem --out $D/proof $D/challenge")
	l.want(0, "device activate --independent --proof $D/proof acme-cells/$S "+operator)
	const warning = "keeps enrolling"
	l.want(0, "batch revoke $ADMINS --csv $D/board.csv --offer $D/offer $D/other.batch", warning)
	l.want(0, "sign --submit $D/offer", warning)
	l.want(0, "batch revoke $ADMINS $D/other.batch", "warning  $S", warning)
	l.want(0, "cert revoke $ADMINS acme-cells/$S", warning)
	l.want(1, "cert status acme-cells/$S", warning)
}

// TestRenewalsHideNoCertificate gives a board more revoked certificates than its history lists.
func TestRenewalsHideNoCertificate(t *testing.T) {
	l := newLot(t, devnettest.Start(t, 1))
	l.submit()
	var renewals string
	for range 17 {
		renewals += " " + l.certify()
	}
	l.want(0, "cert submit $LINE"+renewals)
	l.want(0, "cert revoke $ADMINS"+renewals)
	l.want(0, "cert status acme-cells/$S", "good")
	l.want(0, "cert suspend $ADMINS acme-cells/$S")
	l.want(1, "cert status $D/first/cert.pem", "suspended")
}

func TestRecallAfterTheApprovalOfARework(t *testing.T) {
	const approve = "batch rework --yes $ADMINS $D/rework.batch"
	l := newLot(t, devnettest.Start(t, 1))
	l.submit()
	l.want(0, "batch revoke $ADMINS --csv $D/board.csv $D/lot.batch")
	l.newKey("reworked")
	l.want(0, "batch import --org acme-cells $LINE --out $D/rework.batch $D/reworked/cert.pem")
	for i, again := range []string{
		"batch revoke $ADMINS --csv $D/board.csv $D/lot.batch",
		"batch revoke $ADMINS $D/lot.batch",
		"cert revoke $ADMINS acme-cells/$S",
	} {
		file := fmt.Sprintf("$D/%d.offer", i)
		l.want(0, approve)
		l.want(0, again+" --offer "+file)
		l.want(0, "sign --submit "+file)
		l.want(1, "batch submit $LINE $D/rework.batch", "lifecycle-changed")
		l.want(0, approve)
		l.want(0, again)
		l.want(1, "batch submit $LINE $D/rework.batch", "lifecycle-changed")
	}
	l.want(0, approve)
	l.want(0, "batch submit $LINE $D/rework.batch")
}

func TestOfferFromTheFuture(t *testing.T) {
	n := devnettest.Start(t, 1)
	terms := offer.Terms{
		Channel: testkit.Must(n.Client.Channel(t.Context())),
		Expires: time.Now().Add(time.Hour),
		Signers: []ledger.Hash{n.AdminKeys(t, "acme-cells")[0].KeyID()},
	}
	rekey := ledger.EncodeBody(ledger.OpRekey, ledger.Rekey{Certificate: []byte{1}, Alg: -8, Proof: make([]byte, 64)})
	_, err := offer.New(terms, [][]byte{rekey})
	if code, _ := reason.CodeOf(err); code != reason.OfferUnsupported {
		t.Errorf("an offer without a log size: %v", err)
	}

	// The node would wait half a minute for its log to grow. The review must give up before that.
	ctx, cancel := context.WithTimeout(t.Context(), 29*time.Second)
	defer cancel()
	rework := ledger.EncodeBody(ledger.OpRework, ledger.Rework{Before: 1 << 20})
	_, err = offer.LookUp(ctx, n.Client, testkit.Must(offer.New(terms, [][]byte{rework})))
	if code, _ := reason.CodeOf(err); code != reason.OfferUnsupported {
		t.Errorf("an offer with a log size of the future: %v", err)
	}
}

func TestRecallForCompromiseFailsUnlessItBlocklists(t *testing.T) {
	l := newLot(t, devnettest.Start(t, 1))
	l.submit()
	l.rework()
	l.want(0, "batch revoke $ADMINS $D/rework.batch")
	l.want(1, "batch revoke $ADMINS --reason keyCompromise --csv $D/board.csv $D/lot.batch", "device-reworked")
}

func TestRecalledLotStandsOutInARevival(t *testing.T) {
	l := newLot(t, devnettest.Start(t, 1))
	l.submit()
	l.want(0, "batch revoke $ADMINS $D/lot.batch")
	l.want(0, "cert submit --yes $LINE $COUNTERSIGNERS "+l.certify(), "was recalled")
}
