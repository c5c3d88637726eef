//go:build e2e

package changes_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// guideScripts returns the commands under the heading "Change names and limits" of the guide for one organisation.
func guideScripts(t *testing.T) (scripts []string) {
	guide := string(testkit.Must(os.ReadFile("../../docs/guides/start.md")))
	_, section, _ := strings.Cut(guide, "\n## Change names and limits\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		scripts = append(scripts, block[1])
	}
	if len(scripts) != 3 {
		t.Fatalf("the guide has %d blocks of commands, and the test knows 3", len(scripts))
	}
	return scripts
}

func TestServiceFollowsChanges(t *testing.T) {
	s, guide := startAlone(t), guideScripts(t)
	s.refused("enrol www.lab.example", "outside the namespaces")
	s.refused("quorate org update --add dns:lab.example $ADMIN", `Use --signer corp/offline/governance\.key\.`)
	s.run(guide[0], "Done")
	s.run("enrol www.lab.example; quorate cert status .lego/certificates/www.lab.example.crt", "good")
	s.run(guide[1], `(?s) 5000 +2000000 .*dns:lab\.example`)

	// The operator becomes a vendor. Its line key follows the next namespace, and a limited one does not.
	s.run(guide[2], "registered  line key")
	s.run("quorate key new limited", "")
	s.refused("quorate org key register $GOVERNANCE limited.key", `Use --signer corp/offline/admin\.key\.`)
	s.run(`quorate org key register --namespace serial:CORP- --namespace dns:lab.example $ADMIN limited.key
		quorate org update --add serial:LAB- $GOVERNANCE
		quorate device new --org corp --serial LAB-1 --dns one.lab.example --out one
		quorate device new --org corp --serial LAB-2 --dns two.lab.example --out two`, "")
	s.refused("quorate cert submit --signer limited.key one/cert.pem", "serial-not-owned")
	s.run("quorate cert submit --signer line.key one/cert.pem", "published")
	s.run("quorate org update --remove profile:small-cell $GOVERNANCE", "Done")
	s.refused("quorate cert submit --signer line.key two/cert.pem", "profile-not-granted")

	// The service records a range of numbers for login, and takes its home domain from a PLMN.
	const addFunction = "quorate authority credential add --nf-type AMF " +
		"--nf-instance-id 6ba7b810-9dad-41d1-80b4-00c04fd430c8"
	s.refused(addFunction, "needs a home domain")
	s.run("quorate org update --add e164:+447700900 --add plmn:234-15 $GOVERNANCE", "Done")
	s.await("quorate contract get numbers range/+447700900", "corp")
	s.await(addFunction, "")

	// A namespace ends, and a CA that the admin has limited stays so.
	s.run("quorate org update --remove dns:lab.example $GOVERNANCE", "Done")
	s.refused("enrol late.lab.example", "name-not-owned|outside the namespaces")
	s.run(`quorate org ca register --namespace corp.example --key corp/state/ca.key $ADMIN issuer.pem
		quorate org update --add dns:shop.example $GOVERNANCE`, "Done")
	s.refused("enrol www.shop.example", "outside the namespaces")
}

