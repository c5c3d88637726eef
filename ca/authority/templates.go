package authority

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// A Template is a kind of certificate, and the name of the built-in template for that kind. It takes its key types and
// extended key usages from the ledger's profile of the same name (docs/reference/profiles.md). An operator's own
// template is a [Program] of one of these kinds.
type Template string

const (
	SmallCell Template = "small-cell" // a base station: IKEv2, TLS client and TLS server (3GPP TS 33.310 clause 9.4)
	IoT       Template = "iot"        // a device that is only a TLS client
	Server    Template = "server"     // a TLS server, which may also be a client
	Gateway   Template = "gateway"    // a security gateway: IKEv2 and TLS
	NF        Template = "nf"         // a 5G network function (TS 33.310 clause 6.1.3c.3)
	// a network function of type SEPP; its DNS names carry its PLMN ids (clause 6.1.3c)
	SEPP Template = "sepp"
)

const year = 365 * 24 * time.Hour

// Templates returns all kinds.
func Templates() []Template { return []Template{SmallCell, IoT, Server, Gateway, NF, SEPP} }

// IsDevice reports whether the template is for devices.
func (t Template) IsDevice() bool { return t == SmallCell || t == IoT }

func (t Template) isNF() bool { return t == NF || t == SEPP }

// needsDNSName reports whether a certificate of this kind must have a DNS name, if it has a number of addresses.
func (t Template) needsDNSName(addresses int) bool {
	return t != NF && (addresses == 0 || t != Server && t != Gateway)
}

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
	id := uint16(0)
	validity := year
	switch t {
	case SmallCell:
		id = profile.SmallCell
	case IoT:
		id = profile.IoT
	case Server:
		id = profile.Server
		validity = 90 * 24 * time.Hour
	case Gateway:
		id = profile.Gateway
	case NF, SEPP:
		id = profile.NF
	}
	p, ok := profile.ByID(id)
	return kind{p, validity}, ok
}

// builtin returns the definition of the built-in template.
func (a *Authority) builtin(t Template) Definition {
	k, _ := t.kind()
	def := Definition{Name: string(t), Kind: t, Validity: int64(cmp.Or(a.cfg.Validity[t], k.validity) / time.Second)}
	for _, rule := range k.profile.Keys {
		if t == Server && rule.Kind == profile.RSA { // the default of Apache's mod_md and of other ACME clients
			rule.MinBits = 2048
		} else if a.cfg.AllowRSA2048 {
			rule.MinBits = cmp.Or(rule.LegacyBits, rule.MinBits)
		}
		for name, known := range keyTypes() {
			if known.Kind == rule.Kind && known.MinBits == rule.MinBits {
				def.Keys = append(def.Keys, name)
			}
		}
	}
	usage := `"keyUsage": ["digitalSignature"],`
	// Only a server has a use for RSA key transport (RFC 5280 section 4.2.1.12).
	if k.profile.KeyUsageMay&profile.KeyEncipherment != 0 && slices.Contains(k.profile.EKUs, profile.EKUServerAuth) {
		usage = `"keyUsage": ["digitalSignature"{{ if typeIs "*rsa.PublicKey" .Insecure.CR.PublicKey }}, "keyEncipherment"{{ end }}],`
	}
	purposes := `"extKeyUsage": ["serverAuth", "clientAuth"]`
	switch t {
	case IoT:
		purposes = `"extKeyUsage": ["clientAuth"]`
	case SmallCell:
		purposes += fmt.Sprintf(",\n\t\"unknownExtKeyUsage\": [%q]", profile.EKUIPsecIKE.String())
	case Gateway:
		purposes += fmt.Sprintf(",\n\t\"unknownExtKeyUsage\": [%q, %q]",
			profile.EKUIPsecIKE.String(), profile.EKUIKEIntermediate.String())
	}
	def.Text = "{\n\t\"subject\": {{ toJson .Subject }},\n\t\"sans\": {{ toJson .SANs }},\n\t" + usage + "\n\t" +
		purposes + "\n}\n"
	return def
}

// Builtin returns a built-in template, or nil if there is none of that name.
func (a *Authority) Builtin(t Template) *Program { return a.builtins[t] }

// keyTypes returns the values of Definition.Keys.
func keyTypes() map[string]profile.KeyRule {
	return map[string]profile.KeyRule{
		"p256": {Kind: profile.P256, MinBits: 256}, "p384": {Kind: profile.P384, MinBits: 384},
		"ed25519": {Kind: profile.Ed25519, MinBits: 256}, "rsa2048": {Kind: profile.RSA, MinBits: 2048},
		"rsa3072": {Kind: profile.RSA, MinBits: 3072}, "rsa4096": {Kind: profile.RSA, MinBits: 4096},
	}
}

// program returns the template that a request uses.
func (a *Authority) program(req Request) (*Program, error) {
	p := cmp.Or(req.Program, a.builtins[req.Template])
	if p == nil || p.Kind != req.Template {
		return nil, reason.New(reason.TemplateNotAllowed, "there is no template %q", req.Template)
	}
	return p, nil
}

// CheckKey reports whether Sign would certify a request's key. It refuses keys that the template does not list and keys
// that are known to be breakable with reason.KeyNotAccepted.
func (a *Authority) CheckKey(req Request) error {
	p, err := a.program(req)
	if err != nil {
		return err
	}
	spki, err := ca.SPKI(req.PublicKey)
	if err != nil {
		return reason.New(reason.KeyNotAccepted, "unsupported key type %T", req.PublicKey)
	}
	parsed, err := profile.ParseSPKI(spki)
	if err != nil {
		return reason.New(reason.KeyNotAccepted, "%v", err)
	}
	if parsed.ID() == a.keyID {
		return reason.New(reason.KeyNotAccepted, "this is the CA's own key")
	}
	keys := a.Effective(p).Keys
	for _, name := range keys {
		if rule := keyTypes()[name]; rule.Kind == parsed.Kind && parsed.Bits >= rule.MinBits {
			return nil
		}
	}
	return reason.New(reason.KeyNotAccepted, "the key is %s with %d bits; template %q accepts %s",
		parsed.Kind, parsed.Bits, p.Name,
		strings.Join(keys, ", "))
}

// Effective returns a template's definition with the validity and the key types of its kind, where it sets none.
func (a *Authority) Effective(p *Program) Definition {
	def := p.Definition
	base := a.builtins[p.Kind]
	def.Validity = cmp.Or(def.Validity, base.Validity)
	if len(def.Keys) == 0 {
		def.Keys = base.Keys
	}
	return def
}
