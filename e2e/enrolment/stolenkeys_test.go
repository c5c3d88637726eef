//go:build e2e

package enrolment

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

const stolenKeysGuide = "../../docs/guides/stolen-keys.md"

// beforeTheft gives corp four devices, an anchor, and a link with the organisation rogue.
const beforeTheft = `
cp corp/offline/* .
quorate key new rogue; quorate key new rogue-line; quorate key new rogue-service
echo '{"operations": [
	{"organisation": {"name": "rogue", "legal_name": "Rogue", "roles": ["vendor", "operator"], "admins": ["rogue.pub"],
		"admins_needed": 1, "profiles": ["small-cell"], "quota_day": 9, "quota_total": 9}},
	{"namespace": {"owner": "rogue", "type": "serial", "value": "ROGUE-"}},
	{"namespace": {"owner": "rogue", "type": "dns", "value": "rogue.example"}},
	{"namespace": {"owner": "rogue", "type": "plmn", "value": "001002"}},
	{"namespace": {"owner": "corp", "type": "plmn", "value": "001001"}}]}' > rogue.json
quorate gov propose --signer governance.key rogue.json
quorate org key register --signer rogue.key rogue-line.key
quorate org key register --kind service --signer rogue.key rogue-service.key
quorate contract appoint slicing rogue-service.pub --role link --signer rogue.key
quorate device new --org rogue --serial ROGUE-1 --out r; quorate cert submit --signer rogue-line.key r/cert.pem
for n in 1 2 3 4; do quorate device new --org corp --serial CORP-$n --out $n; done
quorate cert submit --signer line.key [1-4]/cert.pem
cp corp/state/service.key .; quorate key public service.key > service.pub
for role in anchor link; do quorate contract appoint slicing service.pub --role $role $ADMINS; done
quorate slice anchor --signer service.key --plmn 001-01 corp/state/chain.pem
quorate slice offer --signer service.key --visited 001-01 --home 001-02 --slice 1-000001 offer.json
quorate slice accept --signer rogue-service.key --dir rogue offer.json
openssl x509 -in corp/state/chain.pem -out ca.pem; echo lost > report.pdf
echo PERSON=$(quorate person enrol --id E-1 --name Erin | grep -oE '[0-9a-f]{32}' | head -1) >> q/env
echo FROM=$(quorate audit log --once | grep -oP 'verified up to log index \K\d+') >> q/env
`

// theft leaves something for each step to repair.
const theft = `
quorate key new thief
quorate contract appoint slicing thief.pub --role link $ADMINS
quorate device transfer --to rogue --offer away $ADMINS corp/CORP-1; quorate device accept --signer rogue.key away
quorate device transfer --to corp --offer in --signer rogue.key rogue/ROGUE-1; quorate device accept $ADMINS in
quorate device activate --challenge c 2/cert.pem; quorate device prove --key 2/key.pem --out p c
quorate device activate --proof p $ADMINS 2/cert.pem
quorate cert suspend $ADMINS corp/CORP-4
echo '{"operations": [{"namespace": {"owner": "rogue", "type": "dns", "value": "more.example"}}]}' > more.json
quorate gov propose --delay 1h --signer governance.key more.json
echo PROPOSAL=$(quorate audit log --once | grep -oP '^log index \K\d+(?= +propose)' | tail -1) >> q/env
openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout scrap.key -out scrap.pem \
	-CA ca.pem -CAkey corp/state/ca.key -subj /O=corp/serialNumber=CORP-5 -addext keyUsage=critical,digitalSignature \
	-addext subjectAltName=DNS:corp-5.corp.example -addext authorityKeyIdentifier=keyid
quorate org ca register --key corp/state/ca.key $ADMINS ca.pem
quorate cert submit --ca ca.pem --signer line.key scrap.pem
for version in 2 3; do
	quorate contract call --signer service.key persons update id=$PERSON version=$version commitment=$PERSON$PERSON
done
quorate contract call --signer service.key apps register id=corp_thief name=Payroll origin=https://thief.example \
	kind=server sector=thief.example
quorate contract call --signer service.key apps rotate id=corp_thief rotations=999999999
quorate contract call --signer service.key apps rotate id=corp_thief rotations=1000000000
quorate contract call --signer service.key persons enrol id=$FALSE_PERSON commitment=$PERSON$PERSON
kid=$(quorate contract get endpoints corp | grep -oP '"kid":"\K[^"]+' | tail -1)
quorate contract call --signer service.key endpoints update 'keys=[
	{"kid": "rogue", "kty": "OKP", "crv": "Ed25519", "x": "added"},
	{"kid": "'$kid'", "kty": "OKP", "crv": "Ed25519", "x": "swapped"}]'
`

