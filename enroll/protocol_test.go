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

func TestReadNames(t *testing.T) {
	name := func(tag int, value string) asn1.RawValue { return asn1.RawValue{Tag: tag, Bytes: []byte(value)} }
	nfTypes := pkix.Extension{
		Id:    asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 34},
		Value: []byte("\x30\x05\x16\x03AMF"),
	}
	for _, tt := range []struct {
		commonName string
		extensions []pkix.Extension
		want       Names
	}{
		{"my gateway", nil, Names{}},
		{"gw.example", []pkix.Extension{alternativeNames(name(tagDNSName, "A.example"), name(tagDNSName, "a.example"),
			name(tagIPAddress, "\x0a\x00\x00\x01"), name(1, "admin@example"))},
			Names{DNS: []string{"a.example"}, IP: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}},
		{"", []pkix.Extension{
			alternativeNames(name(tagURI, "urn:uuid:ABC"), name(tagURI, "https://a.example")),
			nfTypes,
		},
			Names{NFInstanceID: "abc", NFTypes: []string{"AMF"}}},
	} {
		req := Request{Client: &Client{Credential: "id"}}
		err := req.ReadNames(pkix.Name{CommonName: tt.commonName}, tt.extensions)
		if err != nil || !reflect.DeepEqual(req.Names, tt.want) || req.CommonName != tt.commonName {
			t.Errorf("got %+v and %q, %v; want %+v", req.Names, req.CommonName, err, tt.want)
		}
	}
}

func FuzzReadNames(f *testing.F) {
	f.Add(alternativeNames(asn1.RawValue{Tag: tagIPAddress, Bytes: []byte{10, 0, 0, 1}}).Value)
	f.Fuzz(func(t *testing.T, value []byte) {
		req := Request{Client: &Client{Credential: "id"}}
		_ = req.ReadNames(pkix.Name{}, []pkix.Extension{{Id: alternativeNames().Id, Value: value}})
		for _, address := range req.Names.IP {
			if !address.IsValid() {
				t.Error("an address is not valid")
			}
		}
	})
}
