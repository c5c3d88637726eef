package factory_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/offer"
)

const (
	firstAdmin = " --signer KEYS/acme-cells/admin-1.key"
	screen     = 24 // lines
)

// reviewed opens an offer on the page Sign, and returns the review that precedes the second admin's signature. It
// checks that the command prints the same, and that this fits on a screen.
func (d *desk) reviewed(file, org string) (question, review string) {
	d.t.Helper()
	question = d.submit(d.submit(d.get("/sign"), "file", "@"+file), "signer", "KEYS/"+org+"/admin-2.key")
	d.want(question, `data-state="asking"`)
	review = find(question, `(?s)<pre class="output"[^>]*>(.*?)</pre>`)
	if printed := d.run(true, "sign "+file); printed != review || strings.Count(review, "\n") > screen {
		d.t.Errorf("the page shows\n%s\nand the command prints\n%s", review, printed)
	}
	return question, review
}

// commandsWithOffer returns the commands that have the flag --offer.
func commandsWithOffer(cmd *cobra.Command) (names []string) {
	if cmd.Flags().Lookup("offer") != nil && cmd.Flags().Lookup("cosigner") != nil {
		names = append(names, strings.TrimPrefix(cmd.CommandPath(), "quorate "))
	}
	for _, sub := range cmd.Commands() {
		names = append(names, commandsWithOffer(sub)...)
	}
	return names
}

func TestEveryOfferHasOneShortReview(t *testing.T) {
	d := openDesk(t)
	d.newLot("old", "ACME-01..ACME-40")
	d.run(true, "batch submit --signer "+line+" old.batch")
	d.newLot("again", "ACME-01..ACME-40")
	d.newLot("new", "ACME-41..ACME-80")
	d.run(false, "key new extra")
	d.run(true, "org agree --org acme-cells --out extra.admin extra.key")
	d.run(false, "device new --org acme-cells --serial ACME-90 --out one")
	d.run(false, "device new --org acme-cells --serial ACME-91 --out two")
	d.run(false, "device new --org acme-cells --serial ACME-01 --out next")
	testkit.Check(t, os.WriteFile("line.pub", []byte(d.run(false, "key public "+line)), 0o600))
	const three = " acme-cells/ACME-01 acme-cells/ACME-02 acme-cells/ACME-03"
	const byLine = " --signer " + line
	untested := commandsWithOffer(tree.New())
	for _, c := range []struct{ command, arguments, want string }{
		{"batch transfer", "--to op-one old.batch" + firstAdmin, `transfer 40 devices from acme-cells to op-one`},
		{"batch revoke", "--range ACME-01..ACME-30 old.batch" + firstAdmin, `revoke 30 cert(?s:.*)ACME-01\.\.ACME-30`},
		{"batch rework", "again.batch" + firstAdmin, `replace the keys of existing devices`},
		{"batch submit", "new.batch" + byLine, `part of batch(?s:.*)publish 40 cert(?s:.*)ACME-41\.\.ACME-80`},
		{"cert submit", "one/cert.pem two/cert.pem" + byLine, `publish 2 certificates(?s:.*)ACME-90\.\.ACME-91`},
		{"cert revoke", three, `revoke all certificates of 3 devices`},
		{"cert suspend", three, `suspend 3 certificates`},
		{"cert resume", three, `resume 3 certificates`},
		{"device transfer", "--to op-one" + three, `transfer 3 devices(?s:.*)ACME-01\.\.ACME-03`},
		{"device return", three, `return 3 devices`},
		{"device retire", three, `retire 3 devices`},
		{"device rekey", "--new-cert next/cert.pem --new-key next/key.pem acme-cells/ACME-01", `key of ACME-01`},
		{"contract appoint", "--role sensor parking" + three + firstAdmin, `grant 3 keys role sensor`},
		{"contract withdraw", "--role sensor parking" + three + firstAdmin, `from 3 keys role sensor`},
		{"gov withdraw", "7" + firstAdmin, `withdraw proposal 7`},
		{"org update", "--needed 1 --of 4 --add extra.admin" + firstAdmin, `admin keys of acme-cells(?s:.*)1 of 4`},
		{"org revoke", "acme-cells", `bulk-revoke and suspend acme-cells`},
		{"org key register", "extra.key" + firstAdmin, `register a line key`},
		{"org key revoke", "line.pub", `line key of acme-cells`},
	} {
		file := strings.ReplaceAll(c.command, " ", "-") + ".offer"
		d.run(true, c.command+" --offer "+file+" "+c.arguments)
		_, review := d.reviewed(file, "acme-cells")
		d.want(review, c.want)
		untested = slices.DeleteFunc(untested, func(name string) bool { return name == c.command })
	}
	// These need a service, a CA, a contract or a halted node. The named test writes and signs their offers.
	elsewhere := map[string]string{
		"audit disclosure approve": "programs/cli/person", "authority issuer add": "e2e/enrolment",
		"contract deploy": "contract-upgrade.txtar", "org key update": "contract.txtar", "gov refuse": "halted.txtar",
		"device activate": "sign.txtar", "join": "sign.txtar", "org ca register": "sign.txtar",
		"org ca retire": "sign.txtar", "org ca revoke": "sign.txtar",
	}
	for _, name := range untested {
		if elsewhere[name] == "" {
			t.Errorf("no test reviews the offer of quorate %s", name)
		}
	}
}