// TestStolenKeysGuide runs every command of the guide, for a sole member all of whose keys are stolen. Package
// e2e/theft tries the same steps against a thief that fights back.
func TestStolenKeysGuide(t *testing.T) {
	t.Parallel()
	harness.Uses(t)
	for _, peer := range []string{"bash", "openssl", "curl", "jq"} {
		testtier.Peer(t, peer)
	}
	s := &shell{t: t, dir: t.TempDir(), env: os.Environ()}
	port := testkit.Must(freeport.Range(installation.PortCount))
	s.setenv("QUORATE_CONFIG", s.path("contexts/config.json"))
	s.setenv("HTTP", fmt.Sprint("http://localhost:", port+2))
	s.setenv("ADMINS", "--signer admin.key")
	s.setenv("FALSE_PERSON", strings.Repeat("f", 32))
	testkit.Check(t, os.Mkdir(s.path("q"), 0o755))
	testkit.Check(t, os.WriteFile(s.path("q/env"), nil, 0o644))
	s.run(fmt.Sprint("quorate init corp --vendor --operator --dns corp.example --host localhost --port ", port))
	serve := func() *process { return s.start("quorate", "serve", "--config", "corp/quorate.json") }
	service := serve()
	s.run(beforeTheft)
	s.eventually("quorate contract get endpoints corp", "kid")
	s.run(theft)
	s.eventually("! quorate person show id:E-1", "")
	s.fails("quorate person resume id:E-1", "record-mismatch")

	page := strings.NewReplacer("$NEW_ID", "$(id_of ca-2.pem)", "$OLD_ID", "$(id_of ca.pem)").
		Replace(string(testkit.Must(os.ReadFile(stolenKeysGuide))))
	left := map[string]string{} // the commands under each heading, by its first word
	for _, section := range regexp.MustCompile(`\n##+ `).Split(page, -1) {
		if blocks := harness.Blocks(section, "sh"); blocks != nil {
			left[strings.Fields(section)[0]] = strings.Join(blocks, "")
		}
	}
	take := func(heading string, patterns ...string) {
		t.Helper()
		s.run(rotation+left[heading], patterns...)
		delete(left, heading)
	}
	nameKey := func(file string) {
		s.setenv("KEY", s.run("openssl pkey -pubin -outform DER -in "+file+" | sha256sum | cut -c1-64"))
	}
	take("Evict", "transfer")
	take("1.")
	take("2.")
	s.fails("quorate cert suspend $ADMINS corp/CORP-1", "not-authenticated")
	s.setenv("ADMINS", "--signer ann.key --signer bob.key")
	s.run("cp line.pub stolen.pub")
	take("3.", "roles, call rights, activations")
	take("4.")
	take("6.")
	s.run("cp next-governance.key governance.key")
	take("7.")
	left["8."] = "ADMINS='--signer governance.key'\n" + left["8."] // It is a member's proposal.
	take("8.")
	nameKey("thief.pub")
	take("9.")
	take("10.")
	nameKey("line.pub")
	take("11.", `index \d+\n\d+$`) // The line key has submitted one certificate of the CA.
	take("12.")
	service.stop()
	serve()
	s.eventually("quorate contract get endpoints corp > got; ! grep swapped got", "")
	take("13.", "(?m)^corp_thief$", "(?m)^person/[0-9a-f]{32}$", "name=Erin")
	s.run("quorate contract query apps apps > got; ! grep corp_thief got")
	s.run("quorate contract get persons person/$FALSE_PERSON", "erased")

	// A commitment from after the eviction stands until its own key is revoked.
	s.run(`quorate key new spare; quorate org key register --kind service $ADMINS spare.key
		quorate contract call --signer spare.key persons update id=$PERSON version=6 commitment=$PERSON$PERSON`)
	s.eventually("! quorate person show id:E-1", "")
	s.fails("quorate person resume id:E-1", "record-mismatch")
	s.run("quorate org key revoke --from-index $FROM $ADMINS spare.pub")
	s.eventually("quorate person resume id:E-1", "name=Erin")

	s.run("quorate contract get endpoints corp > got; ! grep added got")
	take("14.")
	take("15.")
	take("16.")
	take("17.", "Issuing CA 2", "001-02 +active")
	take("18.")
	s.run("quorate cert status corp/CORP-{1,2,3,4}", "4 good")
	s.run(`quorate key new new/new; CA=corp/root.pem cmp_ir new
		openssl x509 -in new/op.pem -noout -issuer`, "Issuing CA 2")

	s.run(`quorate key new old-admin; quorate org agree --org corp --out old.admin old-admin.key
		quorate org update --add old.admin --needed 2 --of 3 $ADMINS`)
	take("5.")
	s.run("cp next-line.pub old.pub")
	take("Rotate", "revoked +0 certificates")
	if len(left) > 0 {
		t.Errorf("the test has not run %q", left)
	}

	// The client and the node also let a suspended operator suspend its link.
	s.run(`sed s/active/suspended/ active.json > again.json; quorate gov propose --signer governance.key again.json
		quorate slice suspend --signer next-service.key $(jq -r .id offer.json); quorate slice list`, "suspended by corp")
}
