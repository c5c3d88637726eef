package imported

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxPartBytes = 900 << 10 // of the JSON of one Part's items; the admin API accepts 1 MiB
	pageRows     = 1000      // rows that one transaction writes or deletes, so that enrolment never waits long
	pagesPerStep = 4         // pages that one call of Advance stores

	openLease      = time.Hour        // after which an open import that makes no progress is discarded
	committedLease = 30 * time.Second // after which any instance finishes a committed import
	discardTimeout = 10 * time.Second
)

// An Item is one thing to import. Exactly one of its pointers is set.
type Item struct {
	Source      string       `json:"source,omitempty"` // where the item comes from, for errors
	Certificate *Certificate `json:"certificate,omitempty"`
	Revocation  *Revocation  `json:"revocation,omitempty"`
	CRLNumber   *CRLNumber   `json:"crl_number,omitempty"`
}

// A Certificate is a certificate to import. If it has been imported before, a Credential or an Account that is not
// empty replaces the earlier one. Config.CheckRenewal says when a Credential is left out.
type Certificate struct {
	DER []byte `json:"der,omitempty"`
	// Credential is the id of an existing credential, or empty. It gives the certificate the right to renew.
	Credential string `json:"credential,omitempty"`
	// Account is the id of the ACME account that ordered the certificate and may revoke it, or empty.
	Account string `json:"account,omitempty"`
}

// A CRLNumber is a number that an issuer's CRLs must exceed from now on.
type CRLNumber struct {
	Issuer string `json:"issuer"` // see IssuerKey
	Number string `json:"number"` // in hex
}

// A Part is one step of an import: more items, or the request to finish.
type Part struct {
	Import int64  `json:"import,omitempty"` // from the previous Progress; zero starts an import
	Items  []Item `json:"items,omitempty"`
	// Finish commits the import and stores its items. Repeat it until Progress.Done is set. If the client stops, a
	// running service stores the rest.
	Finish bool `json:"finish,omitempty"`
	// Discard ends an import that is not committed, and so changes nothing.
	Discard bool `json:"discard,omitempty"`
}

// Progress is the answer to a Part. Its counts leave out what the database had already.
type Progress struct {
	Import       int64 `json:"import"`
	Done         bool  `json:"done,omitempty"`
	Staged       int   `json:"staged"`       // items that have passed the checks and are to be stored
	Stored       int   `json:"stored"`       // how many of them are stored
	Certificates int   `json:"certificates"` // new certificates
	Attached     int   `json:"attached"`     // earlier certificates that got another credential or account
	Revocations  int   `json:"revocations"`  // new revocations, and those that became more severe

	// Findings are those of the Part's items. [Import] returns those of all items.
	Findings
}

// An Importer is a Store, or a client of its admin API.
type Importer interface {
	Advance(ctx context.Context, part Part) (Progress, error)
}

// Options are the options of [Import].
type Options struct {
	// DryRun makes all checks and changes nothing.
	DryRun bool
	// Storing, if it is set, is called repeatedly once all items have passed the checks.
	Storing func(Progress)
}

// Import checks all items and then stores them. If one is refused or the stream fails, it changes nothing. It holds
// about a megabyte of items at a time. An import can be repeated, and never takes a revocation back.
//
// A refusal has the code reason.BadRequest. A certificate must be signed by one of the issuers, and no other
// certificate of that issuer may have its serial number. Import skips the certificates of the issuers' own chains, and
// those that the service has issued.
func Import(ctx context.Context, to Importer, items iter.Seq2[Item, error], opts Options) (p Progress, err error) {
	send := func(part Part) error {
		part.Import = p.Import
		next, err := to.Advance(ctx, part)
		if err != nil {
			return err
		}
		next.Unattached = append(p.Unattached, next.Unattached...)
		next.Warnings = append(p.Warnings, next.Warnings...)
		p = next
		return nil
	}
	discard := func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
		defer cancel()
		if p.Import != 0 {
			_, _ = to.Advance(ctx, Part{Import: p.Import, Discard: true}) // If this fails, the lease ends the import.
		}
	}

	if err := sendItems(items, send); err != nil {
		discard()
		return p, err
	}
	if opts.DryRun {
		discard()
		return p, nil
	}
	for !p.Done {
		if opts.Storing != nil {
			opts.Storing(p)
		}
		if err := send(Part{Finish: true}); err != nil {
			return p, err
		}
	}
	return p, nil
}

