package cli_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

func TestResolver(t *testing.T) {
	n := devnettest.Start(t, 1)
	one, two := n.Publish(t, "ACME-1"), n.Publish(t, "ACME-2")
	t.Chdir(t.TempDir())
	if err := os.Mkdir("acme-cells", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := ca.WriteCertificate("acme-cells/ACME-2", one.DER); err != nil {
		t.Fatal(err)
	}
	r := &cli.Resolver{Client: n.Client, Notes: io.Discard}
	for _, test := range []struct {
		arg  string
		want []byte
		exit int
	}{
		{arg: "acme-cells/ACME-1", want: one.DER},
		{arg: "did:quorate:quorate.example:device:acme-cells:ACME-2", want: two.DER},
		{arg: "acme-cells/ACME-2", want: one.DER}, // The file takes precedence.
		{arg: "acme-cells/ACME-3", exit: cli.ExitUnknown},
		{arg: "op-one/ACME-1", exit: cli.ExitUnknown},
		{arg: "did:quorate:quorate.example:nf:acme-cells:ACME-1", exit: cli.ExitUnknown},
		{arg: "nobody/ACME-1", exit: cli.ExitUsage},
		{arg: "acme-cells/missing.pem", exit: cli.ExitUsage},
		{arg: "did:quorate:other.example:device:acme-cells:ACME-1", exit: cli.ExitUsage},
		{arg: "did:quorate:quorate.example:org:acme-cells", exit: cli.ExitUsage},
		{arg: "did:web:example.org", exit: cli.ExitUsage},
	} {
		got, err := r.Certificate(t.Context(), test.arg)
		exit := cli.ExitYes
		if err != nil {
			exit, _ = cli.ExitCode(err)
		}
		if exit != test.exit || !bytes.Equal(got, test.want) {
			t.Errorf("%s: exit code %d, want %d; expected certificate: %t; error: %v",
				test.arg, exit, test.exit, bytes.Equal(got, test.want), err)
		}
	}

	t.Run("node substitutes another device", func(t *testing.T) {
		asked, other := fmt.Sprintf("%x", *one.Effects.Device), fmt.Sprintf("%x", *two.Effects.Device)
		node, err := url.Parse(n.Nodes[0])
		if err != nil {
			t.Fatal(err)
		}
		proxy := testkit.Proxy(node)
		liar := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if path.Base(req.URL.Path) != asked {
				proxy.ServeHTTP(w, req)
				return
			}
			req.URL.Path = strings.Replace(req.URL.Path, asked, other, 1)
			req.Header.Del("Accept-Encoding")
			answer := httptest.NewRecorder()
			proxy.ServeHTTP(answer, req)
			fmt.Fprint(w, strings.ReplaceAll(answer.Body.String(), other, asked))
		}))
		defer liar.Close()
		c, err := client.New(client.Config{Nodes: []string{liar.URL}, Policy: n.Client.Trust().Policy()})
		if err != nil {
			t.Fatal(err)
		}
		_, err = (&cli.Resolver{Client: c, Notes: io.Discard}).Certificate(t.Context(), "acme-cells/ACME-1")
		if code, _ := reason.CodeOf(err); code != reason.AnswerNotTrusted {
			t.Errorf("got %v, want %v", err, reason.AnswerNotTrusted)
		}
	})
}
