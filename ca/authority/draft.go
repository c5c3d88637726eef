package authority

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// The attributes of the inventory that are a device's names. Spaces separate several values.
const (
	AttributeDNS = "dns"
	AttributeIP  = "ip"
)

// AttributeZone is the attribute of the inventory that has a device's zone. The CA puts it into the certificate
// whatever the template says, and takes it from nowhere else.
const AttributeZone = "zone"

// A Draft is what a template makes of a request: a certificate without serial number, URLs and signature. The CA has
// checked everything in it except who owns its names. Its NotAfter is zero unless it is to end early.
type Draft struct {
	*x509.Certificate
	validity time.Duration
	out      *output
	by       *Authority
	request  Request
}

// Hosts returns the DNS names and the hosts of the URIs. The operator must own them all, except private DNS names.
func (d *Draft) Hosts() []string {
	hosts := slices.Clone(d.DNSNames)
	for _, uri := range d.URIs {
		hosts = append(hosts, uri.Hostname())
	}
	return hosts
}

// hasName reports whether a text is one of the DNS names, or one of the IP addresses in its standard form.
func (d *Draft) hasName(text string) bool {
	return slices.Contains(d.DNSNames, text) ||
		slices.ContainsFunc(d.IPAddresses, func(ip net.IP) bool { return ip.String() == text })
}

// Locate adds to a refusal the file and line of the template that wrote the given text. It leaves other errors alone.
func (d *Draft) Locate(text string, err error) error {
	if refused, ok := errors.AsType[*reason.Error](err); ok {
		return d.out.errorAt(max(bytes.Index(d.out.text, []byte(text)), 0), refused.Code, "%s", refused.Detail)
	}
	return err
}

// Draft applies a request's template. Without a public key, it succeeds if the template suits an ECDSA or an RSA key.
func (a *Authority) Draft(req Request) (*Draft, error) {
	if err := a.CheckNames(req); err != nil {
		return nil, err
	}
	d, err := a.draft(req, describeKey(req.PublicKey))
	if code, _ := reason.CodeOf(err); req.PublicKey == nil && code == reason.TemplateNotAllowed {
		return a.draft(req, keyData{Size: 512, goType: "*rsa.PublicKey"})
	}
	return d, err
}

func (a *Authority) draft(req Request, key keyData) (*Draft, error) {
	p, err := a.program(req)
	if err != nil {
		return nil, err
	}
	own := ""
	if req.Template.IsDevice() {
		own, _ = a.DeviceName(req.Vendor, req.Serial) // CheckNames has accepted it.
	}
	d := &Draft{by: a, request: req, validity: time.Duration(a.Effective(p).Validity) * time.Second}
	if d.out, err = p.execute(a.data(req, own, key)); err != nil {
		return nil, err
	}
	if d.Certificate, err = d.out.decode(); err != nil {
		return nil, err
	}
	// The ledger finds the device by its serialNumber, and refuses one in any other certificate.
	d.PublicKey = req.PublicKey
	d.Subject.SerialNumber = req.Serial
	d.BasicConstraintsValid = true
	if d.NotAfter.IsZero() || !req.NotAfter.IsZero() && req.NotAfter.Before(d.NotAfter) {
		d.NotAfter = req.NotAfter
	}
	if err := a.checkAlternativeNames(d, req.Template, own); err != nil {
		return nil, err
	}
	if err := a.checkDraftSubject(d, req.Template); err != nil {
		return nil, d.Locate(`"subject"`, reason.New(reason.NameNotAllowed, "%v", err))
	}
	if req.ServerOnly {
		d.ExtKeyUsage = slices.DeleteFunc(d.ExtKeyUsage,
			func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageClientAuth })
	}
	if err := d.keepWithin(req.Within, a.cfg.Now()); err != nil {
		return nil, err
	}
	d.setIPsecPolicy()
	if req.ChallengeOnly {
		d.ExtraExtensions = append(d.ExtraExtensions, challengeOnlyExtension())
		return d, nil
	}
	if req.Template.isNF() {
		return d, d.addNFExtensions(req)
	}
	return d, d.addZone(req.Inventory[AttributeZone])
}

// zoneOID returns profile.ExtZone in the form of crypto/x509.
func zoneOID() asn1.ObjectIdentifier { return asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 32473, 1, 2} }