func sendItems(items iter.Seq2[Item, error], send func(Part) error) error {
	var page []Item
	size := 0
	for item, err := range items {
		if err != nil {
			return err
		}
		encoded, err := json.Marshal(item)
		if err != nil {
			return refuse(item.Source, "%v", err)
		}
		if len(page) == pageRows || size+len(encoded) > maxPartBytes {
			if err := send(Part{Items: page}); err != nil {
				return err
			}
			page = nil
			size = 0
		}
		page = append(page, item)
		size += len(encoded)
	}
	return send(Part{Items: page})
}

// refuse returns the refusal of an item.
func refuse(source, format string, args ...any) error {
	return reason.New(reason.BadRequest, "%.300s: "+format, append([]any{cmp.Or(source, "the import")}, args...)...)
}

// Advance takes one step of an import. After a refusal, the import is discarded.
func (s *Store) Advance(ctx context.Context, part Part) (p Progress, err error) {
	p.Import = part.Import
	if p.Import == 0 {
		p.Import = 1 + rand.Int64N(1<<52) // JSON readers keep such a number exactly.
		_, err = s.cfg.DB.ExecContext(ctx, `INSERT INTO imports (id, state, touched) VALUES ($1, 'open', $2)`,
			p.Import, s.cfg.Now().UnixMilli())
		if err != nil {
			return p, err
		}
	}
	if len(part.Items) > 0 {
		if err := s.stage(ctx, &p, part.Items); err != nil {
			if _, refused := reason.CodeOf(err); refused || part.Discard {
				_ = s.end(ctx, p.Import, "discarded") // If this fails, the lease ends the import.
			}
			return p, err
		}
	}
	if part.Discard {
		return p, s.end(ctx, p.Import, "discarded")
	}
	if !part.Finish {
		return p, nil
	}

	if err := s.end(ctx, p.Import, "committed"); err != nil {
		return p, err
	}
	for i := 0; i < pagesPerStep && !p.Done; i++ {
		if err := s.storePage(ctx, &p); err != nil {
			return p, err
		}
	}
	return p, nil
}

// end moves an open import to another state.
func (s *Store) end(ctx context.Context, id int64, state string) error {
	_, err := s.cfg.DB.ExecContext(ctx, `UPDATE imports SET state = $2 WHERE id = $1 AND state = 'open'`, id, state)
	return store.Wrap("ending an import", err)
}

func ended() error { return refuse("", "it has ended or was idle for too long; start it again") }

// Sweep finishes the committed imports whose clients are gone, and deletes those that were discarded or abandoned. Call
// it regularly. Several instances may do so at the same time.
func (s *Store) Sweep(ctx context.Context) error {
	now := s.cfg.Now()
	type row struct {
		id      int64
		state   string
		touched time.Time
	}
	imports, err := store.Collect(ctx, s.reads, func(r *row) []any {
		return []any{&r.id, &r.state, store.Millis(&r.touched)}
	}, `SELECT id, state, touched FROM imports`)
	if err != nil {
		return fmt.Errorf("finishing old imports: %w", err)
	}
	for _, i := range imports {
		switch idle := now.Sub(i.touched); {
		case i.state == "open" && idle > openLease:
			err = s.end(ctx, i.id, "discarded")
		case i.state == "committed" && idle > committedLease:
			err = s.storeRest(ctx, i.id)
		case i.state == "discarded", i.state == "done" && idle > openLease:
			err = s.delete(ctx, i.id)
		}
		if err != nil {
			return fmt.Errorf("finishing old imports: %w", err)
		}
	}
	return nil
}

// storeRest stores all that is left of a committed import.
func (s *Store) storeRest(ctx context.Context, id int64) error {
	p := Progress{Import: id}
	for !p.Done {
		if err := s.storePage(ctx, &p); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) delete(ctx context.Context, id int64) error {
	for {
		deleted, err := store.Changed(s.cfg.DB.ExecContext(ctx, `DELETE FROM import_items WHERE import_id = $1
			AND place IN (SELECT place FROM import_items WHERE import_id = $1 ORDER BY place LIMIT $2)`, id, pageRows))
		if err != nil {
			return err
		}
		if !deleted {
			break
		}
	}
	_, err := s.cfg.DB.ExecContext(ctx, `DELETE FROM imports WHERE id = $1`, id)
	return err
}
