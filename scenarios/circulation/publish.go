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
)

// A Publication describes a file that is to become a dataset.
type Publication struct {
	ID, Title, Grade string
	File             string // CSV with a header
	Payees           []Payee
	Parent, Source   string // optional ids of other datasets

	// The following fields are required for personal data. The subject stays off the ledger until the data is released.
	Scope   string
	Subject []byte // the key id of the person's pseudonym in the consent contract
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
}

// An entry is what the gateway's store holds about a dataset. Its file is named after the digest on the ledger, so a
// failed publication cannot overwrite another dataset's entry.
type entry struct {
	Path    string        `json:"path"`
	Salt    scenarios.Hex `json:"salt,omitempty"`
	Subject scenarios.Hex `json:"subject,omitempty"`

	digest []byte // set by readEntry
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
	path, err := filepath.Abs(p.File)
	if err != nil {
		return nil, err
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, input.Usage(err)
	}
	defer file.Close()
	d, e := &Dataset{ID: p.ID, Title: p.Title}, entry{Path: path, Subject: p.Subject}
	if d.Rows, d.Digest, err = measure(file); err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", p.File, err))
	}
	if d.Personal, err = personal(ctx, l, p); err != nil {
		return nil, err
	}
	if d.Personal {
		d.Digest, e.Salt = client.Commit(d.Digest)
	}
	// The entry comes first, so that no commitment on the ledger lacks its salt.
	if err := os.MkdirAll(store, 0o700); err != nil {
		return nil, err
	}
	_, missing := readEntry(store, d.Digest)
	if missing != nil {
		if err := scenarios.WritePrivate(entryFile(store, d.Digest), e); err != nil {
			return nil, err
		}
	}
	results, err := l.Submit(ctx, p.call(d, cosigners))
	if err != nil {
		return nil, err
	}
	if err := results[0].Err(); err != nil {
		if missing != nil {
			os.Remove(entryFile(store, d.Digest))
		}
		return nil, err
	}
	if missing == nil { // The owner publishes a withdrawn dataset again, and its file may have moved.
		if err := scenarios.WritePrivate(entryFile(store, d.Digest), e); err != nil {
			return nil, err
		}
	}
	return d, scenarios.Decode(results[0].Result, &d.Price)
}

// personal reports whether a publication's grade is personal, and checks that it has a subject exactly in that case.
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
	case grades[i].Personal && len(p.Subject) != sha256.Size:
		return false, input.Usage(fmt.Errorf("the grade %q is personal, so the subject must have 32 bytes, not %d",
			p.Grade, len(p.Subject)))
	case !grades[i].Personal && len(p.Subject) > 0:
		return false, input.Usage(fmt.Errorf("the dataset has a subject, but the grade %q is not personal", p.Grade))
	}
	return len(p.Subject) > 0, nil
}

func (p Publication) call(d *Dataset, cosigners []crypto.Signer) scenarios.Call {
	payees := []any{}
	for _, payee := range p.Payees {
		payees = append(payees, scenarios.Args{"organisation": payee.Organisation, "share": payee.Share})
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
		},
	}
}
