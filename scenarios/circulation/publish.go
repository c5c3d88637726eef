package circulation

import (
	"context"
	"crypto"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/circulation/watermark"
)

// A Publication describes a file that is to become a dataset.
type Publication struct {
	ID, Title, Grade string
	File             string // CSV with a header
	Payees           []Payee
	Parent, Source   string             // optional ids of other datasets
	Marks            []watermark.Column // optional; each recipient then gets its own copy

	// Personal data needs a scope, and a subject or a subject column. The subject stays off the ledger until the data
	// is released.
	Scope         string
	Subject       []byte // the key id of the person's pseudonym in the consent contract
	SubjectColumn string // the column with the id of the person whom each row is about
}

// A Payee gets a share of each sale, in basis points.
type Payee struct {
	Organisation string
	Share        int
}

// A Dataset is the part of the contract's record that the adapter uses.
type Dataset struct {
	ID       string        `json:"id"`
	Title    string        `json:"title"`
	Personal bool          `json:"personal"`
	Rows     int64         `json:"rows"`
	Price    int64         `json:"price"`
	Digest   scenarios.Hex `json:"digest"` // a commitment to the SHA-256 if the data is personal

	Scope         string             `json:"scope,omitempty"`
	SubjectColumn string             `json:"subject_column,omitempty"` // makes Digest that of package subjects
	Marks         []watermark.Column `json:"marks,omitempty"`
	MarkKey       scenarios.Hex      `json:"mark_key,omitempty"` // the SHA-256 of the watermark's key

	// Publish leaves the following fields empty.
	Owner       string `json:"owner,omitempty"`
	Regulator   string `json:"regulator,omitempty"`
	WithdrawnBy string `json:"withdrawn_by,omitempty"`
}

// An entry is what the gateway's store holds about a dataset. Its file is named after the digest on the ledger, so a
// failed publication cannot overwrite another dataset's entry.
type entry struct {
	Path    string        `json:"path"`
	Salt    scenarios.Hex `json:"salt,omitempty"`
	Subject scenarios.Hex `json:"subject,omitempty"`

	digest    []byte           // set by readEntry
	watermark watermark.Scheme // set by the gateway for a marked dataset
}

func entryFile(store string, digest []byte) string {
	return filepath.Join(store, fmt.Sprintf("%x.json", digest))
}

func readEntry(store string, digest []byte) (e entry, _ error) {
	data, err := os.ReadFile(entryFile(store, digest))
	if err != nil {
		return e, err
	}
	e.digest = digest
	err = json.Unmarshal(data, &e)
	return e, err
}

// measure returns the number of rows below a CSV file's header, and the file's SHA-256.
func measure(r io.Reader) (rows int64, sum []byte, _ error) {
	hash := sha256.New()
	reader := scenarios.NewCSVReader(io.TeeReader(r, hash))
	reader.ReuseRecord = true
	for rows = -1; ; rows++ {
		if _, err := reader.Read(); err == io.EOF {
			break
		} else if err != nil {
			return 0, nil, err
		}
	}
	if rows < 1 {
		return 0, nil, errors.New("line 2: there is no row below the header")
	}
	return rows, hash.Sum(nil), nil
}

// Publish records a file in the gateway's store and publishes it. A data administrator and the gateway device must be
// among the signers.
func Publish(
	ctx context.Context, l scenarios.Ledger, store string, p Publication, cosigners ...crypto.Signer,
) (*Dataset, error) {
	d, e, err := p.read(ctx, l)
	if err != nil {
		return nil, err
	}
	// The store comes first, so that no commitment on the ledger lacks its salt, and no watermark its key.
	if err := os.MkdirAll(store, 0o700); err != nil {
		return nil, err
	}
	var created []string
	if len(p.Marks) > 0 {
		if _, err := os.Stat(watermarkFile(store, p.ID)); err != nil {
			created = append(created, watermarkFile(store, p.ID))
		}
		if d.MarkKey, err = prepareWatermark(store, p); err != nil {
			return nil, err
		}
	}
	_, err = readEntry(store, d.Digest)
	known := err == nil
	if !known {
		if err := scenarios.WritePrivate(entryFile(store, d.Digest), e); err != nil {
			return nil, err
		}
		created = append(created, entryFile(store, d.Digest))
	}
	results, err := l.Submit(ctx, p.call(d, cosigners))
	if err != nil {
		return nil, err
	}
	if err := results[0].Err(); err != nil {
		for _, name := range created {
			os.Remove(name)
		}
		return nil, err
	}
	if known { // The owner publishes a withdrawn dataset again, and its file may have moved.
		if err := scenarios.WritePrivate(entryFile(store, d.Digest), e); err != nil {
			return nil, err
		}
	}
	if err := scenarios.Decode(results[0].Result, &d.Price); err != nil {
		return nil, err
	}
	return d, nil
}

