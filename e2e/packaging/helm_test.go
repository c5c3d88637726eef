//go:build e2e && linux

package packaging

import (
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// clusterTest prepares a test of the charts on an API server. It returns nil in the process that only waits for it.
func clusterTest(t *testing.T) *cluster {
	testtier.Soak(t)
	for _, program := range strings.Fields("bwrap ip sysctl openssl curl jq psql lego " + helm(t)) {
		testtier.Peer(t, program)
	}
	kubernetesPeer(t, "kube-apiserver")
	if harness.Uses(t); !isolate(t) {
		return nil
	}
	return newCluster(t)
}

// chartCommands returns the commands under a heading of the charts' README, with some words replaced by others.
func chartCommands(t *testing.T, heading string, replacements ...string) []string {
	lines := commands(t, chartsGuide, heading)
	for i := range lines {
		lines[i] = strings.NewReplacer(replacements...).Replace(lines[i])
	}
	return lines
}

// TestHelmConsortium takes the folders of four members and of an operator through the commands of the charts' README,
// until a gateway admits a device that the members have published.
func TestHelmConsortium(t *testing.T) {
	c := clusterTest(t)
	if c == nil {
		return
	}
	c.must("add_members\n" + founding(t) + "create_service")
	c.installMembers()
	c.restoreMember()
	c.installService()
	c.installGateway()
	c.loseQuorum()
	c.checkNoOfflineKeys("*/*/offline/*.key op-one/contexts/contexts/*/admin.json")

	install := command(t, chartsGuide, "## An installation", "helm install ")
	_, err := c.try(on("ca-a", strings.NewReplacer("install corp", "install again", "corp/", "ca/").Replace(install)))
	if err == nil || !strings.Contains(err.Error(), `"meta.helm.sh/release-name" must equal "again"`) {
		t.Errorf("a second release for one member: got %v, want Helm's refusal", err)
	}
	c.must("helm uninstall ca-a ca-b op-one gateway")
	left := c.kubectl("get", "statefulsets,services,configmaps,persistentvolumeclaims", "--output", "name",
		"--selector", "app.kubernetes.io/instance")
	if strings.Count(left, "\n") != 8 || strings.Count(left, "persistentvolumeclaim/") != 8 {
		t.Errorf("uninstalling left:\n%swant only the members' volumes", left)
	}
}

// forMember returns the replacements that fit the README's commands to a member of the consortium.
func forMember(name string) []string {
	return []string{"-C corp", "-C ca", "corp/", "ca/", "corp", name}
}

// installMembers moves the members to the cluster, one at a time. Only the founder's folder has a service.
func (c *cluster) installMembers() {
	for _, member := range []string{"ca-a", "ca-b", "ca-c", "ca-d"} {
		c.must("stop " + member + "; ip netns delete " + member) // Its commands reach the API server from now on.
		c.installFolder(member, member+".example", forMember(member)...)
	}
	c.awaitReady("quorate-ca-a-0", "quorate-ca-b-0", "quorate-ca-c-0", "quorate-ca-d-0")
	c.must("eventually curl -fsS http://ca-d.example:8440/readyz")
}

// restoreMember lets one member lose its volume, and come back from a backup.
func (c *cluster) restoreMember() {
	c.follow("ca-b", `eventually kubectl exec quorate-ca-b-0 -c backup -- test -e /backups/latest`)
	c.follow("ca-b", "helm upgrade ca-b deploy/helm/quorate --reuse-values --set backup.keep=1")
	c.awaitReady("quorate-ca-b-0")
	c.follow("ca-b", chartCommands(c.t, "## Back up", forMember("ca-b")...)...)
	c.follow("ca-b", "test -s backup.zip", `[ "$(kubectl exec quorate-ca-b-0 -c backup -- ls /backups | wc -l)" = 2 ]`)

	lost := c.pods["quorate-ca-b-0"].volumes["state"]
	c.follow("ca-b", "rm -r ca/moved ca/state")
	c.follow("ca-b", chartCommands(c.t, "## Restore", append(forMember("ca-b"), " restore ", " restore --yes ")...)...)
	if c.awaitReady("quorate-ca-b-0"); c.pods["quorate-ca-b-0"].volumes["state"] == lost {
		c.t.Error("the restore has kept the old volume")
	}
	c.must(on("new-cells", "eventually quorate cert status --node http://ca-b.example:8440 dev1/cert.pem"))
}

// installService moves op-one's service to PostgreSQL and installs it. It then gets a certificate from it, and replaces
// its pod once.
func (c *cluster) installService() {
	source, err := url.Parse(storetest.Postgres(c.t))
	if err != nil {
		c.t.Fatal(err)
	}
	c.must("mkdir " + databaseSockets + "; mount --bind " + source.Query().Get("host") + " " + databaseSockets +
		"; chmod 711 " + databaseSockets + "; move_database")
	c.follow("op-one", chartCommands(c.t, "## Several instances of a service")...)
	c.nameService("ca.op-one.example", "quorate-op-one")
	c.awaitReady("quorate-op-one-0")
	c.must("eventually curl -fsS http://ca.op-one.example:8442/readyz")
	c.must(on("op-one", `quorate authority credential add --allow www.op-one.example --json >credential.json
		enrol https://ca.op-one.example:8443 svc/root.pem www.op-one.example`))

	before := c.pods["quorate-op-one-0"]
	c.follow("op-one", "helm upgrade op-one deploy/helm/quorate --reuse-values --set config.log=debug")
	if c.awaitReady("quorate-op-one-0"); c.pods["quorate-op-one-0"] == before {
		c.t.Error("a new configuration does not replace the pods")
	}
	c.must("eventually " + on("op-one", "check_urls cert.pem svc/root.pem"))
}

// installGateway installs a TLS proxy in front of a node, and connects through it as a published device.
func (c *cluster) installGateway() {
	c.must(`send ca-a policy gateway .; on gateway 'openssl req -config /dev/null -x509 -newkey rsa:2048 -noenc \
		-subj /CN=gateway.example -keyout tls.key -out tls.crt'`)
	values := strings.Replace(gatewayValues(c.t), "broker:1883", "ca-b.example:8440", 1)
	write(c.t, filepath.Join(c.dir, "gateway"), "gateway.yaml", values)
	c.follow("gateway", chartCommands(c.t, "## A gateway")...)
	c.nameService("gateway.example", "gateway")
	c.awaitReady("gateway-0")
	c.must(on("new-cells", `eventually curl -fsS --cacert ../gateway/tls.crt --cert dev1/cert.pem --key dev1/key.pem \
		https://gateway.example:8883/healthz`))
}

// loseQuorum stops two members. The other pods then cannot write, but they stay ready and relying parties get answers.
func (c *cluster) loseQuorum() {
	c.follow("ca-a", "helm uninstall ca-c ca-d")
	c.must("eventually fails curl -fsS http://" + c.pods["quorate-ca-b-0"].ip + ":8449/readyz")
	c.awaitReady("quorate-ca-b-0", "quorate-op-one-0")
	c.must("eventually " + on("op-one", "check_urls cert.pem svc/root.pem"))
}

// TestHelmInstallation takes the folder of "quorate init" to the chart, and restores it there from a backup. The
// folder of "quorate join" then becomes the second member, without a change of the founder's release.
func TestHelmInstallation(t *testing.T) {
	c := clusterTest(t)
	if c == nil {
		return
	}
	c.must("name_host ca.corp.example 10.1.0.1; " + on("corp", initCommand(t)))
	c.must("start corp 'quorate serve --config corp/quorate.json'; await corp; on corp run_lego; stop corp")
	c.installFolder("corp", "ca.corp.example")
	c.awaitReady("quorate-corp-0")
	c.checkService("before.corp.example")
	c.must("fails curl -sS http://ca.corp.example:8440/healthz; fails curl -sSk https://ca.corp.example:8445/")

	c.follow("corp", "rm -r corp/moved corp/state")
	c.follow("corp", chartCommands(t, "## Back up")...)
	c.follow("corp", chartCommands(t, "## Restore", " restore ", " restore --yes --sole-member ")...)
	c.awaitReady("quorate-corp-0")
	c.checkService("after.corp.example")

	c.follow("corp", "helm upgrade corp deploy/helm/quorate --reuse-values --set config.node.listen=:8440")
	c.awaitReady("quorate-corp-0")
	c.follow("corp", chartCommands(t, "### Manage it")...)
	founder := c.pods["quorate-corp-0"]
	c.must("add_machine partner 2; apply_as_partner")
	c.must("ip netns delete partner") // Its commands reach the API server from now on.
	c.installFolder("partner", "ledger.partner.example", "corp", "partner")
	if c.awaitAlive("quorate-partner-0").ready() == nil {
		t.Error("a candidate is ready before its vote")
	}
	c.must(on("partner", "quorate join partner") + "; admit_partner")
	c.awaitReady("quorate-partner-0", "quorate-corp-0")
	c.must(`eventually on corp 'quorate gov member list | grep -i "member set 2"'`)
	if c.sync(); c.pods["quorate-corp-0"] != founder {
		t.Error("the founder's pod was replaced")
	}
	c.follow("partner", "eventually kubectl exec quorate-partner-0 -c backup -- test -e /backups/latest")
	c.checkNoOfflineKeys("corp/corp/offline/*.key partner/partner/offline/*.key")
}

// installFolder moves the folder of a machine to the cluster. The replacements fit the README's commands to it.
func (c *cluster) installFolder(name, host string, replacements ...string) {
	block := harness.Blocks(harness.Section(c.t, chartsGuide, "## An installation"), "sh")[0]
	c.follow(name, harness.Lines(strings.NewReplacer(replacements...).Replace(block))...)
	c.nameService(host, "quorate-"+name)
}

// checkService has the admin of corp create a credential. It then enrols a name, and checks the URLs in that
// certificate and in the first one.
func (c *cluster) checkService(name string) {
	c.must("eventually curl -fsS http://ca.corp.example:8442/readyz")
	c.follow("corp", chartCommands(c.t, "### Manage it")...)
	c.follow("corp", "quorate authority credential add --json --allow "+name+" >credential.json",
		"enrol https://ca.corp.example:8443 corp/root.pem "+name,
		"curl -fsS --cacert corp/root.pem https://ca.corp.example:8444/.well-known/openid-configuration")
	c.must("eventually on corp 'check_urls cert.pem corp/root.pem; check_urls lego.pem corp/root.pem'")
}

// checkNoOfflineKeys checks that no volume has ever had the content of some files. That includes the Secrets' volumes.
func (c *cluster) checkNoOfflineKeys(patterns string) {
	c.t.Helper()
	c.must(`cd $MACHINES; sha256sum ` + patterns + ` | cut -c 1-64 >offline-hashes
		find volumes -type f -size -20 -exec sha256sum {} + >volume-hashes || test -s volume-hashes
		fails grep -F -f offline-hashes volume-hashes`)
}
