package enroll

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"net/netip"
	"reflect"
	"testing"
)

func alternativeNames(names ...asn1.RawValue) pkix.Extension {
	for i := range names {
		names[i].Class = asn1.ClassContextSpecific
	}
	der, _ := asn1.Marshal(names)
	return pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 17}, Value: der}
}

func TestRequestedNames(t *testing.T) {
	name := func(tag int, value string) asn1.RawValue { return asn1.RawValue{Tag: tag, Bytes: []byte(value)} }
	nfTypes := pkix.Extension{Id: asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 34}, Value: []byte("\x30\x05\x16\x03AMF")}
	for _, tt := range []struct {
		commonName string
		extensions []pkix.Extension
		want       Names
	}{
		{"GW.example", nil, Names{DNS: []string{"gw.example"}}},
		{"my gateway", nil, Names{}},
		{"gw.example", []pkix.Extension{alternativeNames(name(tagDNSName, "A.example"), name(tagDNSName, "a.example"),
			name(tagIPAddress, "\x0a\x00\x00\x01"), name(1, "admin@example"))},
			Names{DNS: []string{"a.example"}, IP: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}},
		{"", []pkix.Extension{alternativeNames(name(tagURI, "urn:uuid:ABC"), name(tagURI, "https://a.example")), nfTypes},
			Names{NFInstanceID: "abc", NFTypes: []string{"AMF"}}},
	} {
		if got, err := RequestedNames(pkix.Name{CommonName: tt.commonName}, tt.extensions); err != nil || !reflect.DeepEqual(got, tt.want) {
			t.Errorf("got %+v, %v; want %+v", got, err, tt.want)
		}
	}
}

func FuzzRequestedNames(f *testing.F) {
	f.Add(alternativeNames(asn1.RawValue{Tag: tagIPAddress, Bytes: []byte{10, 0, 0, 1}}).Value)
	f.Fuzz(func(t *testing.T, value []byte) {
		names, _ := RequestedNames(pkix.Name{}, []pkix.Extension{{Id: alternativeNames().Id, Value: value}})
		for _, address := range names.IP {
			if !address.IsValid() {
				t.Error("an address is not valid")
			}
		}
	})
}
