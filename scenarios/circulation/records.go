package circulation

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/circulation/subjects"
)

// These files of the store belong to queries by subject.
const (
	pseudonymsFile = "pseudonyms.csv" // the provider writes it; it has the columns subject, pseudonym and operator
	auditFile      = "queries.jsonl"  // the gateway appends an auditRecord for each query
)

// A recordsRequest is the body of POST /records. Without a consent or an inquiry, the subject asks.
type recordsRequest struct {
	Subject      string `json:"subject"`
	Organisation string `json:"organisation"` // which gave the client's key its role
	Consent      string `json:"consent,omitempty"`
	Purpose      string `json:"purpose,omitempty"` // with a consent
	Inquiry      string `json:"inquiry,omitempty"`
}

// A Record is one row about a subject, with its proof.
type Record struct {
	Dataset string `json:"dataset"`
	subjects.Record
}

// A recordsAnswer is the answer to POST /records. It is the same for an unknown subject as without consent.
type recordsAnswer struct {
	Records []Record `json:"records"`
}

// A permit is what the contract allows a querier to see. The contract never learns the subject.
type permit struct {
	Scope     string        // empty for the subject, who sees every scope
	Purpose   string        // of the consent or the inquiry
	Regulator string        // for an inquiry, which covers every subject of this regulator's grades
	Pseudonym scenarios.Hex // otherwise, the only person who is covered
	Operator  string        // which appointed the pseudonym
}

// An auditRecord is one line of the audit file. It names the subject only if the gateway released their records, so the
// file does not collect the ids of strangers.
type auditRecord struct {
	Time         time.Time     `json:"time"`
	Key          scenarios.Hex `json:"key"`
	Organisation string        `json:"organisation"`
	Consent      string        `json:"consent,omitempty"`
	Inquiry      string        `json:"inquiry,omitempty"`
	Purpose      string        `json:"purpose,omitempty"`
	Result       string        `json:"result"` // "answered", "not-permitted" or "failed"
	Records      int           `json:"records"`
	Subject      string        `json:"subject,omitempty"`
}

func parseRecordsRequest(body io.Reader) (q recordsRequest, _ error) {
	decoder := json.NewDecoder(body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&q); err != nil {
		return q, fmt.Errorf("the body is not a query by subject: %w", err)
	}
	return q, q.check()
}

// check returns an error that does not quote the subject.
func (q recordsRequest) check() error {
	public := []string{q.Organisation, q.Consent, q.Inquiry}
	for _, value := range append([]string{q.Subject, q.Purpose}, public...) {
		if len(value) > 128 {
			return fmt.Errorf("a value of the query has %d bytes, and the limit is 128", len(value))
		}
	}
	switch {
	case q.Subject == "":
		return errors.New("the subject is missing")
	case q.Organisation == "":
		return errors.New("the organisation is missing")
	case slices.Contains(public, q.Subject):
		return errors.New("the subject's id is also given as a name on the ledger, which would disclose it to a node")
	case q.Consent != "" && q.Inquiry != "":
		return fmt.Errorf("give the consent %q or the inquiry %q, but not both", q.Consent, q.Inquiry)
	case q.Consent != "" && q.Purpose == "":
		return fmt.Errorf("a query under the consent %q needs a purpose", q.Consent)
	case q.Consent == "" && q.Purpose != "":
		return fmt.Errorf("the purpose %q needs a consent", q.Purpose)
	}
	return nil
}

