//go:build e2e

package proxy

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/channel"
	"github.com/quorate-pki/quorate/programs/cli/gov"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// channelCases returns the cases for the commands that manage further channels.
func channelCases() []commandCase {
	known := []string{"channel", "records", "entries", "epoch"}
	sign := func(w *world, dir string) []string {
		return []string{"--signer", w.governance("ca-a"), filepath.Join(dir, channel.ProposalName)}
	}
	main := func(w *world, args ...string) []string {
		return append([]string{"--main", filepath.Join(w.dir, bootstrap.GenesisName)}, args...)
	}
	return []commandCase{
		{"channel draft", "channel draft", (*world).newSpec, func(w *world, spec string) []string {
			return main(w, "--genesis", spec, "--keys", spec+".node/public", "--out", spec+".new")
		}, known, true, (*world).sameDraft},
		{"sign a channel's draft", "sign", (*world).newSpec, func(w *world, spec string) []string {
			return main(w, append(signDraftArgs(w.dir, spec), "--out", spec+".sig")...)
		}, known, true, nil},
		{"channel create", "channel create", (*world).newSpec, func(w *world, spec string) []string {
			return main(w, createArgs(spec, spec+".made")...)
		}, known, true, nil},
		{"channel propose", "channel propose", (*world).unproposedChannel, sign,
			[]string{"channel", "records", "entries", "receipts", "transactions"}, true,
			entryContains((*world).channelFields)},
		{"channel announce", "channel announce", (*world).runningChannel, sign,
			[]string{"channel", "receipts", "transactions"}, true, entryContains((*world).channelFields)},
		{"channel list", "channel list", (*world).runningChannel, noArgs, []string{"records", "receipts"}, true, nil},
		{"channel proof", "channel proof", (*world).runningChannel, func(_ *world, dir string) []string {
			return []string{"--out", dir + ".channel", filepath.Base(dir)}
		}, []string{"records", "receipts", "entries"}, true, (*world).channelProofVerifies},
	}
}

// newSpec writes the genesis file of a new channel, whose only member is ca-a, and returns its path. The draft, the
// member's signature and the directory of its node are next to it.
func (w *world) newSpec() string {
	w.t.Helper()
	w.serial++
	name, addresses := fmt.Sprintf("b2b-%d", w.serial), testkit.Must(freeport.Find(2))
	file := w.write(name, `{"consortium": "quorate.example", "channel": "`+name+`", "organisations": [
		{"name": "ca-a", "legal_name": "A member", "roles": ["member"], "admins": 1, "admins_needed": 1,
		 "client_address": "`+addresses[0]+`", "peer_address": "`+addresses[1]+`"},
		{"name": "acme-cells", "legal_name": "ACME", "roles": ["vendor"], "admins": 2, "admins_needed": 2,
		 "profiles": ["small-cell"], "quota_day": 1000, "quota_total": 100000,
		 "serial_prefixes": ["ACME-"], "dns_suffixes": ["acme-cells.example"]}]}`)
	main, public := filepath.Join(w.dir, bootstrap.GenesisName), file+".node/public"
	w.local("channel", "keys", "--member", "ca-a", "--dir", file+".node")
	testkit.Check(w.t, os.Symlink(filepath.Join(w.dir, "orgs/acme-cells"), public+"/acme-cells"))
	w.local("channel", "draft", "--main", main, "--genesis", file, "--keys", public, "--out", file+".draft")
	w.local(append([]string{"sign", "--main", main, "--out", file + ".ca-a"}, signDraftArgs(w.dir, file)...)...)
	return file
}

// signDraftArgs returns the arguments with which ca-a of the consortium in dir signs a channel's draft.
func signDraftArgs(dir, spec string) []string {
	return []string{"--yes", "--signer", spec + ".node/keys/governance.key",
		"--admin", filepath.Join(dir, "orgs/ca-a/admin-1.key"), spec + ".draft"}
}

// createArgs returns the arguments that build a channel's genesis block in the directory out.
func createArgs(spec, out string) []string {
	return []string{"--draft", spec + ".draft", "--block-key", spec + ".node/keys/block.key", "--out", out,
		spec + ".ca-a"}
}

