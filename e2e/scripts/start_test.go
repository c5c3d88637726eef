//go:build e2e

package scripts

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

const (
	startGuide        = "../../docs/guides/start.md"
	chineseStartGuide = "../../docs/guides/start.zh-CN.md"

	// consortiumWords are the words that an organisation on its own never needs.
	consortiumWords = "genesis|channel|quorum"
)

// alonePrelude begins the script of a user who has no context yet. The script fails if init or serve has printed one of
// the consortiumWords.
const alonePrelude = `
export QUORATE_CONFIG=$PWD/home/config.json
set -o pipefail

# serve FILE starts the daemon, and waits until it is ready.
serve() {
	: >serve.out
	quorate serve --config "$1" >serve.out 2>&1 &
	daemon=$!
	until grep -q '^ready ' serve.out; do kill -0 $daemon || { cat serve.out; exit 1; }; sleep 0.05; done
}

# printed TEXT prints the command with that text, from the output of init.
printed() { grep '^  ' init.out | grep -e "$1"; }

# fails TEXT COMMAND... runs a command that must fail with a message.
fails() { if "${@:2}" >failed.out 2>&1; then exit 1; fi; grep -e "$1" failed.out; }
`

// followAlone runs a script in which "quorate init" gets free ports, "quorate serve" runs in the background, and ID and
// SECRET stand for the credential that init printed.
func followAlone(t *testing.T, script string) {
	port := testkit.Must(freeport.Range(installation.PortCount))
	script = regexp.MustCompile(`:844\d`).ReplaceAllStringFunc(script, func(text string) string {
		return fmt.Sprint(":", testkit.Must(strconv.Atoi(text[1:]))-installation.DefaultPort+port)
	})
	script = regexp.MustCompile(`(?m)^quorate init .*`).
		ReplaceAllString(script, fmt.Sprintf("$0 --port %d | tee init.out", port))
	script = strings.NewReplacer("\nquorate serve --config ", "\nserve ",
		"--kid ID --hmac SECRET", `$(printed lego | grep -o -e '--kid [^ ]* --hmac [^ ]*')`).Replace(script)
	script = alonePrelude + script + "\nif grep -iE '" + consortiumWords + "' init.out serve.out; then exit 1; fi\n"
	followPages(t, script, script)
}

// TestReadmeStart runs the README's three commands for one organisation.
func TestReadmeStart(t *testing.T) {
	testtier.Peer(t, "lego")
	script := scriptOf(t, "../../README.md", "## Start alone in three commands")
	if chinese := scriptOf(t, "../../README.zh-CN.md", "## 三条命令,单独起步"); chinese != script {
		t.Errorf("the commands differ.\nEnglish:\n%s\nChinese:\n%s", script, chinese)
	}
	if n := strings.Count(script, "\n"); n != 3 {
		t.Errorf("the README has %d commands, want 3", n)
	}
	followAlone(t, script+"openssl verify -CAfile corp/root.pem -untrusted .lego/certificates/*.issuer.crt "+
		".lego/certificates/www.corp.example.crt")
}

// TestStartGuide runs the first tasks of the guide for one organisation. The later ones have their own tests.
func TestStartGuide(t *testing.T) {
	testtier.Peer(t, "jq")
	testtier.Peer(t, "lego")
	var operator string
	for _, heading := range []string{
		"Get the first certificate",
		"Get certificates for other names",
		"Check and revoke a certificate",
		"Sign people in",
		"Keep the keys safe",
	} {
		operator += scriptOf(t, startGuide, "## "+heading)
	}
	followAlone(t, operator+`
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout own-root.key -out own-root.pem \
	-subj /CN=Root -days 3650 -addext keyUsage=critical,keyCertSign,cRLSign
`+scriptOf(t, startGuide, "## Use a root that you already have")+`
eval "$(printed lego | sed 's|corp/root.pem|own-root.pem|')"
openssl verify -CAfile own-root.pem -untrusted ca-2.pem $CERT`)
	// The reader has an operator's context by now, whose daemon is stopped.
	followAlone(t, "quorate init corp --dns corp.example --host localhost\n"+
		scriptOf(t, startGuide, "## Publish devices"))
}

