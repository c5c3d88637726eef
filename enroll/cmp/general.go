package cmp

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// The infoTypes of the support messages (RFC 9483 section 4.3).
var (
	oidCACerts         = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 4, 17}
	oidRootCAKeyUpdate = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 4, 18}
	oidCertReqTemplate = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 4, 19}
	oidRootCACert      = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 4, 20}
	oidCRLStatusList   = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 4, 22}
	oidCRLs            = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 4, 23}
)

type rootCAKeyUpdate struct {
	NewWithNew asn1.RawValue
	NewWithOld asn1.RawValue // explicit tag 0
	OldWithNew asn1.RawValue `asn1:"optional"` // explicit tag 1
}

type certReqTemplate struct{ Template certTemplate }

type crlStatus struct {
	Source     asn1.RawValue
	ThisUpdate time.Time `asn1:"optional"`
}

// general answers a genm. An empty one gets the CA certificates. An answer without a value means that there is nothing
// new.
func (s *server) general(ctx context.Context, m *message, client *enroll.Client) (*reply, error) {
	asked := &typeAndValue{Type: oidCACerts}
	var err error
	if !slices.Equal(m.Body.Bytes, []byte{0x30, 0}) {
		if asked, err = unmarshalOne[typeAndValue](m.Body.Bytes, "GenMsgContent"); err != nil {
			return nil, err
		}
	}
	answer := typeAndValue{Type: asked.Type}
	switch {
	case asked.Type.Equal(oidCACerts):
		answer.Value.FullBytes, err = asn1.Marshal(rawCertificates(s.Issuer.Trust().Certificates))
	case asked.Type.Equal(oidRootCACert), asked.Type.Equal(oidRootCAKeyUpdate): // OpenSSL 3.0 knows only the second.
		answer.Type = oidRootCAKeyUpdate
		answer.Value.FullBytes, err = rootUpdate(s.Issuer.Trust().RootUpdates, asked.Value.FullBytes)
	case asked.Type.Equal(oidCertReqTemplate):
		answer.Value.FullBytes, err = requestTemplate(s.Issuer.Chain()[0], client)
	case asked.Type.Equal(oidCRLStatusList) && s.CRL != nil:
		answer.Type = oidCRLs
		answer.Value.FullBytes, err = s.crlUpdate(ctx, asked.Value.FullBytes)
	default:
		err = reason.New(reason.RequestUnsupported, "infoType %v is not supported", asked.Type)
	}
	if err != nil {
		return nil, err
	}
	return &reply{bodyType: bodyGenP, body: []typeAndValue{answer}}, nil
}

// rootUpdate returns the replacement of a DER root certificate, or the newest replacement if the client names no root
// (RFC 9483 section 4.3.2). The result is empty if there is no replacement.
func rootUpdate(updates []enroll.RootUpdate, root []byte) ([]byte, error) {
	for _, u := range slices.Backward(updates) {
		if root != nil && !slices.Equal(root, u.OldWithOld.Raw) {
			continue
		}
		content := rootCAKeyUpdate{
			NewWithNew: asn1.RawValue{FullBytes: u.NewWithNew.Raw},
			NewWithOld: tagged(0, u.NewWithOld.Raw),
		}
		if u.OldWithNew != nil {
			content.OldWithNew = tagged(1, u.OldWithNew.Raw)
		}
		return asn1.Marshal(content)
	}
	return nil, nil
}

// requestTemplate returns the issuer and the names that a client should ask for (RFC 9483 section 4.3.3). A system
// keeps the names of its certificate. The holder of a credential fills in an empty DNS name. The CA chooses a device's
// names.
func requestTemplate(ca *x509.Certificate, client *enroll.Client) ([]byte, error) {
	template := certTemplate{Issuer: tagged(3, ca.RawSubject)}
	switch cert := client.Certificate; {
	case client.Device != nil:
	case cert != nil:
		template.Subject = tagged(5, cert.RawSubject)
		i := slices.IndexFunc(cert.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(oidSubjectAltName) })
		if i >= 0 {
			template.Extensions = cert.Extensions[i : i+1]
		}
	default:
		template.Extensions = []pkix.Extension{{Id: oidSubjectAltName, Value: []byte{0x30, 2, 0x82, 0}}}
	}
	return asn1.Marshal(certReqTemplate{template})
}

// crlUpdate returns the CRL of a distribution point (RFC 9483 section 4.3.4). The result is empty if the client has
// that CRL already.
func (s *server) crlUpdate(ctx context.Context, der []byte) ([]byte, error) {
	status, err := unmarshalOne[crlStatus](der, "CRLStatusListValue")
	if err != nil {
		return nil, err
	}
	var names []asn1.RawValue
	if status.Source.Tag != 0 ||
		unmarshal(asSequence(asn1.RawValue{FullBytes: status.Source.Bytes}), &names, "") != nil || len(names) == 0 {
		return nil, reason.New(reason.RequestUnsupported,
			"a CA has several CRLs; name the distribution point of a certificate")
	}
	if der, err = s.CRL(ctx, string(names[0].Bytes)); err != nil {
		return nil, err
	}
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return nil, err
	}
	if !list.ThisUpdate.After(status.ThisUpdate) {
		return nil, nil
	}
	return asn1.Marshal([]asn1.RawValue{{FullBytes: der}})
}
