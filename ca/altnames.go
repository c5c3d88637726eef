package ca

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
)

// GeneralName tags (RFC 5280 section 4.2.1.6).
const (
	tagDNSName   = 2
	tagURI       = 6
	tagIPAddress = 7
)

var (
	oidSubjectAltName = asn1.ObjectIdentifier{2, 5, 29, 17}
	oidNFTypes        = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 34}
	oidHardwareModule = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 8, 4}
)

// hardwareModule is the value of a hardwareModuleName (RFC 4108 section 5).
type hardwareModule struct {
	Type   asn1.ObjectIdentifier
	Serial []byte
}

// otherName is OtherName without its own tag.
type otherName struct {
	Type  asn1.ObjectIdentifier
	Value hardwareModule `asn1:"explicit,tag:0"`
}

// altNames returns the subjectAltName extension for the cases that crypto/x509 cannot encode: a critical extension, a
// hardwareModuleName or an instance id.
func (cfg *SelfIssueConfig) altNames(addresses ...net.IP) (pkix.Extension, error) {
	var names []asn1.RawValue
	for _, name := range cfg.DNSNames {
		names = append(names, asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tagDNSName, Bytes: []byte(name)})
	}
	for _, ip := range addresses {
		addr, _ := netip.AddrFromSlice(ip)
		names = append(names, asn1.RawValue{
			Class: asn1.ClassContextSpecific,
			Tag:   tagIPAddress,
			Bytes: addr.Unmap().AsSlice(),
		})
	}
	if cfg.HardwareType != "" {
		oid, ok := profile.ParseOID(cfg.HardwareType)
		if !ok {
			return pkix.Extension{}, fmt.Errorf("hardware type %q is not a dotted object identifier", cfg.HardwareType)
		}
		der, err := asn1.MarshalWithParams(otherName{oidHardwareModule, hardwareModule{arcs(oid), []byte(cfg.Serial)}},
			"tag:0")
		if err != nil {
			return pkix.Extension{}, fmt.Errorf("encoding the hardware module name: %w", err)
		}
		names = append(names, asn1.RawValue{FullBytes: der})
	}
	if cfg.Instance != "" {
		urn := []byte("urn:uuid:" + cfg.Instance)
		names = append(names, asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tagURI, Bytes: urn})
	}
	value, err := asn1.Marshal(names)
	if err != nil {
		return pkix.Extension{}, fmt.Errorf("encoding the alternative names: %w", err)
	}
	return pkix.Extension{Id: oidSubjectAltName, Critical: cfg.Profile.SANCritical, Value: value}, nil
}

// nfTypes returns the nfTypes extension. RFC 9310 requires the types in ascending order.
func (cfg *SelfIssueConfig) nfTypes() (pkix.Extension, error) {
	var types []asn1.RawValue
	for _, t := range slices.Compact(slices.Sorted(slices.Values(cfg.NFTypes))) {
		types = append(types, asn1.RawValue{Tag: asn1.TagIA5String, Bytes: []byte(t)})
	}
	value, err := asn1.Marshal(types)
	return pkix.Extension{Id: oidNFTypes, Value: value}, err
}

// extensions returns the extensions that crypto/x509 cannot generate from a template.
func (cfg *SelfIssueConfig) extensions(addresses ...net.IP) (out []pkix.Extension, err error) {
	for _, x := range []struct {
		needed bool
		make   func() (pkix.Extension, error)
	}{
		{cfg.HardwareType != "" || cfg.Instance != "" || cfg.Profile.SANCritical, func() (pkix.Extension, error) {
			return cfg.altNames(addresses...)
		}},
		{len(cfg.NFTypes) > 0, cfg.nfTypes},
	} {
		if !x.needed {
			continue
		}
		e, err := x.make()
		if err != nil {
			return nil, err
		}
		out = append(out, e)
	}
	return out, nil
}

// NFExtensions returns the two extensions that identify a 5G network function (3GPP TS 33.310 clause 6.1.3c.3): a
// critical subjectAltName with the names and the instance id, and nfTypes (RFC 9310). It does not validate them.
func NFExtensions(dnsNames []string, addresses []net.IP, instance string, types []string) ([]pkix.Extension, error) {
	nf, _ := profile.ByID(profile.NF)
	cfg := SelfIssueConfig{Profile: nf, DNSNames: dnsNames, Instance: instance, NFTypes: types}
	return cfg.extensions(addresses...)
}
