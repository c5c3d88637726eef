package clientline

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/enroll"
)

// The tests in e2e/pages run the lines.
func TestLines(t *testing.T) {
	type settings = enroll.CredentialSettings
	challenge := enroll.Rules(enroll.Challenge, "*.lab.example")
	for _, c := range []struct {
		settings      settings
		clients, want string
	}{
		{settings{Policy: append(challenge, enroll.Rules(enroll.Allow, "www.example")...)},
			"lego certbot OpenSSL curl scepclient", "--hmac SECRET --http --domains www.example run"},
		{settings{Policy: enroll.Rules(enroll.Allow, "10.1.0.0/16")}, "OpenSSL curl scepclient", "IP:10.1.0.1"},
		{settings{NFInstanceID: "1"}, "OpenSSL curl scepclient", "/CN=client -certout"},
		{settings{Policy: challenge}, "lego certbot", "SECRET --standalone"},
		{settings{Policy: challenge, Open: true, Challenges: []string{"dns-01"}}, "lego",
			"--email id@acme.invalid --dns manual --domains host.lab.example run"},
		{settings{Policy: challenge}, "lego certbot", `--server 'https://a'\'';b/acme/directory' `},
	} {
		var clients []string
		var text string
		credential := &enroll.Credential{ID: "id", CredentialSettings: c.settings, ServiceURL: "https://a';b"}
		for _, line := range For(credential).Lines() {
			clients, text = append(clients, strings.Fields(line.Client)[0]), text+line.Command+"\n"
		}
		if strings.Join(clients, " ") != c.clients || !strings.Contains(text, c.want) {
			t.Errorf("%+v gives\n%swant the clients %s, and %q", c.settings, text, c.clients, c.want)
		}
	}
}
