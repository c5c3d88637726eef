package stepca

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"time"

	"github.com/smallstep/certificates/authority/provisioner"
	"github.com/smallstep/certificates/db"
	"github.com/smallstep/nosql"
	"go.step.sm/crypto/jose"
	"go.step.sm/crypto/pemutil"
)

const (
	accountsTable = "acme_accounts"
	bindingsTable = "acme_external_account_keys"
)

// Records are what step-ca has stored about its clients.
type Records struct {
	Certificates []Certificate
	Revocations  []Revocation
	Accounts     []Account
	// Bindings are the keys for external account binding that no account has used.
	Bindings []Binding
	// CRLNumber is the number of the last CRL, or nil.
	CRLNumber *big.Int
}

// An Origin names a provisioner. Older records lack the id, and some lack both.
type Origin struct {
	ProvisionerID   string `json:"provisionerID"`
	ProvisionerName string `json:"provisionerName"`
}

// A Certificate is a certificate that step-ca has issued.
type Certificate struct {
	*x509.Certificate
	Origin
	Account string // the id of the ACME account that ordered it, or empty
}

// A Revocation may be for a certificate that the database does not have.
type Revocation struct {
	Serial *big.Int
	Time   time.Time
	Reason int // a CRLReason (RFC 5280 section 5.3.1)
}

// An Account is an ACME account, in the format of step-ca's table.
type Account struct {
	Origin
	ID      string           `json:"id"`
	Key     *jose.JSONWebKey `json:"key"`
	Contact []string         `json:"contact"`
	Status  string           `json:"status"`
	Created time.Time        `json:"createdAt"`
}

// A Binding is a key for external account binding (RFC 8555 section 7.3.4), in the format of step-ca's table.
type Binding struct {
	Origin
	ID      string    `json:"id"`
	Key     []byte    `json:"key"`
	Account string    `json:"accountID"`
	Bound   time.Time `json:"boundAt"`
}

func (b Binding) unused() bool { return b.Account == "" && b.Bound.IsZero() }

// readRecords reads the tables directly, because smallstep's packages cannot list most of them. It reads revocations
// last, so that a running step-ca on PostgreSQL yields none that is older than a certificate.
func readRecords(ctx context.Context, from nosql.DB) (r Records, err error) {
	if r.Certificates, err = readCertificates(ctx, from); err != nil {
		return r, err
	}

	err = eachJSON(ctx, from, accountsTable, func(_ string, a Account) error {
		if a.Key == nil {
			return errors.New("the account has no key")
		}
		r.Accounts = append(r.Accounts, a)
		return nil
	})
	if err != nil {
		return r, err
	}

	err = eachJSON(ctx, from, bindingsTable, func(_ string, b Binding) error {
		if b.unused() {
			r.Bindings = append(r.Bindings, b)
		}
		return nil
	})
	if err != nil {
		return r, err
	}

	err = eachJSON(ctx, from, "x509_crl", func(_ string, list db.CertificateRevocationListInfo) error {
		r.CRLNumber = big.NewInt(list.Number)
		return nil
	})
	if err != nil {
		return r, err
	}

	err = eachJSON(ctx, from, "revoked_x509_certs", func(key string, info db.RevokedCertificateInfo) error {
		// step-ca looks a serial number up in decimal. Older versions stored any text, which then had no effect.
		if serial, ok := new(big.Int).SetString(key, 0); ok && serial.Sign() > 0 {
			r.Revocations = append(r.Revocations, Revocation{serial, info.RevokedAt, info.ReasonCode})
		}
		return nil
	})
	return r, err
}

func readCertificates(ctx context.Context, from nosql.DB) (all []Certificate, _ error) {
	positions := map[string]int{} // by serial number in decimal
	err := each(ctx, from, "x509_certs", func(serial string, der []byte) error {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		c := Certificate{Certificate: cert}
		if extension, ok := provisioner.GetProvisionerExtension(cert); ok {
			c.ProvisionerName = extension.Name
		}
		positions[serial] = len(all)
		all = append(all, c)
		return nil
	})
	if err != nil {
		return nil, err
	}

	err = eachJSON(ctx, from, "x509_certs_data", func(serial string, data db.CertificateData) error {
		if i, ok := positions[serial]; ok && data.Provisioner != nil {
			all[i].ProvisionerID = data.Provisioner.ID
			all[i].ProvisionerName = cmp.Or(all[i].ProvisionerName, data.Provisioner.Name)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	type ordered struct {
		Account string `json:"accountID"`
		Leaf    []byte `json:"leaf"`
	}
	err = eachJSON(ctx, from, "acme_certs", func(_ string, o ordered) error {
		cert, err := pemutil.ParseCertificate(o.Leaf)
		if err != nil {
			return err
		}
		if i, ok := positions[cert.SerialNumber.String()]; ok {
			all[i].Account = o.Account
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// each visits the rows of a table. A table that does not exist is empty.
func each(ctx context.Context, from nosql.DB, table string, visit func(key string, value []byte) error) error {
	rows, err := from.List([]byte(table))
	if err != nil && !nosql.IsErrNotFound(err) {
		return fmt.Errorf("table %s: %w", table, err)
	}
	for _, row := range rows {
		if err := visit(string(row.Key), row.Value); err != nil {
			return fmt.Errorf("row %.64q of table %s: %w", row.Key, table, err)
		}
	}
	return ctx.Err()
}

func eachJSON[T any](ctx context.Context, from nosql.DB, table string, visit func(key string, row T) error) error {
	return each(ctx, from, table, func(key string, value []byte) error {
		var row T
		if err := json.Unmarshal(value, &row); err != nil {
			return err
		}
		return visit(key, row)
	})
}
