// Package clientline writes the command lines with which stock clients enrol. The commands and the pages for admins
// both show them. Each is one line for a POSIX shell.
package clientline

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	cmpserver "github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/enroll/est"
	"github.com/quorate-pki/quorate/enroll/scep"
)

// An Enrolment has what a client must know.
type Enrolment struct {
	ID, Secret string // of the credential; an open one has no secret
	Name       string // the DNS name or IP address to ask for
	Root       string // the path of the root certificate on the client's machine
	Directory  string // the URL of the ACME directory
	Email      string // for the ACME account
	Service    string // the service's HTTPS address; only CMP, EST and SCEP need it
	// Challenge is the type of ACME challenge that the client must pass, or empty if the credential grants the name.
	Challenge string
}

// For returns the enrolment of a credential from the admin API, with the root in root.pem. If the credential comes
// without its secret, the word SECRET stands for it.
func For(c *enroll.Credential) Enrolment {
	e := Enrolment{
		ID:        c.ID,
		Root:      "root.pem",
		Directory: cmp.Or(c.DirectoryURL, acme.DirectoryURL(c.ServiceURL, "")),
		Email:     c.ID + "@acme.invalid", // lego keeps one account for each server and email address.
		Service:   c.ServiceURL,
	}
	if !c.Open {
		e.Secret = cmp.Or(c.Secret, "SECRET")
	}
	allowed := slices.DeleteFunc(slices.Clone(c.Policy), func(r enroll.Rule) bool { return r.Action != enroll.Allow })
	e.Name = allowed.ExampleName()
	if e.Name != "" || c.Policy.ExampleName() == "" {
		return e
	}
	e.Name = c.Policy.ExampleName()
	e.Challenge = "dns-01"
	switch {
	case len(c.Challenges) == 0 || slices.Contains(c.Challenges, "http-01"):
		e.Challenge = "http-01"
	case slices.Contains(c.Challenges, "tls-alpn-01"):
		e.Challenge = "tls-alpn-01"
	}
	return e
}

// A Line is the command of one client.
type Line struct{ Client, Command string }

// Lines returns the commands of all clients that can use the enrolment.
func (e Enrolment) Lines() (lines []Line) {
	hasDNSName := e.Name != "" && !e.isAddress() // Debian's lego and certbot cannot order only an address.
	if hasDNSName {
		lines = append(lines, Line{"lego (ACME)", e.Lego()})
	}
	if hasDNSName && (e.Challenge == "" || e.Challenge == "http-01") {
		lines = append(lines, Line{"certbot (ACME)", e.Certbot()})
	}
	if e.Challenge == "" {
		lines = append(lines,
			Line{"OpenSSL (CMP)", e.cmp()}, Line{"curl (EST)", e.est()}, Line{"scepclient (SCEP)", e.scep()})
	}
	return lines
}

// Lego returns the command of the ACME client lego. It opens a port only for a challenge.
func (e Enrolment) Lego() string {
	binding := ""
	if e.Secret != "" {
		binding = format(" --eab --kid %s --hmac %s", e.ID, e.Secret)
	}
	solver := cmp.Or(map[string]string{"tls-alpn-01": " --tls", "dns-01": " --dns manual"}[e.Challenge], " --http")
	return format("LEGO_CA_CERTIFICATES=%s lego --server %s --accept-tos --email %s", e.Root, e.Directory, e.Email) +
		binding + solver + format(" --domains %s run", e.Name)
}

// Certbot returns the command of the ACME client certbot, which then keeps its files in the current directory. Of the
// challenges, it passes only http-01.
func (e Enrolment) Certbot() string {
	binding := ""
	solver := " --standalone"
	if e.Secret != "" {
		binding = format(" --eab-kid %s --eab-hmac-key %s", e.ID, e.Secret)
	}
	if e.Challenge == "" {
		solver = " --webroot -w ."
	}
	return format("REQUESTS_CA_BUNDLE=%s certbot certonly --server %s -n --agree-tos --register-unsafely-without-email",
		e.Root, e.Directory) + binding + solver +
		format(" --config-dir certbot --work-dir certbot --logs-dir certbot -d %s", e.Name)
}

// newKey generates key.pem, unless that would overwrite a key.
const newKey = "{ [ -e key.pem ] || openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out key.pem; } && "

func (e Enrolment) cmp() string {
	names := ""
	if e.Name != "" {
		names = format(" -sans %s", e.Name)
	}
	return newKey + format("openssl cmp -cmd ir -server %s -tls_used -tls_trusted %s -ref %s -secret %s",
		e.Service+cmpserver.Path, e.Root, e.ID, "pass:"+e.Secret) +
		" -newkey key.pem -subject /CN=client" + names + " -certout cert.pem -extracertsout chain.pem"
}

func (e Enrolment) est() string {
	names := ""
	if e.isAddress() {
		names = format(" -addext %s", "subjectAltName=IP:"+e.Name)
	} else if e.Name != "" {
		names = format(" -addext %s", "subjectAltName=DNS:"+e.Name)
	}
	return newKey + "openssl req -new -key key.pem -subj /CN=client" + names + " -outform DER | openssl base64 | " +
		format("curl -sS --fail-with-body --cacert %s --user %s -H %s --data-binary @- -o answer.b64 %s && ",
			e.Root, e.ID+":"+e.Secret, "Content-Type: application/pkcs10", e.Service+est.Path+"/simpleenroll") +
		"openssl base64 -d -in answer.b64 | openssl pkcs7 -inform DER -print_certs -out cert.pem"
}

func (e Enrolment) scep() string {
	return format("SSL_CERT_FILE=%s scepclient -server-url %s -private-key rsa.key -cn %s -challenge %s",
		e.Root, e.Service+scep.Path, cmp.Or(e.Name, "client"), e.ID+":"+e.Secret)
}

func (e Enrolment) isAddress() bool {
	_, err := netip.ParseAddr(e.Name)
	return err == nil
}

// format is like fmt.Sprintf, but quotes each value.
func format(line string, values ...string) string {
	words := make([]any, len(values))
	for i, value := range values {
		words[i] = input.Quote(value)
	}
	return fmt.Sprintf(line, words...)
}
