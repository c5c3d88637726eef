package authority

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	_ "embed"
	"slices"
	"text/template"
	"time"

	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// A Template is a kind of certificate. It takes its key types and extended key usages from the ledger's profile of the
// same name (docs/reference/profiles.md).
type Template string

const (
	SmallCell Template = "small-cell" // a base station: IKEv2, TLS client and TLS server (3GPP TS 33.310 clause 9.4)
	IoT       Template = "iot"        // a device that is only a TLS client
	Server    Template = "server"     // a TLS server, which may also be a client
	Gateway   Template = "gateway"    // a security gateway: IKEv2 and TLS
	NF        Template = "nf"         // a 5G network function (TS 33.310 clause 6.1.3c.3)
	SEPP      Template = "sepp"       // a network function of type SEPP; its DNS names carry its PLMN ids (clause 6.1.3c)
)

const year = 365 * 24 * time.Hour

// Templates returns all templates.
func Templates() []Template { return []Template{SmallCell, IoT, Server, Gateway, NF, SEPP} }

// IsDevice reports whether the template is for devices.
func (t Template) IsDevice() bool { return t == SmallCell || t == IoT }

func (t Template) isNF() bool { return t == NF || t == SEPP }

// Profile returns the id of the ledger profile that corresponds to the template, or 0 for an unknown template.
func (t Template) Profile() uint16 {
	k, ok := t.kind()
	if !ok {
		return 0
	}
	return k.profile.ID
}

type kind struct {
	profile  *profile.Profile
	validity time.Duration // the default
}

func (t Template) kind() (kind, bool) {
	id, validity := uint16(0), year
	switch t {
	case SmallCell:
		id = profile.SmallCell
	case IoT:
		id = profile.IoT
	case Server:
		id, validity = profile.Server, 90*24*time.Hour
	case Gateway:
		id = profile.Gateway
	case NF, SEPP:
		id = profile.NF
	}
	p, ok := profile.ByID(id)
	return kind{p, validity}, ok
}

// CheckKey reports whether Sign would certify a key under a template. It refuses keys that the template's profile lacks
// and keys that are known to be breakable with reason.KeyNotAccepted.
func (a *Authority) CheckKey(t Template, key crypto.PublicKey) error {
	k, ok := t.kind()
	if !ok {
		return reason.New(reason.TemplateNotAllowed, "there is no template %q", t)
	}
	spki, err := ca.SPKI(key)
	if err != nil {
		return reason.New(reason.KeyNotAccepted, "unsupported key type %T", key)
	}
	parsed, err := profile.ParseSPKI(spki)
	if err != nil {
		return reason.New(reason.KeyNotAccepted, "%v", err)
	}
	if parsed.ID() == a.keyID {
		return reason.New(reason.KeyNotAccepted, "this is the CA's own key")
	}
	for _, rule := range k.profile.Keys {
		if rule.Kind != parsed.Kind {
			continue
		}
		least := rule.MinBits
		if a.cfg.AllowRSA2048 {
			least = cmp.Or(rule.LegacyBits, least)
		}
		if parsed.Bits < least {
			return reason.New(reason.KeyNotAccepted, "the %s key has %d bits; template %q needs at least %d", parsed.Kind, parsed.Bits, t, least)
		}
		return nil
	}
	return reason.New(reason.KeyNotAccepted, "template %q does not accept %s keys; use P-256", t, parsed.Kind)
}

// leafTemplate is the x509util template of all end-entity certificates. Its data is a templateData.
//
//go:embed leaf.tmpl
var leafTemplate string

type templateData struct {
	Country, Organization, Vendor, Serial, CommonName string
	DNSNames                                          []string
	Extensions                                        []x509util.Extension
	KeyUsage, ExtKeyUsage                             []string
}

// parseTemplate parses the template once. x509util.WithTemplate would parse it again for every certificate.
func parseTemplate() (*template.Template, error) {
	return template.New("leaf").Funcs(x509util.GetFuncMap()).Parse(leafTemplate)
}

// render returns the unsigned certificate of a checked request, without serial number, dates and URLs.
func (a *Authority) render(k kind, req Request) (*x509.Certificate, error) {
	data, err := a.templateData(k, req)
	if err != nil {
		return nil, err
	}
	cert, err := x509util.NewCertificateFromX509(&x509.Certificate{PublicKey: req.PublicKey},
		func(_ *x509.CertificateRequest, o *x509util.Options) error {
			o.CertBuffer = new(bytes.Buffer)
			return a.template.Execute(o.CertBuffer, data)
		})
	if err != nil {
		return nil, err
	}
	return cert.GetCertificate(), nil
}

func (a *Authority) templateData(k kind, req Request) (*templateData, error) {
	data := &templateData{Country: a.cfg.Country, Organization: a.cfg.Organization, Vendor: req.Vendor, Serial: req.Serial,
		DNSNames: req.DNSNames, KeyUsage: []string{"digitalSignature"}}
	// Only a server has a use for RSA key transport (RFC 5280 section 4.2.1.12).
	_, isRSA := req.PublicKey.(*rsa.PublicKey)
	if isRSA && k.profile.KeyUsageMay&profile.KeyEncipherment != 0 && slices.Contains(k.profile.EKUs, profile.EKUServerAuth) {
		data.KeyUsage = append(data.KeyUsage, "keyEncipherment")
	}
	for _, usage := range k.profile.EKUs {
		data.ExtKeyUsage = append(data.ExtKeyUsage, usage.String())
	}
	if req.Template.IsDevice() {
		name, err := a.DeviceName(req.Vendor, req.Serial)
		if err != nil {
			return nil, err
		}
		data.DNSNames = []string{name}
	}
	if i := slices.IndexFunc(data.DNSNames, func(name string) bool { return len(name) <= maxAttribute }); i >= 0 {
		data.CommonName = data.DNSNames[i]
	}
	if !req.Template.isNF() {
		return data, nil
	}
	if req.Template == SEPP {
		req.NFTypes = []string{typeSEPP}
	}
	// x509util cannot mark the alternative names critical, so they are passed in as an encoded extension.
	extensions, err := ca.NFExtensions(req.DNSNames, req.NFInstanceID, req.NFTypes)
	for _, e := range extensions {
		data.Extensions = append(data.Extensions, x509util.Extension{ID: x509util.ObjectIdentifier(e.Id), Critical: e.Critical, Value: e.Value})
	}
	data.Country, data.Organization, data.DNSNames = cmp.Or(a.cfg.Country, "XX"), a.cfg.HomeDomain, nil
	return data, err
}
