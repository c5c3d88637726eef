package stepca

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/smallstep/certificates/authority/config"
	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/client/input"
)

// The extended key usages that an operator's template can give to a TLS peer.
const (
	serverAuth = "serverAuth"
	clientAuth = "clientAuth"
)

// A shape is what a template puts into a certificate besides the names.
type shape struct {
	usages   []string // serverAuth, clientAuth or both
	encipher bool     // an RSA key gets keyEncipherment
}

// shapeOf understands step-ca's default template, and copies of it with other usages. It returns false for any other
// template, because that may refuse requests or restrict certificates in ways that would be lost.
func shapeOf(template string) (shape, bool) {
	action := func(words string) string { return `\{\{-?\s*` + strings.ReplaceAll(words, " ", `\s+`) + `\s*-?\}\}` }
	text := cmp.Or(template, x509util.DefaultLeafTemplate)
	s := shape{encipher: strings.Contains(text, `"keyEncipherment"`)}
	for _, r := range [][2]string{
		{action(`toJson \.Subject`), `"\u0000subject"`},
		{action(`toJson \.SANs`), `"\u0000sans"`},
		{action(`if typeIs "\*rsa\.PublicKey" \.Insecure\.CR\.PublicKey`) + `\s*"keyUsage":\s*\[[^\]{]*\],\s*` +
			action("else") + `([^{]*)` + action("end"), "$1"},
	} {
		text = regexp.MustCompile(r[0]).ReplaceAllString(text, r[1])
	}
	var fields struct {
		Subject     string               `json:"subject"`
		SANs        string               `json:"sans"`
		KeyUsage    x509util.KeyUsage    `json:"keyUsage"`
		ExtKeyUsage x509util.ExtKeyUsage `json:"extKeyUsage"`
	}
	if strings.Contains(text, "{{") || input.StrictJSON([]byte(text), &fields) != nil ||
		fields.Subject != "\x00subject" || fields.SANs != "\x00sans" ||
		x509.KeyUsage(fields.KeyUsage)&x509.KeyUsageDigitalSignature == 0 {
		return shape{}, false
	}
	s.usages = tlsUsages(fields.ExtKeyUsage)
	return s, len(s.usages) > 0
}

func tlsUsages(all []x509.ExtKeyUsage) (usages []string) {
	if slices.Contains(all, x509.ExtKeyUsageServerAuth) {
		usages = append(usages, serverAuth)
	}
	if slices.Contains(all, x509.ExtKeyUsageClientAuth) {
		usages = append(usages, clientAuth)
	}
	return usages
}

// commonShape returns the usages that all certificates have, or else serverAuth.
func commonShape(certs []Certificate) shape {
	usages := []string{serverAuth, clientAuth}
	for _, c := range certs {
		own := tlsUsages(c.ExtKeyUsage)
		usages = slices.DeleteFunc(usages, func(usage string) bool { return !slices.Contains(own, usage) })
	}
	if len(certs) == 0 || len(usages) == 0 {
		usages = []string{serverAuth}
	}
	return shape{usages: usages}
}

// text returns the template. As in step-ca, a renewal keeps its subject, because servers match on it. A new subject has
// only a common name and the attributes of step-ca's setting authority.template, which may be nil.
func (s shape) text(defaults *config.ASN1DN) string {
	attributes := *cmp.Or(defaults, new(config.ASN1DN))
	attributes.CommonName = "\x00"
	attributes.SerialNumber = ""           // The ledger allows a serial number only for a device.
	subject, _ := json.Marshal(attributes) // Strings always encode.
	usages, _ := json.Marshal(s.usages)
	encipher := ""
	if s.encipher {
		encipher = `{{ if typeIs "*rsa.PublicKey" .Insecure.CR.PublicKey }}, "keyEncipherment"{{ end }}`
	}
	return fmt.Sprintf(`{
{{- if .RenewedSubject }}
	"subject": {{ .RenewedSubject }},
{{- else if .Subject.CommonName }}
	"subject": %s,
{{- else }}
	"subject": {{ toJson .Subject }},
{{- end }}
	"sans": {{ toJson .SANs }},
	"keyUsage": ["digitalSignature"%s],
	"extKeyUsage": %s
}
`, strings.Replace(string(subject), `"\u0000"`, "{{ toJson .Subject.CommonName }}", 1), encipher, usages)
}

// templateName returns a name that differs for each provisioner, and from those of the built-in templates.
func templateName(provisioner string) string {
	plain := regexp.MustCompile(`[^a-z0-9]+`).ReplaceAllString(strings.ToLower(provisioner), "-")
	if plain == provisioner && len(plain) <= 40 {
		return "step-" + plain
	}
	return fmt.Sprintf("step-%.40s-%.4x", plain, sha256.Sum256([]byte(provisioner)))
}
