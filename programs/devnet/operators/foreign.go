package operators

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll/foreign"
)

// An Identity is a certificate with its private key.
type Identity struct {
	Certificate *x509.Certificate
	Key         crypto.Signer
}

// BuyForeign makes up a vendor outside the consortium, with a CA and n devices. It registers the CA and imports the
// delivery note at the service that an admin file names. n is at most foreign.PartSize.
func BuyForeign(ctx context.Context, adminFile string, n int) ([]Identity, error) {
	api, err := admin.Open(adminFile)
	if err != nil {
		return nil, err
	}
	var all []Identity // the CA comes first
	note := foreign.Part{CA: "foreign-outside", Name: "delivery", Last: true}
	for i := range n + 1 {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			return nil, err
		}
		cert := &x509.Certificate{
			Subject:               pkix.Name{CommonName: "Outside Device CA"},
			NotBefore:             time.Now().Add(-time.Hour),
			NotAfter:              time.Now().AddDate(20, 0, 0),
			IsCA:                  i == 0,
			BasicConstraintsValid: true,
		}
		issuer := Identity{cert, key}
		if i > 0 {
			issuer = all[0]
			cert.Subject = pkix.Name{SerialNumber: fmt.Sprintf("OUT-%06d", i)}
			note.Entries = append(note.Entries, cert.Subject.SerialNumber)
		}
		der, err := x509.CreateCertificate(rand.Reader, cert, issuer.Certificate, key.Public(), issuer.Key)
		if err != nil {
			return nil, err
		}
		if cert, err = x509.ParseCertificate(der); err != nil {
			return nil, err
		}
		all = append(all, Identity{cert, key})
	}
	ca := foreign.CA{Name: note.CA, Profile: "small-cell", Certificates: [][]byte{all[0].Certificate.Raw}}
	if err := api.Call(ctx, http.MethodPost, "/admin/foreign-cas/add", ca, new(foreign.Status)); err != nil {
		return nil, err
	}
	return all[1:], api.Call(ctx, http.MethodPost, "/admin/delivery-notes/import", note, new(any))
}