// sameDraft reports whether the output matches a draft made with the honest node, apart from its random ids.
func (w *world) sameDraft(spec, out string) bool {
	code, honest := w.run(w.node, "channel draft", "--main", filepath.Join(w.dir, bootstrap.GenesisName),
		"--genesis", spec, "--keys", spec+".node/public", "--out", spec+".new")
	id := regexp.MustCompile(`(?m)^(id|fingerprint) .*$|; (id:|member set: SHA-256) \w+`)
	return code == cli.ExitYes && id.ReplaceAllString(out, "") == id.ReplaceAllString(honest, "")
}

// createChannel creates a channel that its members have signed. It returns the directory with the genesis block and the
// proposal.
func (w *world) createChannel(spec string) string {
	w.t.Helper()
	dir := filepath.Join(w.dir, "made", filepath.Base(spec))
	main := filepath.Join(w.dir, bootstrap.GenesisName)
	w.local(append([]string{"channel", "create", "--main", main}, createArgs(spec, dir)...)...)
	return dir
}

// unproposedChannel returns the directory of a channel that has not been proposed yet.
func (w *world) unproposedChannel() string {
	w.t.Helper()
	w.withdrawAll()
	return w.createChannel(w.newSpec())
}

// runningChannel returns the directory of a further channel that runs. The first call sets it up. The honest
// node's URL then serves both channels, so that the proxy can alter the answers of both.
func (w *world) runningChannel() string {
	w.t.Helper()
	if w.further != "" {
		return w.further
	}
	spec := w.newSpec()
	w.further = w.createChannel(spec)
	signed := []string{"--signer", w.governance("ca-a"), filepath.Join(w.further, channel.ProposalName)}
	logIndex := strings.Fields(w.must("channel propose", signed...))[3]
	for _, m := range w.quorum() {
		w.must("gov approve", "--signer", w.governance(m), logIndex)
	}
	w.must("channel announce", signed...)
	block, config := filepath.Join(w.further, bootstrap.GenesisName), spec+".node/node.json"
	w.must("channel configure", "--genesis", spec, "--member", "ca-a", "--dir", spec+".node", block)
	w.local("node", "init", "--config", config)
	both := startFurtherNode(w.t, config, w.node)
	w.traffic.mu.Lock()
	defer w.traffic.mu.Unlock()
	w.node, w.traffic.node = both, both
	return w.further
}

// startFurtherNode starts the node of a further channel. It returns a URL that sends that channel's requests to the new
// node, and all others to the URL main.
func startFurtherNode(t *testing.T, config, main string) string {
	c := testkit.Must(member.ReadConfig(config))
	m := testkit.Must(member.Start(t.Context(), testkit.Must(c.MemberConfig())))
	t.Cleanup(func() { testkit.Check(t, m.Stop()) })
	route := func(r *httputil.ProxyRequest) {
		to := main
		if strings.Contains(r.In.URL.Path+"/", "/"+c.Set.Channel+"/") {
			to = m.URL
		}
		r.SetURL(testkit.Must(url.Parse(to)))
	}
	router := httptest.NewServer(&httputil.ReverseProxy{Rewrite: route, Transport: testkit.WholeRequests{}})
	t.Cleanup(router.Close)
	return router.URL
}

// channelFields returns the JSON fields that a log entry must have for the channel in dir.
func (w *world) channelFields(dir string) []string {
	w.t.Helper()
	c, err := gov.ReadChannelOperation(filepath.Join(dir, channel.ProposalName))
	if err != nil {
		w.t.Fatal(err)
	}
	return []string{"register channel " + c.Name + ";",
		fmt.Sprintf("id: %x; genesis block: SHA-256 %x", c.ID, c.Genesis)}
}

// channelProofVerifies reports whether the command wrote a channel proof that verifies with the main trust policy.
func (w *world) channelProofVerifies(dir, out string) bool {
	w.t.Helper()
	trust, err := cli.ReadTrust(filepath.Join(w.dir, bootstrap.PolicyName), "")
	if err != nil {
		w.t.Fatal(err)
	}
	f, err := cli.ReadChannelProof(dir+".channel", trust)
	return err == nil && f.Name == filepath.Base(dir) && strings.Contains(out, fmt.Sprintf("id %x", f.ID))
}

