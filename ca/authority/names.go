package authority

import (
	"encoding/base32"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxAttribute = 64 // characters in a commonName or organizationName (RFC 5280 appendix A.1)
	maxLabel     = 63
	maxNFType    = 32
	maxNFTypes   = 16
	maxNameBytes = 5000 // all DNS names together, so that a certificate stays below profile.MaxCertificate
	typeSEPP     = "SEPP"
	encodedLabel = "b32"

	upper  = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	digits = "0123456789"
)

// MaxDNSNames is the largest number of DNS names in one certificate.
const MaxDNSNames = 100

// DeviceName returns the DNS name of a device below domain. Different devices always get different names.
//
// A serial of capital letters, digits and single inner hyphens becomes one label in lower case, as in
// "acme-000001.acme-cells.devices.op-one.example". Any other serial is encoded in base32 (RFC 4648 section 6) and
// followed by the label "b32", because DNS ignores case and lacks most punctuation.
//
// The error has the code reason.NameNotAllowed.
func DeviceName(vendor, serial, domain string) (string, error) {
	if !profile.ValidIssuedSerial(serial) {
		return "", reason.New(reason.NameNotAllowed, "%q is not a device serial", serial)
	}
	host := strings.ToLower(serial)
	if !consistsOf(serial, upper+digits+"-") || len(serial) > maxLabel ||
		slices.Contains(strings.Split(serial, "-"), "") {
		host = strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString([]byte(serial)))
		for i := maxLabel; i < len(host); i += maxLabel + 1 {
			host = host[:i] + "." + host[i:]
		}
		host += "." + encodedLabel
	}
	name := host + "." + vendor + "." + domain
	if strings.Contains(vendor, ".") || !profile.ValidDNSName(name) {
		return "", reason.New(reason.NameNotAllowed, "vendor %q and serial %q do not form a DNS name below %q",
			vendor, serial, domain)
	}
	return name, nil
}

func consistsOf(s, alphabet string) bool { return strings.Trim(s, alphabet) == "" }

// CheckNames reports whether Sign would accept a request's kind and names. It ignores the key and the template's text,
// and it does not know which names the operator owns. The error has the code reason.TemplateNotAllowed or
// reason.NameNotAllowed.
func (a *Authority) CheckNames(req Request) error {
	t := req.Template
	switch {
	case t.Profile() == 0:
		return reason.New(reason.TemplateNotAllowed, "there is no template %q", t)
	case t.isNF() && a.homeDomain() == "":
		return reason.New(reason.TemplateNotAllowed, "template %q needs a home domain, and this CA has none", t)
	case !t.isNF() && (req.NFInstanceID != "" || len(req.NFTypes) > 0):
		return reason.New(reason.NameNotAllowed, "template %q has no NF instance id or NF types", t)
	case req.ChallengeOnly && (t.IsDevice() || t.isNF()):
		return reason.New(reason.TemplateNotAllowed, "challenges alone cannot give a certificate of the kind %q", t)
	case t.IsDevice() && len(req.DNSNames)+len(req.IPs) > 0:
		return reason.New(reason.NameNotAllowed, "a device cannot choose its names")
	case t.IsDevice():
		_, err := a.DeviceName(req.Vendor, req.Serial)
		return err
	case req.Vendor != "" || req.Serial != "":
		return reason.New(reason.TemplateNotAllowed, "template %q is not for devices", t)
	case len(req.DNSNames) == 0 && t.needsDNSName(len(req.IPs)):
		return reason.New(reason.NameNotAllowed, "template %q needs a DNS name", t)
	}
	if i := slices.IndexFunc(req.IPs, func(ip netip.Addr) bool { return !profile.PrivateAddress(ip) }); i >= 0 {
		return reason.New(reason.NameNotAllowed, "%s is not a private address", req.IPs[i])
	}
	if err := a.checkDNSNames(t, req.DNSNames, ""); err != nil {
		return err
	}
	if !t.isNF() {
		return nil
	}
	return checkNF(req)
}

// reserved reports whether a name in the device domain is closed to the holder of a certificate. own is the holder's
// DeviceName, or empty for a system. A device may have the names below its own, and those directly below the device
// domain, which are never another's DeviceName.
func (a *Authority) reserved(name, own string) bool {
	_, parent, _ := strings.Cut(name, ".")
	return strings.HasSuffix("."+name, "."+a.cfg.DeviceDomain) &&
		(own == "" || parent != a.cfg.DeviceDomain && !strings.HasSuffix("."+name, "."+own))
}

func (a *Authority) checkDNSNames(t Template, names []string, own string) error {
	if len(names) > MaxDNSNames || len(strings.Join(names, "")) > maxNameBytes {
		return reason.New(reason.NameNotAllowed, "a certificate holds at most %d DNS names of %d characters in total",
			MaxDNSNames, maxNameBytes)
	}
	for i, name := range names {
		switch host, wildcard := strings.CutPrefix(name, "*."); {
		case !profile.ValidHostName(host) || len(name) > 253:
			return reason.New(reason.NameNotAllowed, "%q is not a lower-case host name", name)
		case wildcard && !strings.Contains(host, "."):
			return reason.New(reason.NameNotAllowed, "the wildcard %s would cover a whole top-level domain", name)
		case wildcard && t != Server:
			return reason.New(reason.NameNotAllowed, "%s is a wildcard, which only the template %q allows",
				name, Server)
		case a.reserved(name, own):
			return reason.New(reason.NameNotAllowed, "%s is in %s, which is reserved for the default names of devices",
				name, a.cfg.DeviceDomain)
		case slices.Contains(names[:i], name):
			return reason.New(reason.NameNotAllowed, "%s is requested twice", name)
		}
	}
	return nil
}

func checkNF(req Request) error {
	if _, ok := profile.ParseInstance(req.NFInstanceID); !ok {
		return reason.New(reason.NameNotAllowed, "the NF instance id %q is not a version 4 UUID in lower case",
			req.NFInstanceID)
	}
	if req.Template == NF && len(req.NFTypes) == 0 || len(req.NFTypes) > maxNFTypes {
		return reason.New(reason.NameNotAllowed, "a network function needs 1 to %d NF types; got %d",
			maxNFTypes, len(req.NFTypes))
	}
	for _, t := range req.NFTypes {
		if t == "" || len(t) > maxNFType || !consistsOf(t, upper+digits+"_") {
			return reason.New(reason.NameNotAllowed, "the NF type %q is not 1 to %d characters of A-Z, 0-9 and _",
				t, maxNFType)
		}
		if req.Template == SEPP && t != typeSEPP {
			return reason.New(reason.NameNotAllowed, "template %q cannot have the NF type %s", SEPP, t)
		}
	}
	return nil
}

// checkSubject checks an organizationName and an optional countryName.
func checkSubject(organization, country string) error {
	if country != "" && (len(country) != 2 || !consistsOf(country, upper)) {
		return fmt.Errorf("the country %q is not two capital letters", country)
	}
	return checkAttribute("organization", organization)
}

func checkAttribute(what, value string) error {
	n := utf8.RuneCountInString(value)
	if n == 0 || n > maxAttribute || !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl) {
		return fmt.Errorf("the %s %q is not 1 to %d printable characters", what, value, maxAttribute)
	}
	return nil
}

// homeDomain returns the organizationName of network functions, or "" if there is none.
func (a *Authority) homeDomain() string {
	if a.cfg.HomeDomain == "" && a.cfg.DefaultHomeDomain != nil {
		return a.cfg.DefaultHomeDomain()
	}
	return a.cfg.HomeDomain
}