func TestSecondAdminSignsALargeBatch(t *testing.T) {
	last, count := "1100", "1,100" // It needs two transactions.
	if testtier.Long() {
		last, count = "6500", "6,500"
	}
	d := openDesk(t)
	d.newLot("lot", "ACME-0001..ACME-"+last)
	d.run(true, "batch submit --signer "+line+" lot.batch")
	d.run(true, "batch transfer --to op-one --offer lot.offer lot.batch"+firstAdmin)
	summary := `transfer ` + count + ` devices from acme-cells to op-one\n.*ACME-0001\.\.ACME-` + last + `\n`
	question, review := d.reviewed("lot.offer", "acme-cells")
	d.want(review, summary, `quorate sign --list lot.offer`)
	d.want(d.confirm(question), done, `Download lot.offer`)

	read := d.submit(d.get("/devices/accept"), "offer", "@lot.offer")
	d.want(d.submit(read, admins("op-one")...), summary)
	listed := d.submit(read[strings.LastIndex(read, "data-form"):])
	list := d.get(find(listed, `href="([^"]*/files/operations.txt)"`))
	if n := len(regexp.MustCompile(`(?m)^transfer ACME-\d+ to op-one`).FindAllString(list, -1)); last != fmt.Sprint(n) {
		t.Errorf("the list has %d transfers, want %s", n, last)
	}
}

func TestOfferCannotHideAChangeOfAdmins(t *testing.T) {
	d := openDesk(t)
	d.newLot("lot", "ACME-001..ACME-150")
	d.run(true, "batch submit --signer "+line+" lot.batch")
	d.run(false, "key new extra")
	d.run(true, "org agree --org acme-cells --out extra.admin extra.key")
	var mixed []byte
	expires := ledger.MillisOf(time.Now().Add(offer.Window))
	for _, command := range []string{
		"batch revoke --range ACME-001..ACME-056 lot.batch",
		"org update --org acme-cells --needed 1 --of 4 --add extra.admin",
		"batch revoke --range ACME-057..ACME-150 lot.batch",
	} {
		d.run(true, command+" --offer part.offer")
		part := testkit.Must(ledger.ParseOffer(testkit.Must(os.ReadFile("part.offer"))))
		part.Tx.Expires = expires
		mixed = append(mixed, ledger.NewOffer(part.Tx, part.Bodies, part.Tx.Signers).Format()...)
		testkit.Check(t, os.Remove("part.offer"))
	}
	testkit.Check(t, os.WriteFile("recall.offer", mixed, 0o600))
	const refusal = `2 different effects, such as "replace the admin keys`
	for _, command := range []string{"sign --yes", "sign --yes --offline", "batch accept", "device accept"} {
		d.want(d.refuse(command+" recall.offer"+firstAdmin), `offer-mixed`, refusal)
	}
	d.want(d.submit(d.get("/sign"), "file", "@recall.offer"), failed, `data-field="file"`, refusal)
	d.want(d.submit(d.get("/devices/accept"), "offer", "@recall.offer"), failed, refusal)
}

func TestOneReviewCoversARecall(t *testing.T) {
	d := openDesk(t)
	lot := d.newLot("lot", "ACME-0001..ACME-1100")
	d.run(true, "batch submit --signer "+line+" lot.batch")
	question := d.submit(d.get(lot+"/revoke"), admins("acme-cells", "range", "ACME-0002..ACME-1100")...)
	d.want(question, `revoke 1,099 certificates(?s:.*)ACME-0002\.\.ACME-1100`)
	d.want(d.confirm(question), done, `1099 revoked`)
}

func TestPageNamesWhatARecallMisses(t *testing.T) {
	d := openDesk(t)
	lot := d.newLot("lot", "ACME-1..ACME-2")
	d.run(true, "batch submit --signer "+line+" lot.batch")
	d.run(false, "device new --org acme-cells --serial ACME-3 --out late")
	d.run(false, "batch import --org acme-cells --signer "+line+" --out lot.batch late/cert.pem")
	question := d.submit(d.get(lot+"/revoke"), admins("acme-cells")...)
	d.want(d.confirm(question), `2 revoked, 1 refused`, `The refused devices can still be used`, `ACME-3`)
	testkit.Eventually(t, "the node has indexed the lot", func() bool {
		return !strings.Contains(d.get(lot), "still indexing")
	})
	d.want(d.get(lot), `/revoke"`, `does not stop a device`)
	question = d.submit(d.get(lot+"/revoke"), admins("acme-cells", "range", "ACME-3..ACME-3")...)
	d.want(d.confirm(question), done, `1 revoked`)
}
