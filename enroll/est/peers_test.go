//go:build e2e

package est

import (
	"bufio"
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// publishingIssuer publishes a pending certificate after it has told the client to wait.
type publishingIssuer struct{ *enrolltest.Issuer }

func (i publishingIssuer) Issue(ctx context.Context, req enroll.Request) (*enroll.Issued, error) {
	defer i.SetPending(false)
	return i.Issuer.Issue(ctx, req)
}

func startServer(t *testing.T) (*enrolltest.Issuer, string) {
	issuer := enrolltest.New(t)
	server := httptest.NewUnstartedServer(testkit.Must(NewHandler(Config{
		Issuer: publishingIssuer{issuer}, RetryAfter: time.Second,
	})))
	server.TLS = &tls.Config{
		Certificates: []tls.Certificate{issuer.TLSCertificate()},
		ClientAuth:   tls.RequestClientCert,
	}
	server.TLS.DynamicRecordSizingDisabled = true // see the package comment
	server.StartTLS()
	t.Cleanup(server.Close)
	return issuer, server.URL
}

func run(t *testing.T, stdin []byte, program string, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), testtier.Peer(t, program), args...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, &stderr)
	}
	return out
}

func checkIssued(t *testing.T, cert *x509.Certificate, d *enrolltest.Device, key crypto.Signer) {
	t.Helper()
	if !slices.Equal(cert.DNSNames, []string{d.DNSName}) || !cert.PublicKey.(*ecdsa.PublicKey).Equal(key.Public()) {
		t.Errorf("got a certificate for %v, want one for %s and the new key", cert.DNSNames, d.DNSName)
	}
}

func TestStrongSwan(t *testing.T) {
	issuer, url := startServer(t)
	root, fetched := enrolltest.CertificateFile(t, issuer.Root), filepath.Join(t.TempDir(), "ca.der")
	run(t, nil, "pki", "--estca", "--url", url, "--cacert", root, "--caout", fetched)
	if !bytes.Equal(testkit.Must(os.ReadFile(fetched)), issuer.Root.Raw) {
		t.Error("pki --estca did not store the root")
	}

	// The first round enrols with the identity and has to poll. The second renews with the operator certificate.
	d := issuer.AddDevice(enrolltest.Good)
	cert, key := d.Certificate, d.Key
	issuer.SetPending(true)
	for range 2 {
		newKey := enrolltest.NewKey(t)
		csr := run(t, nil, "pki", "--req", "--in", enrolltest.KeyFile(t, newKey), "--type", "priv",
			"--dn", "CN=anything")
		der := run(t, csr, "pki", "--est", "--url", url, "--cacert", root,
			"--cacert", enrolltest.CertificateFile(t, issuer.CA),
			"--cert", enrolltest.CertificateFile(t, cert), "--key", enrolltest.KeyFile(t, key), "--interval", "1")
		cert, key = testkit.Must(x509.ParseCertificate(der)), newKey
		checkIssued(t, cert, d, key)
	}
	if n := issuer.Signed(); n != 2 {
		t.Errorf("%d certificates were signed, want 2", n)
	}
}

// TestLargeResponseFitsOneRecord checks what strongSwan needs to fetch the CA certificates after a root is replaced.
func TestLargeResponseFitsOneRecord(t *testing.T) {
	issuer, url := startServer(t)
	for range 10 {
		issuer.RootUpdates = append(issuer.RootUpdates, enroll.RootUpdate{NewWithNew: enrolltest.New(t).Root})
	}
	conn := testkit.Must(tls.Dial("tcp", strings.TrimPrefix(url, "https://"), &tls.Config{InsecureSkipVerify: true}))
	defer conn.Close()
	testkit.Must(conn.Write([]byte("GET " + Path + "/cacerts HTTP/1.1\r\nHost: localhost\r\n\r\n")))
	record := make([]byte, 16<<10) // Each read returns one record.
	res := testkit.Must(http.ReadResponse(bufio.NewReader(bytes.NewReader(record[:testkit.Must(conn.Read(record))])),
		nil))
	if n := testkit.Must(conn.Read(record)); n <= 4096 || int64(n) != res.ContentLength {
		t.Errorf("the second record has %d of the body's %d bytes, want all and more than 4096", n, res.ContentLength)
	}
}

func TestCurl(t *testing.T) {
	issuer, url := startServer(t)
	curl := func(stdin []byte, operation string, args ...string) string {
		args = append(args, "-sS", "--noproxy", "*", "--cacert", enrolltest.CertificateFile(t, issuer.Root),
			url+Path+operation)
		return string(run(t, stdin, "curl", args...))
	}
	cacerts := curl(nil, "/cacerts")
	listed := run(t, run(t, []byte(cacerts), "openssl", "base64", "-d"), "openssl", "pkcs7", "-inform", "DER",
		"-print_certs")
	if n := bytes.Count(listed, []byte("BEGIN CERTIFICATE")); n != 2 || strings.Index(cacerts, "\n") != 64 {
		t.Errorf("cacerts has %d certificates, want 2 in lines of 64 characters:\n%s", n, cacerts)
	}
	if got := curl(nil, "/csrattrs", "-w", "%{http_code}"); got != "204" {
		t.Errorf("csrattrs: got %q, want 204", got)
	}

	d := issuer.AddVendorDevice(enrolltest.Good)
	auth := []string{
		"--cert", enrolltest.CertificateFile(t, d.Certificate), "--key", enrolltest.KeyFile(t, d.Key), "--data-binary",
		"@-",
	}
	got := curl([]byte(encode(newCSR(d.Key))), "/simpleenroll", auth...)
	if !strings.HasPrefix(got, "request-unsupported") {
		t.Errorf("a form post got %q", got)
	}
	for operation, format := range map[string]func([]byte) []byte{
		"/simpleenroll":   func(der []byte) []byte { return []byte(encode(der)) },
		"/simplereenroll": func(der []byte) []byte { return run(t, der, "openssl", "base64") },
		"/label/simpleenroll": func(der []byte) []byte {
			return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
		},
	} {
		key := enrolltest.NewKey(t)
		body := curl(format(newCSR(key)), operation, append(auth, "-H", "Content-Type: application/pkcs10")...)
		checkIssued(t, decodeCertificates(t, body)[0], d, key)
	}
}