// TestProxyLiesAboutChannels checks that the commands show a further channel only as the main channel's members created
// it.
func TestProxyLiesAboutChannels(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4)
	// Announcing a channel that was never approved must fail, even if the node reports success.
	w.expect("announcement before approval", alterByClass(map[string]func(*answer){"transactions": func(a *answer) {
		var result map[string]any
		if json.Unmarshal(a.body, &result) == nil {
			result["log_index"], result["verdicts"] = 1, []any{
				map[string]any{"code": 0, "reason": "accepted", "log_index": 2},
			}
			a.body, _ = json.Marshal(result)
			a.status = 200
		}
	}}), refused, "channel announce", "--signer", w.governance("ca-a"),
		filepath.Join(w.createChannel(w.newSpec()), channel.ProposalName))

	dir := w.runningChannel()
	for name, lie := range map[string]func(c *ledger.FurtherChannel){
		"wrong name":               func(c *ledger.FurtherChannel) { c.Name = "other" },
		"wrong id":                 func(c *ledger.FurtherChannel) { c.ID[0] ^= 1 },
		"wrong genesis block":      func(c *ledger.FurtherChannel) { c.Genesis[31] ^= 1 },
		"member missing":           func(c *ledger.FurtherChannel) { c.Members = c.Members[1:] },
		"wrong log index":          func(c *ledger.FurtherChannel) { c.Restated = 1 },
		"log index beyond the log": func(c *ledger.FurtherChannel) { c.Restated = 1 << 40 },
		"consent missing":          func(c *ledger.FurtherChannel) { c.Consents = c.Consents[1:] },
	} {
		h := alterByClass(map[string]func(*answer){
			"records": rewriteRecord(func(_ *string, c *ledger.FurtherChannel) { lie(c) }),
		})
		w.expect(name, h, refused, "channel list")
		w.expect(name, h, refused, "channel proof", "--out", dir+".channel", filepath.Base(dir))
	}
}

// TestProxyHidesChannel checks that a node cannot hide a revocation on a further channel. The certificate is good on
// the main channel. The first of two nodes omits the further channel or reports one that does not exist.
func TestProxyHidesChannel(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4)
	cert, channel := w.published(), filepath.Base(w.runningChannel())
	w.withHonestNode = true
	ask := func(code int, name string, lie func(*wire.Records)) {
		t.Helper()
		w.expect(name, func(_ string, body []byte, a *answer) []byte {
			if a != nil && strings.HasSuffix(a.path, fmt.Sprintf("/records/%c", record.KindFurther)) {
				var page wire.Records
				if json.Unmarshal(a.body, &page) == nil {
					lie(&page)
					a.body, _ = json.Marshal(page)
				}
			}
			return body
		}, []int{code}, "cert status", "--node", w.node, "--all-channels", cert)
	}
	lies := map[string]func(*wire.Records){
		"no channel": func(p *wire.Records) { p.Records = []wire.Record{} },
		"a wrong channel": func(p *wire.Records) {
			p.Records[0].Value = strings.Replace(p.Records[0].Value, hex.EncodeToString([]byte(channel)),
				hex.EncodeToString([]byte("x"+channel[1:])), 1)
		},
	}
	for name, lie := range lies {
		ask(cli.ExitYes, "good on the main channel, node reports "+name, lie)
	}
	w.must("org key register",
		append([]string{"--channel", channel, "--org", "acme-cells", "--namespace", "serial:ACME-",
			"--namespace", "dns:acme-cells.example"}, w.admins(filepath.Join(w.dir, "orgs/acme-cells/line.key"))...)...)
	w.must("cert submit", append([]string{"--channel", channel}, w.line(cert)...)...)
	w.must("cert revoke", append([]string{"--channel", channel}, w.admins(cert)...)...)
	for name, lie := range lies {
		ask(cli.ExitNo, "revoked on the further channel, node reports "+name, lie)
	}
}
