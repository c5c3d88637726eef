//go:build e2e

package scep

import (
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// runClient runs a script that must enrol with first.pem as the result, and then renew with second.pem as the result.
// If the fixture's certificates are pending, the first is published after the client has been told to poll.
func (f *fixture) runClient(peer, script string) {
	testtier.Peer(f.t, peer)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f.ServeHTTP(w, r); f.Signed() > 0 {
			f.SetPending(false)
		}
	}))
	defer server.Close()
	cmd := exec.CommandContext(f.t.Context(), "timeout", "120", "bash", "-euc", script)
	cmd.Dir = f.t.TempDir()
	cmd.Env = append(os.Environ(), "URL="+server.URL+Path, "NAME="+hostName, "CHALLENGE="+challenge,
		"KEY="+enrolltest.KeyFile(f.t, testKeys()[1]), "NEXT_KEY="+enrolltest.KeyFile(f.t, testKeys()[2]))
	cmd.Stdout, cmd.Stderr = f.t.Output(), f.t.Output()
	if err := cmd.Run(); err != nil {
		f.t.Fatal(err)
	}
	for file, credential := range map[string]string{"first.pem": enrolltest.CredentialID, "second.pem": ""} {
		block, _ := pem.Decode(testkit.Must(os.ReadFile(filepath.Join(cmd.Dir, file))))
		cert := testkit.Must(x509.ParseCertificate(block.Bytes))
		got := f.Record(cert).Request.Client.Credential
		if got != credential || !slices.Equal(cert.DNSNames, []string{hostName}) {
			f.t.Errorf("%s has the names %v and came from the credential %q, want %q",
				file, cert.DNSNames, got, credential)
		}
	}
}

func TestScepclient(t *testing.T) {
	newFixture(t).runClient("scepclient", `
		scepclient -server-url $URL -private-key key.pem -cn $NAME -challenge $CHALLENGE
		cp client.pem first.pem
		scepclient -server-url $URL -private-key key.pem -cn $NAME
		cp client.pem second.pem`)
}

func TestStrongSwan(t *testing.T) {
	f := newFixture(t)
	f.SetPending(true)
	f.runClient("pki", `
		pki --scepca --url $URL --caout ca.pem --raout ra.pem --outform pem
		options="--url $URL --dn CN=$NAME --cacert-enc ra.pem --cacert-sig ra.pem --cacert ca.pem --cacert ca-1.pem --outform pem"
		pki --scep $options --in $KEY --san $NAME --password $CHALLENGE --interval 1 > first.pem
		pki --scep $options --in $NEXT_KEY --cert first.pem --key $KEY > second.pem`)
}

func TestCertmonger(t *testing.T) {
	testtier.Soak(t)
	f := newFixture(t)
	f.SetPending(true)
	f.runClient("getcert", `
		mkdir requests cas
		export CERTMONGER_REQUESTS_DIR=$PWD/requests CERTMONGER_CAS_DIR=$PWD/cas CERTMONGER_TMPDIR=$PWD CERTMONGER_LOCAL_CA_DIR=$PWD
		declare -p CERTMONGER_TMPDIR PATH URL NAME CHALLENGE > steps # certmonger clears the environment
		cat >> steps <<-'END'
			await() { for i in $(seq 200); do getcert $1 | grep -q $2 && return; sleep 0.2; done; getcert $1; exit 1; }
			cd $CERTMONGER_TMPDIR
			getcert add-scep-ca -c op -u $URL
			await list-cas thumbprint
			getcert request -c op -I gw -k $PWD/key.pem -f $PWD/cert.pem -N CN=$NAME -D $NAME -L $CHALLENGE
			await list CA_WORKING
			getcert refresh -i gw
			await list MONITORING
			cp cert.pem first.pem
			getcert resubmit -i gw -w
			getcert list
			cp cert.pem second.pem
		END
		PATH=$PATH:/usr/sbin certmonger -L -P $PWD/socket -n -c "bash -eu $PWD/steps"
		test -f second.pem`)
}