// read reads a publication's file, and returns its listing and its entry.
func (p Publication) read(ctx context.Context, l scenarios.Ledger) (*Dataset, entry, error) {
	path, err := filepath.Abs(p.File)
	if err != nil {
		return nil, entry{}, err
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, entry{}, input.Usage(err)
	}
	defer file.Close()
	d := &Dataset{ID: p.ID, Title: p.Title, Scope: p.Scope, SubjectColumn: p.SubjectColumn, Marks: p.Marks}
	e := entry{Path: path, Subject: p.Subject}
	if d.Rows, d.Digest, err = measure(file); err != nil {
		return nil, e, input.Usage(fmt.Errorf("%s: %w", p.File, err))
	}
	if d.Personal, err = personal(ctx, l, p); err != nil {
		return nil, e, err
	}
	if p.SubjectColumn != "" {
		if d.Digest, e.Salt, err = commitRecords(path, p.SubjectColumn); err != nil {
			return nil, e, input.Usage(fmt.Errorf("%s: %w", p.File, err))
		}
	} else if d.Personal {
		d.Digest, e.Salt = client.Commit(d.Digest)
	}
	return d, e, nil
}

// personal reports whether a publication's grade is personal, and checks its subject.
func personal(ctx context.Context, l scenarios.Ledger, p Publication) (bool, error) {
	type grade struct {
		ID       string
		Personal bool
	}
	var grades []grade
	if err := l.Query(ctx, Contract, "records", scenarios.Args{"kind": "grade"}, &grades); err != nil {
		return false, err
	}
	switch i := slices.IndexFunc(grades, func(g grade) bool { return g.ID == p.Grade }); {
	case i < 0:
		return false, input.Usage(fmt.Errorf("there is no grade %q", p.Grade))
	case p.SubjectColumn != "" && len(p.Subject) > 0:
		return false, input.Usage(fmt.Errorf("give a subject or the subject column %q, but not both", p.SubjectColumn))
	case grades[i].Personal && p.SubjectColumn == "" && len(p.Subject) != sha256.Size:
		return false, input.Usage(fmt.Errorf("the grade %q is personal, so the subject must have 32 bytes, not %d",
			p.Grade, len(p.Subject)))
	case !grades[i].Personal && len(p.Subject) > 0:
		return false, input.Usage(fmt.Errorf("the dataset has a subject, but the grade %q is not personal", p.Grade))
	}
	return len(p.Subject) > 0 || p.SubjectColumn != "", nil
}

func (p Publication) call(d *Dataset, cosigners []crypto.Signer) scenarios.Call {
	payees := []any{}
	for _, payee := range p.Payees {
		payees = append(payees, scenarios.Args{"organisation": payee.Organisation, "share": payee.Share})
	}
	marks := []any{}
	for _, c := range p.Marks {
		marks = append(marks, scenarios.Args{"column": c.Title, "tolerance": c.Tolerance})
	}
	return scenarios.Call{
		Contract:  Contract,
		Command:   "publish",
		Business:  p.ID,
		Cosigners: cosigners,
		Arguments: scenarios.Args{
			"id":     p.ID,
			"title":  p.Title,
			"grade":  p.Grade,
			"rows":   d.Rows,
			"digest": []byte(d.Digest),
			"scope":  p.Scope,
			"payees": payees,
			"parent": p.Parent,
			"source": p.Source,

			"subject_column": p.SubjectColumn,
			"marks":          marks,
			"mark_key":       append([]byte{}, d.MarkKey...),
		},
	}
}
