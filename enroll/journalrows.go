package enroll

import (
	"context"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"math/big"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// This file reads the journal. No caller needs a whole row of enroll_requests, so each purpose has a type with its own
// columns. The migration describes the columns.

// A result is what the journal can tell a client about its request.
type result struct {
	state         state
	refusal       reason.Code // in stateRefused
	protocolState []byte
	evidence      []byte
	account       string

	// These count only in statePublished.
	cert        *x509.Certificate
	issuer      ledger.Hash // SHA-256 of the certificate of the CA that signed cert
	offLedger   bool
	unconfirmed bool
	revoked     bool // also while the revocation is only scheduled
}

// hasSerial selects the published certificate whose serial number is $1, in hex.
const hasSerial = `serial = $1 AND state = 'published'`

// result returns the result of the request that meets a condition, or ErrNotFound.
func (j journal) result(ctx context.Context, where string, arg any) (result, error) {
	var r result
	var id string
	var der []byte
	row := j.reads.QueryRowContext(ctx, `SELECT id, state, refusal, protocol_state, evidence, account, certificate,
		issuer, COALESCE(log_index, 0) = 0, confirm_by > 0, revoked + revoke_for > 0
		FROM enroll_requests WHERE `+where, arg)
	found, err := store.Found(row, &id, &r.state, &r.refusal, &r.protocolState, &r.evidence, &r.account, &der,
		(*hashColumn)(&r.issuer), &r.offLedger, &r.unconfirmed, &r.revoked)
	if err != nil {
		return result{}, unavailable(err)
	}
	if !found {
		return result{}, ErrNotFound
	}
	if r.state == statePublished {
		if r.cert, err = parseStored(id, der); err != nil {
			return result{}, err
		}
	}
	return r, nil
}

// parseStored parses the certificate that the journal has for a request.
func parseStored(id string, der []byte) (*x509.Certificate, error) {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("reading the certificate of request %s: %w", id, err)
	}
	return cert, nil
}

// A certRow is a certificate that the service has signed, with its status in the journal.
type certRow struct {
	id        string // of its request
	der       []byte
	issuer    ledger.Hash // SHA-256 of the certificate of the CA that signed it
	device    ledger.Hash // zero for the operator's own systems
	logIndex  uint64
	revoked   bool   // set once a revocation is final
	revokeFor uint64 // the CRLReason of a scheduled revocation, or 0; see scheduledUnspecified
}

// certColumns are the columns whose destinations certRow.columns returns.
const certColumns = `id, certificate, issuer, device, COALESCE(log_index, 0), revoked, revoke_for`

func (r *certRow) columns() []any {
	return []any{
		&r.id, &r.der, (*hashColumn)(&r.issuer), (*hashColumn)(&r.device), &r.logIndex, &r.revoked, &r.revokeFor,
	}
}

func (r *certRow) isDevice() bool { return r.device != ledger.Hash{} }

// offLedger reports whether a published certificate has stayed behind in uniting, so that the ledger lacks it.
func (r *certRow) offLedger() bool { return r.logIndex == 0 }

// certificates returns at most store.MaxBatch certificates that meet a condition.
func (j journal) certificates(ctx context.Context, where string, args ...any) ([]certRow, error) {
	query := fmt.Sprintf(`SELECT %s FROM enroll_requests WHERE %s LIMIT %d`, certColumns, where, store.MaxBatch)
	rows, err := store.Collect(ctx, j.reads, (*certRow).columns, query, args...)
	return rows, unavailable(err)
}

// An origin says how a holder came by its certificate. That decides whether the certificate may renew itself, and who
// may revoke it.
type origin struct {
	id         string           // of the request or of the imported certificate
	party      string           // as in applicant
	family     string           // as in applicant
	credential string           // the credential that it goes back to, also through renewals
	account    string           // the ACME account that ordered it
	names      Names            // that the request was granted
	imported   *imported.Record // set if it came from an import, and not from a request
}

// bySerial returns a published certificate and its origin, or ErrNotFound.
func (j journal) bySerial(ctx context.Context, serial *big.Int) (certRow, *origin, error) {
	var r certRow
	var o origin
	row := j.reads.QueryRowContext(ctx, `SELECT `+certColumns+`, party, family, credential, account, names
		FROM enroll_requests WHERE `+hasSerial, serial.Text(16))
	columns := append(r.columns(), &o.party, &o.family, &o.credential, &o.account, store.JSON(&o.names))
	found, err := store.Found(row, columns...)
	if err != nil {
		return certRow{}, nil, unavailable(err)
	}
	if !found {
		return certRow{}, nil, ErrNotFound
	}
	o.id = r.id
	return r, &o, nil
}

// overdue returns at most store.MaxBatch unfinished requests whose lease has ended. It returns only the ids of those
// that have no certificate.
func (j journal) overdue(ctx context.Context, now time.Time) (unsigned []string, signed []submission, _ error) {
	type row struct {
		id                         string
		state                      state
		der, evidence, publication []byte
		issuer, deviceKey          ledger.Hash
	}
	columns := func(r *row) []any {
		return []any{
			&r.id, &r.state, &r.der, &r.evidence, &r.publication, (*hashColumn)(&r.issuer), (*hashColumn)(&r.deviceKey),
		}
	}
	query := fmt.Sprintf(`SELECT id, state, certificate, evidence, publication, issuer, device_key FROM enroll_requests
		WHERE log_index IS NULL AND refusal = 0 AND retry_at <= $1 ORDER BY retry_at LIMIT %d`, store.MaxBatch)
	rows, err := store.Collect(ctx, j.reads, columns, query, now.UnixMilli())
	if err != nil {
		return nil, nil, unavailable(err)
	}
	for _, r := range rows {
		switch r.state {
		case stateAccepted:
			unsigned = append(unsigned, r.id)
		case stateSigned:
			signed = append(signed, submission{id: r.id, item: client.Issuance{
				Certificate: r.der,
				CA:          r.issuer,
				Evidence:    ledger.Sum(r.evidence),
				Device:      r.deviceKey,
				Foreign:     parsePublication(r.publication),
			}})
		}
	}
	return unsigned, signed, nil
}

// parsePublication decodes the operation that publishes a foreign device. It returns nil if body is empty.
func parsePublication(body []byte) *ledger.Foreign {
	if len(body) == 0 {
		return nil
	}
	_, args, _ := ledger.ParseBody(body) // The service wrote it.
	device, _ := args.(*ledger.Foreign)
	return device
}

// hashText returns a hash in hex, or an empty string for the zero hash.
func hashText(h ledger.Hash) string {
	if h == (ledger.Hash{}) {
		return ""
	}
	return hex.EncodeToString(h[:])
}

// A hashColumn scans what hashText returns.
type hashColumn ledger.Hash

func (h *hashColumn) Scan(value any) error {
	text, _ := value.(string)
	if text == "" {
		return nil
	}
	parsed, err := ledger.ParseHash(text)
	*h = hashColumn(parsed)
	return err
}