func TestServiceSaysWhyItCannotIssue(t *testing.T) {
	testtier.Soak(t)
	s := startAlone(t)
	// warns waits for a check to fail. Whatever a load balancer probes must still pass.
	warns := func(check, pattern string) {
		t.Helper()
		s.await("probe /readyz/"+check, pattern+".*503$")
		s.run("probe /readyz", `"warnings":.*`+pattern+".*200$")
		s.run("curl -fsS $HTTP/readyz/crl $HTTP/readyz/ocsp $HTTP/readyz/acme", "")
		s.run("curl -fsS localhost:$((PORT + 9))/metrics", `quorate_ready\{check="`+check+`"\} 0`)
	}
	recovers := func(command string) {
		t.Helper()
		s.run(command, "")
		s.await("probe /readyz", `"ok"}}200$`)
	}
	s.run("enrol a.corp.example; quorate org update --quota-day 0 $GOVERNANCE", "Done")
	warns("issuance", `quota of corp is 0; raise it with quorate org update --quota-day"`)
	s.refused("enrol b.corp.example", "quota-day")
	s.run("quorate org update --quota-day 10 --quota-total 1 $GOVERNANCE", "Done")
	warns("issuance", "the total quota of corp is used up")
	recovers("quorate org update --quota-total 2000000000 $GOVERNANCE; enrol c.corp.example")

	s.run("quorate contract pause consent $GOVERNANCE", "Done")
	warns("contracts", "paused: consent; run quorate contract pause --resume")
	recovers("quorate contract pause --resume consent $GOVERNANCE")

	s.run("quorate org ca retire --key corp/state/ca.key $ADMIN issuer.pem", "")
	warns("issuance", "the issuing CA is retired")
	recovers("quorate org ca register --key corp/state/ca.key $ADMIN issuer.pem; enrol d.corp.example")

	s.run(`state() { echo '{"operations": [{"organisation-change": {"organisation": "corp", "state": "'$1'"}}]}'; }
		state suspended >suspend.json; state active >resume.json
		quorate gov propose $GOVERNANCE suspend.json`, "Done")
	warns("issuance", "corp is suspended")
	recovers("quorate gov propose $GOVERNANCE resume.json")

	s.run("quorate org ca revoke $ADMIN issuer.pem", "revoked")
	warns("issuance", "the issuing CA is revoked")
}

// TestQuotaInGenesisFile sets a service up from a genesis file that has no quota for one operator, a quota of zero for
// another, and no standard contracts.
func TestQuotaInGenesisFile(t *testing.T) {
	s := newShell(t)
	s.run(`echo '{"consortium": "corp.example", "channel": "main", "organisations": [
		{"name": "corp", "legal_name": "Corp", "roles": ["member", "operator"], "admins": 1, "admins_needed": 1,
		 "dns_suffixes": ["corp.example"]},
		{"name": "zero", "legal_name": "Zero", "roles": ["operator"], "admins": 1, "admins_needed": 1,
		 "dns_suffixes": ["zero.example"], "quota_day": 0, "quota_total": 0}]}' >genesis.json`, "")
	s.start("quorate up --no-services --dir q --genesis genesis.json --listen 127.0.0.1:$((PORT + 6))", "up.log")
	s.run("quorate context add q --node http://127.0.0.1:$((PORT + 6)) --policy q/policy", "")
	setUp := func(org string) string {
		return strings.ReplaceAll(`quorate key public q/orgs/ORG/admin-1.key >ORG.pub
			quorate join ORG --org ORG --operator --admin ORG.pub --service-host localhost --port $PORT \
				--node http://127.0.0.1:$((PORT + 6)) \
				--confirmed corp=$(quorate gov member list | grep -oP 'fingerprint \K\w{64}')
			quorate join ORG --signer q/orgs/ORG/admin-1.key`, "ORG", org)
	}
	s.refused(setUp("zero"), "zero has a quota of 0 certificates per day .* quorate org update --quota-day")
	s.run(setUp("corp"), "")
	s.start("quorate serve --config corp/quorate.json", "serve.log")
	s.env = append(s.env, "QUORATE_SERVICE=contexts/corp/admin.json")
	s.run("enrol www.corp.example", "")

	// The service uses a standard contract that is installed after its key was registered.
	s.await("probe /readyz/contracts", "not deployed: audit, persons, consent, numbers.*503$")
	s.run(`quorate org update --add e164:+447700900 --signer q/orgs/corp/governance.key
		for name in audit persons consent numbers credentials match apps endpoints; do
			quorate contract deploy $name --signer q/orgs/corp/governance.key
		done`, "Done")
	s.await("probe /readyz", `"ok"}}200$`)
	s.await("quorate contract get numbers range/+447700900", "corp")
}