// addZone adds the extension with the device's zone, if the device has one.
func (d *Draft) addZone(zone string) error {
	if zone == "" {
		return nil
	}
	if !profile.ValidZone(zone) {
		return reason.New(reason.NameNotAllowed, "the zone %.200q is not %s", zone, profile.ZoneSyntax)
	}
	d.ExtraExtensions = append(d.ExtraExtensions, pkix.Extension{Id: zoneOID(), Value: profile.EncodeZone(zone)})
	return nil
}

// ZoneOf returns the zone in a certificate, or "".
func ZoneOf(cert *x509.Certificate) string {
	for _, e := range cert.Extensions {
		if e.Id.Equal(zoneOID()) {
			return profile.DecodeZone(e.Value)
		}
	}
	return ""
}

// keyData describes a public key to a template. The key itself has methods that compute without bound.
type keyData struct {
	Size   int // of an RSA modulus, in bytes
	goType string
}

func describeKey(key crypto.PublicKey) keyData {
	switch key := key.(type) {
	case nil:
		return keyData{goType: "*ecdsa.PublicKey"}
	case *rsa.PublicKey:
		return keyData{key.Size(), "*rsa.PublicKey"}
	}
	return keyData{goType: fmt.Sprintf("%T", key)}
}

// data returns what a template can read. Unlike in step-ca, .Insecure.CR has the authorised names and nothing that the
// client chose, apart from its key. No string that another party chose has a quotation mark or a backslash, so none can
// leave a JSON string. The exception is .RenewedSubject, which is a JSON object already.
func (a *Authority) data(req Request, own string, key keyData) map[string]any {
	escape := func(s string) string { return strings.ReplaceAll(strings.ReplaceAll(s, `"`, "%22"), `\`, "%5C") }
	inventory := map[string]string{}
	for name, value := range req.Inventory {
		inventory[name] = escape(value)
	}
	subject := x509util.Subject{Organization: []string{a.cfg.Organization}, SerialNumber: escape(req.Serial)}
	country := a.cfg.Country
	dns := req.DNSNames
	ips := strings.Fields(inventory[AttributeIP])
	for _, ip := range req.IPs {
		ips = append(ips, ip.String())
	}
	data := map[string]any{"Inventory": inventory}
	switch {
	case req.Template.IsDevice():
		subject.OrganizationalUnit = []string{req.Vendor}
		dns = strings.Fields(cmp.Or(inventory[AttributeDNS], own))
		data["Device"] = map[string]string{
			"Vendor":  req.Vendor,
			"Serial":  subject.SerialNumber,
			"Profile": req.Profile,
			"DNSName": own,
		}
	case req.Template.isNF():
		subject.Organization = []string{a.homeDomain()}
		country = cmp.Or(country, "XX")
	}
	subject.Country = strings.Fields(country)
	if i := slices.IndexFunc(dns, func(name string) bool { return len(name) <= maxAttribute }); i >= 0 {
		subject.CommonName = dns[i]
	} else if len(dns) == 0 && len(ips) > 0 && !req.Template.isNF() {
		subject.CommonName = ips[0]
	}
	sans := []x509util.SubjectAlternativeName{}
	for _, name := range dns {
		sans = append(sans, x509util.SubjectAlternativeName{Type: x509util.DNSType, Value: name})
	}
	for _, ip := range ips {
		sans = append(sans, x509util.SubjectAlternativeName{Type: x509util.IPType, Value: ip})
	}
	data["Subject"] = subject
	data["SANs"] = sans
	data["RenewedSubject"] = renewedSubject(req.Within, subject.CommonName)
	data["Insecure"] = map[string]any{"CR": map[string]any{"Subject": subject, "DNSNames": dns, "IPAddresses": ips,
		"URIs": []string{}, "EmailAddresses": []string{}, "PublicKey": key}}
	return data
}

// decode reads the certificate from a template's output. It reads only the fields that a template may set.
func (o *output) decode() (*x509.Certificate, error) {
	var raw map[string]json.RawMessage
	if err := json.Unmarshal(o.text, &raw); err != nil {
		offset := 0
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			offset = max(int(syntax.Offset)-1, 0)
		}
		return nil, o.errorAt(offset, reason.TemplateInvalid, "the output is not a JSON object: %v", err)
	}
	var c x509util.Certificate
	fields := map[string]any{
		"basicConstraints":   &c.BasicConstraints,
		"dnsNames":           &c.DNSNames,
		"emailAddresses":     &c.EmailAddresses,
		"extKeyUsage":        &c.ExtKeyUsage,
		"ipAddresses":        &c.IPAddresses,
		"keyUsage":           &c.KeyUsage,
		"notAfter":           &c.NotAfter,
		"ocspServer":         &c.OCSPServer,
		"policyIdentifiers":  &c.PolicyIdentifiers,
		"sans":               &c.SANs,
		"subject":            &c.Subject,
		"unknownExtKeyUsage": &c.UnknownExtKeyUsage,
		"uris":               &c.URIs,
	}
	refuse := func(field, format string, args ...any) error {
		return o.errorAt(max(bytes.Index(o.text, []byte(`"`+field+`"`)), 0), reason.TemplateInvalid,
			field+": "+format, args...)
	}
	var malformed error
	for _, name := range slices.Sorted(maps.Keys(raw)) {
		if fields[name] == nil {
			return nil, refuse(name, "a template can set only %s", strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
		}
		if err := json.Unmarshal(raw[name], fields[name]); err != nil && malformed == nil {
			malformed = refuse(name, "cannot read %s: %v", raw[name], err)
		}
	}
	if field, problem := forbidden(&c); problem != "" {
		return nil, refuse(field, "%s", problem)
	}
	if malformed != nil {
		return nil, malformed
	}
	c.BasicConstraints = nil
	return c.GetCertificate(), nil
}

// forbidden returns the field that would give a certificate more rights than those of a TLS or IKE peer, and the
// problem. It also finds the alternative names that x509util would drop without an error.
func forbidden(c *x509util.Certificate) (field, problem string) {
	const usages = x509util.KeyUsage(x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment |
		x509.KeyUsageKeyAgreement)
	notTLS := func(u x509.ExtKeyUsage) bool {
		return u != x509.ExtKeyUsageServerAuth && u != x509.ExtKeyUsageClientAuth
	}
	notIKE := func(oid asn1.ObjectIdentifier) bool {
		return oid.String() != profile.EKUIPsecIKE.String() && oid.String() != profile.EKUIKEIntermediate.String()
	}
	switch {
	case c.BasicConstraints != nil && c.BasicConstraints.IsCA:
		return "basicConstraints", "a template cannot make a CA certificate"
	case c.KeyUsage&^usages != 0 || x509.KeyUsage(c.KeyUsage)&x509.KeyUsageDigitalSignature == 0:
		return "keyUsage", "it must have digitalSignature, and may add only keyEncipherment and keyAgreement"
	case slices.ContainsFunc(c.ExtKeyUsage, notTLS) || len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) == 0:
		return "extKeyUsage", "it must have serverAuth, clientAuth or both, and nothing else"
	case slices.ContainsFunc(c.UnknownExtKeyUsage, notIKE):
		return "unknownExtKeyUsage", fmt.Sprintf("only %s and %s, for IKE, are allowed",
			profile.EKUIPsecIKE, profile.EKUIKEIntermediate)
	case slices.ContainsFunc(c.OCSPServer, func(url string) bool { return ca.CheckOCSPURL(url) != nil }):
		return "ocspServer", "each must be a URL that begins with http://"
	case len(c.Subject.ExtraNames) > 0:
		return "extraNames", "only the named attributes of a subject are allowed"
	}
	for _, san := range c.SANs {
		var one x509.Certificate
		if slices.Contains([]string{
			"", x509util.AutoType, x509util.DNSType, x509util.IPType, x509util.URIType,
		}, san.Type) {
			san.Set(&one)
		}
		if len(one.DNSNames)+len(one.IPAddresses)+len(one.URIs) == 0 {
			return "sans", fmt.Sprintf("%q of type %q is not a DNS name, an IP address or a URI", san.Value, san.Type)
		}
	}
	if len(c.EmailAddresses) > 0 {
		return "emailAddresses", "no organisation owns email addresses on the ledger"
	}
	return "", ""
}

// checkAlternativeNames checks the names that a template has produced. own is as for reserved.
func (a *Authority) checkAlternativeNames(d *Draft, kind Template, own string) error {
	refuse := func(name, problem string) error {
		return d.Locate(name, reason.New(reason.NameNotAllowed, "%s %s", name, problem))
	}
	for _, ip := range d.IPAddresses {
		if addr, _ := netip.AddrFromSlice(ip); !profile.PrivateAddress(addr.Unmap()) {
			return refuse(ip.String(), "is not a private address")
		}
	}
	for _, uri := range d.URIs {
		switch host, ok := profile.URIHost(uri.String()); {
		case kind.isNF():
			return refuse(uri.String(), "is a URI, and a network function has only its instance id")
		case !ok || uri.Path != "" && uri.Path != path.Clean(uri.Path):
			return refuse(uri.String(), "is not a URI of the form scheme://host/path")
		case host != a.cfg.DeviceDomain && a.reserved(host, own):
			return refuse(uri.String(), "names a host that is reserved for another device")
		}
	}
	for _, name := range d.DNSNames {
		if err := a.checkDNSNames(kind, []string{name}, own); err != nil {
			return d.Locate(name, err)
		}
	}
	if len(d.DNSNames) == 0 && kind.needsDNSName(len(d.IPAddresses)) {
		return refuse("the certificate", "needs a DNS name")
	}
	return d.Locate(`"dnsNames"`, a.checkDNSNames(kind, d.DNSNames, own))
}

// looksLikeHost reports whether some clients would take a common name for a host name.
func looksLikeHost(name string) bool { return strings.Contains(name, ".") || name == "localhost" }

func (a *Authority) checkDraftSubject(d *Draft, kind Template) error {
	s := d.Subject
	name := d.Subject.CommonName
	for _, value := range slices.Concat(s.Organization, s.OrganizationalUnit, s.Locality, s.Province, s.StreetAddress,
		s.PostalCode) {
		if err := checkAttribute("attribute", value); err != nil {
			return err
		}
	}
	for _, country := range s.Country {
		if err := checkSubject(a.cfg.Organization, country); err != nil {
			return err
		}
	}
	switch {
	case kind.isNF() && (len(s.Country) != 1 || !slices.Equal(s.Organization, []string{a.homeDomain()})):
		return fmt.Errorf("a network function needs a country and the organization %s", a.homeDomain())
	case looksLikeHost(name) && !d.hasName(name):
		return fmt.Errorf("the common name %q looks like a host name, so it must be among the DNS names", name)
	case name != "" && slices.ContainsFunc(a.cfg.Chain, func(c *x509.Certificate) bool {
		return strings.EqualFold(c.Subject.CommonName, name)
	}):
		return fmt.Errorf("the common name %q is that of a CA", name)
	case isRAName(name):
		return fmt.Errorf("the common name %q is that of a registration authority", name)
	case name != "":
		return checkAttribute("common name", name)
	}
	return nil
}

// addNFExtensions adds the NF types, and the alternative names with the instance id as a critical extension.
func (d *Draft) addNFExtensions(req Request) (err error) {
	if req.Template == SEPP {
		req.NFTypes = []string{typeSEPP}
	}
	d.ExtraExtensions, err = ca.NFExtensions(d.DNSNames, d.IPAddresses, req.NFInstanceID, req.NFTypes)
	return err
}

// Preview returns the certificate that Sign would return, after the checks of the ledger's profile and of the chain's
// constraints. It does not use the CA's key: a key that is then discarded makes the signature. Without a public key, it
// certifies a new P-256 key.
func (a *Authority) Preview(req Request) (*x509.Certificate, error) {
	d, err := a.Draft(req)
	if err != nil {
		return nil, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if err := a.setDates(d.Certificate, d.validity, d.NotAfter); err != nil {
		return nil, d.Locate(`"notAfter"`, err)
	}
	issuer := &x509.Certificate{RawSubject: a.cfg.Chain[0].RawSubject, SubjectKeyId: a.cfg.Chain[0].SubjectKeyId}
	if req.PublicKey == nil {
		req.PublicKey = key.Public()
	}
	refuse := func(err error) error {
		return d.Locate(`"subject"`,
			reason.New(reason.TemplateInvalid, "the ledger would refuse the certificate: %v", err))
	}
	cert, err := x509util.CreateCertificate(a.withURLs(d), issuer, req.PublicKey, key)
	if err != nil {
		return nil, refuse(err)
	}
	parsed, err := profile.ParseOperator(cert.Raw)
	if err != nil {
		return nil, refuse(err)
	}
	if _, err := profile.CheckOperator(parsed, uint64(a.cfg.Now().UnixMilli())); err != nil {
		return nil, refuse(err)
	}

	signer := *a.cfg.Chain[0]
	signer.PublicKey = key.Public()
	chain := a.Chain()
	chain[0] = &signer
	if err := ca.CheckIssued(cert, chain, a.cfg.Now()); err != nil {
		return nil, d.Locate(`"subject"`, err)
	}
	return cert, nil
}