// TestStartOver deletes a folder and runs the same init again.
func TestStartOver(t *testing.T) {
	followAlone(t, `
for round in 1 2 3; do
rm -rf corp
quorate init corp --dns corp.example --host localhost
done
serve corp/quorate.json
quorate authority credential add --allow mail.corp.example
quorate org list

quorate context use corp
fails 'unknown authority.*the context corp, and quorate context list' quorate authority credential list
fails 'the context corp, and quorate context list' quorate org list
fails 'the context corp-2, and quorate context list' quorate gov member list --context corp-2`)
}

// TestStartGuideWords checks the guide's vocabulary, and that its translation has the same commands.
func TestStartGuideWords(t *testing.T) {
	for page, words := range map[string]string{startGuide: consortiumWords, chineseStartGuide: "创世|通道|法定"} {
		if found := regexp.MustCompile("(?i).*(" + words + ").*").Find(testkit.Must(os.ReadFile(page))); found != nil {
			t.Errorf("%s has a word that one organisation does not need: %s", page, found)
		}
	}
	english, chinese := scriptOf(t, startGuide, "# Start alone"), scriptOf(t, chineseStartGuide, "# 单独起步")
	if english != chinese {
		t.Errorf("the commands differ.\nEnglish:\n%s\nChinese:\n%s", english, chinese)
	}
}

// TestPrintedLines runs what init prints for a vendor that is also an operator, and fetches every URL in the results.
func TestPrintedLines(t *testing.T) {
	for _, peer := range []string{"lego", "certbot", "curl"} {
		testtier.Peer(t, peer)
	}
	followAlone(t, `
mkdir "it's here"
quorate init "it's here" --dns corp.example --host 127.0.0.1 --vendor --operator
eval "$(printed 'quorate serve' | sed 's/quorate serve --config/serve/')"
for line in lego certbot 'batch new' 'batch submit'; do eval "$(printed " $line ")"; done
mv "it's here/offline" safe; cp "it's here/root.pem" .

tar xf lot-1-keys.tar CORP-000001
openssl cmp -cmd ir -server http://127.0.0.1:8442/.well-known/cmp -trusted root.pem -subject /CN=device \
	-cert CORP-000001/cert.pem -key CORP-000001/key.pem -extracerts CORP-000001/cert.pem \
	-newkey CORP-000001/key.pem -certout device.pem

issuer=certbot/live/www.corp.example/chain.pem
for cert in device.pem certbot/live/www.corp.example/cert.pem .lego/certificates/www.corp.example.crt; do
	openssl ocsp -issuer $issuer -cert $cert -CAfile root.pem -url "$(openssl x509 -in device.pem -noout -ocsp_uri)" \
		-respout answer.der | grep ': good'
	openssl ocsp -respin answer.der -CAfile root.pem # The answer has the issuing CA's certificate.
	for url in $(for c in $cert $issuer; do openssl x509 -in $c -noout -text; done | grep -oE 'http:.*\.(der|crl)'); do
		curl -fsS -o /dev/null $url
		fetched=$((${fetched-0} + 1))
	done
done
test $fetched = 12

# The context outlives a move of the folder, and a second init leaves it current.
kill $daemon; wait $daemon; mv "it's here" moved; serve moved/quorate.json
fails 'exists already' quorate init moved --dns corp.example --host localhost
out=$(quorate init second --dns corp.example --vendor)
grep 'The current context is still corp\.' <<<"$out"
grep 'batch submit .* --context corp-2 ' <<<"$out"
quorate cert status device.pem
quorate authority credential list | grep ' 2/2 '
test -z "$(find moved safe -name admin.json)"

# The commands of the node and of the service accept the one file.
quorate node --config moved/quorate.json --check
quorate serve --probe --config moved/quorate.json
quorate serve admin recover alice --config moved/quorate.json --out alice.json
quorate authority credential list --service alice.json`)
}

// TestInitAsks answers the questions of init at a terminal. The host does not resolve, and there is no home directory.
func TestInitAsks(t *testing.T) {
	testtier.Peer(t, "script")
	testtier.Peer(t, "lego")
	followAlone(t, `
fails 'directory is missing' quorate init
fails '--host' quorate init corp --dns corp.invalid
unset HOME XDG_CONFIG_HOME QUORATE_CONFIG
printf 'corp\n\ncorp.invalid\n\n\n' | script -qec "quorate init --port $(cut -d: -f2 <<<:8440)" /dev/null |
	tr -d '\r' >init.out
grep 'ca.corp.invalid does not lead to this machine' init.out
grep 'No context was saved' init.out
serve corp/quorate.json
eval "$(printed lego)"
eval "$(printed 'credential add' | sed s/NAME/mail/)"`)
}