// records answers a query by subject. No request that it sends to a node depends on the subject.
func (g gateway) records(w http.ResponseWriter, r *http.Request) {
	certificate, err := x509.ParseCertificate(scenarios.DeviceCertificate(r))
	if err != nil {
		writeError(w, http.StatusForbidden, "no-certificate", "a query needs a certificate for the querier's key")
		return
	}
	q, err := parseRecordsRequest(http.MaxBytesReader(w, r.Body, maxRequest))
	if err != nil {
		writeError(w, http.StatusBadRequest, "invalid-request", err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), releaseTimeout)
	defer cancel()
	key := ledger.Sum(certificate.RawSubjectPublicKeyInfo)
	p, err := g.permit(ctx, key[:], q)
	if err != nil {
		g.fail(w, err)
		return
	}
	line := auditRecord{Time: g.Now().UTC(), Key: key[:], Organisation: q.Organisation, Consent: q.Consent,
		Inquiry: q.Inquiry, Purpose: q.Purpose, Result: "not-permitted"}
	found, err := g.search(ctx, p, q.Subject, &line)
	if err != nil {
		line.Result = "failed"
	}
	// The audit file records a failed search too.
	if err := errors.Join(err, g.audit(line)); err != nil {
		g.fail(w, err)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	writeJSON(w, http.StatusOK, recordsAnswer{append([]Record{}, found...)})
}

// permit returns what a key may see, or nil if the consent does not cover the query. It fails if the key lacks its
// role. It writes nothing to the ledger, where the time and the key would link one person's queries across providers.
func (g gateway) permit(ctx context.Context, key []byte, q recordsRequest) (*permit, error) {
	terms := scenarios.Args{"provider": g.Owner, "key": key, "organisation": q.Organisation,
		"consent": q.Consent, "inquiry": q.Inquiry}
	var reported *permit
	if err := g.Ledger.Query(ctx, Contract, "may_query", terms, &reported); err != nil {
		return nil, err
	}
	if reported == nil {
		return nil, nil
	}
	if q.Consent == "" && q.Inquiry == "" {
		return &permit{Pseudonym: key, Operator: q.Organisation}, nil
	}
	// One node could invent the result of a query, so the permit comes from verified records.
	if err := g.Ledger.Get(ctx, Contract, fmt.Sprintf("querier/%s/%x", q.Organisation, key), new(bool)); err != nil {
		return nil, fmt.Errorf("reading the querier's registration: %w", err)
	}
	contract := consent.Contract
	id := "grant/" + q.Consent
	if q.Inquiry != "" {
		contract = Contract
		id = "inquiry/" + q.Inquiry
	}
	var b queryBasis
	if err := g.Ledger.Get(ctx, contract, id, &b); err != nil {
		return nil, fmt.Errorf("reading %q: %w", id, err)
	}
	if !b.covers(g.Owner, q, g.Now()) {
		return nil, nil
	}
	return &b.permit, nil
}

// A queryBasis is the ledger's record of a consent or an inquiry.
type queryBasis struct {
	permit
	Provider   string
	Recipients []string
	Start, End int64 // in Unix seconds
	Withdrawn  bool
}

// covers reports whether the basis allows a provider to answer a query now. An inquiry is valid once it is recorded.
func (b queryBasis) covers(provider string, q recordsRequest, now time.Time) bool {
	if b.Withdrawn || now.Unix() >= b.End {
		return false
	}
	if q.Inquiry != "" {
		return b.Regulator == q.Organisation
	}
	return b.Start <= now.Unix() && b.Provider == provider && slices.Contains(b.Recipients, q.Organisation) &&
		b.Purpose == q.Purpose
}

// search returns the subject's records that a permit covers, and notes the result in line. The permit may be nil.
func (g gateway) search(ctx context.Context, p *permit, subject string, line *auditRecord) ([]Record, error) {
	if p == nil {
		return nil, nil
	}
	line.Purpose = p.Purpose
	tables, err := subjectTables(ctx, g.Ledger, g.Owner)
	if err != nil {
		return nil, err
	}
	select { // A search holds a whole file in memory.
	case g.searching <- struct{}{}:
		defer func() { <-g.searching }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	covered, err := p.coversSubject(g.Store, subject)
	if err != nil {
		return nil, err
	}
	if !covered {
		return nil, nil
	}
	var found []Record
	for _, d := range tables {
		if !p.coversDataset(d) {
			continue
		}
		records, err := findRecords(g.Store, d, subject)
		if err != nil {
			return nil, err
		}
		found = append(found, records...)
	}
	line.Result = "answered"
	line.Records = len(found)
	if len(found) > 0 {
		line.Subject = subject
	}
	return found, nil
}

func (p *permit) coversDataset(d Dataset) bool {
	return (p.Scope == "" || p.Scope == d.Scope) && (p.Regulator == "" || p.Regulator == d.Regulator)
}

// coversSubject reports whether the permit is an inquiry's, or the provider knows its pseudonym as the subject's.
func (p *permit) coversSubject(store, subject string) (bool, error) {
	if p.Regulator != "" {
		return true, nil
	}
	data, err := os.ReadFile(filepath.Join(store, pseudonymsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	rows, err := scenarios.ReadTable(data, "subject", "pseudonym", "operator")
	if err != nil {
		// The client is not at fault, so the error drops its reason code.
		return false, fmt.Errorf("%s: %v", pseudonymsFile, err)
	}
	pseudonym := hex.EncodeToString(p.Pseudonym)
	return slices.ContainsFunc(rows, func(r scenarios.Row) bool {
		return strings.EqualFold(r.Fields["pseudonym"], pseudonym) && r.Fields["operator"] == p.Operator &&
			r.Fields["subject"] == subject
	}), nil
}

// subjectTables returns the verified listings of all of a provider's datasets that have a subject column. Its callers
// fetch them all, so that a node cannot tell which of them have a record.
func subjectTables(ctx context.Context, l scenarios.Ledger, provider string) (tables []Dataset, _ error) {
	var listed []Dataset
	if err := l.Query(ctx, Contract, "catalogue", scenarios.Args{"owner": provider}, &listed); err != nil {
		return nil, err
	}
	for _, reported := range listed {
		if reported.SubjectColumn == "" {
			continue
		}
		d, err := getDataset(ctx, l, reported.ID)
		if err != nil {
			return nil, err
		}
		if d.Owner == provider && d.SubjectColumn != "" && d.WithdrawnBy == "" {
			tables = append(tables, d)
		}
	}
	return tables, nil
}

// getDataset returns a dataset's verified listing.
func getDataset(ctx context.Context, l scenarios.Ledger, id string) (d Dataset, _ error) {
	if err := l.Get(ctx, Contract, "dataset/"+id, &d); err != nil {
		return d, fmt.Errorf("reading the dataset %q: %w", id, err)
	}
	return d, nil
}

// findRecords returns a subject's records in a dataset, after it has checked the file against the ledger's digest.
func findRecords(store string, d Dataset, subject string) (found []Record, _ error) {
	e, err := readEntry(store, d.Digest)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // Another of the provider's gateways holds it.
	}
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(e.Path)
	if err != nil {
		return nil, err
	}
	table, err := subjects.Read(data, d.SubjectColumn, e.Salt)
	if err != nil || !bytes.Equal(table.Digest(), d.Digest) {
		return nil, reason.New(scenarios.Refusal(altered),
			"the file differs from the one that was published as %q", d.ID)
	}
	for _, r := range table.Find(subject) {
		found = append(found, Record{d.ID, r})
	}
	return found, nil
}

// commitRecords returns the digest of a file with a subject column, and the secret from which its salts derive.
func commitRecords(path, column string) (digest, secret []byte, _ error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, nil, err
	}
	secret = randomKey()
	table, err := subjects.Read(data, column, secret)
	if err != nil {
		return nil, nil, err
	}
	return table.Digest(), secret, nil
}

// audit appends a line to the audit file, and returns once it is durable. The file may be moved away at any time.
func (g gateway) audit(line auditRecord) (err error) {
	file, err := os.OpenFile(filepath.Join(g.Store, auditFile), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := json.NewEncoder(file).Encode(line); err != nil {
		return err
	}
	return file.Sync()
}
