package foreign

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	fetchTimeout  = 20 * time.Second
	fetchInterval = time.Hour
	retryInterval = 5 * time.Minute // after a failure, and while the CRL is stale
	maxCRLSize    = 32 << 20
	maxFetches    = 4 // at a time
)

// A CRL is the state of one URL that the service follows.
type CRL struct {
	URL        string    `json:"url"`
	ThisUpdate time.Time `json:"this_update"` // of the last CRL that was accepted; 1970 if there is none
	NextUpdate time.Time `json:"next_update,omitzero"`
	Problem    string    `json:"problem,omitempty"` // why the last fetch failed, or that its CRL was stale

	ca, digest string
	signer     []byte
}

func followFew(_ *http.Request, via []*http.Request) error {
	if len(via) > 3 {
		return errors.New("too many redirects")
	}
	return nil
}

func (r *Registry) crls(ctx context.Context, where string, args ...any) ([]CRL, error) {
	list, err := store.Collect(ctx, r.reads, func(c *CRL) []any {
		return []any{
			&c.ca, &c.URL, store.Millis(&c.ThisUpdate), store.Millis(&c.NextUpdate), &c.Problem, &c.digest, &c.signer,
		}
	}, `SELECT ca, url, this_update, next_update, problem, digest, signer FROM foreign_crls WHERE `+where+
		` ORDER BY fetch_at, url`, args...)
	if err != nil {
		return nil, err
	}
	for i, c := range list {
		if c.NextUpdate.Unix() == 0 {
			list[i].NextUpdate = time.Time{}
		}
	}
	return list, nil
}

// setCRLs makes the URLs that a CA follows agree with its registration, and makes them due.
func setCRLs(t *store.Tx, v *vendor) error {
	var where store.Where
	where.And(`ca = ?`, v.Name)
	if len(v.CRLs) == 0 {
		where.And(`signer IS NULL`)
	}
	for _, url := range v.CRLs {
		where.And(`url <> ?`, url)
		if url != NoCRL {
			t.Change(`INSERT INTO foreign_crls (ca, url) VALUES ($1, $2) ON CONFLICT DO NOTHING`, v.Name, url)
		}
	}
	t.Change(`DELETE FROM foreign_crls WHERE `+where.String(), where.Args...)
	t.Change(`DELETE FROM foreign_revoked WHERE ca = $1 AND hold > 0 AND url NOT IN (SELECT url FROM foreign_crls
		WHERE ca = $1)`, v.Name)
	_, err := t.Exec(`UPDATE foreign_crls SET fetch_at = 0 WHERE ca = $1`, v.Name)
	return err
}

// discover starts to follow the CRLs that a verified chain names, unless the CA's registration lists its own. It
// reports whether any of them is new.
func (r *Registry) discover(ctx context.Context, v *vendor, chain []*x509.Certificate) (added bool, _ error) {
	for i, parent := range chain[1:] {
		at := slices.IndexFunc(chain[i].CRLDistributionPoints, isHTTP)
		if at < 0 || len(v.CRLs) > 0 {
			continue
		}
		url := chain[i].CRLDistributionPoints[at]
		var count, known int
		err := r.reads.QueryRowContext(ctx,
			`SELECT COUNT(*), COUNT(CASE WHEN url = $2 THEN 1 END) FROM foreign_crls WHERE ca = $1`,
			v.Name, url).Scan(&count, &known)
		if err != nil {
			return false, err
		}
		if known > 0 {
			continue
		}
		if count >= maxCRLs {
			return false, reason.New(reason.ForeignCRLRefused,
				"%s has %d CRLs, so the service cannot follow %s too; choose them with --crl", v.Name, count, url)
		}
		_, err = r.cfg.DB.ExecContext(ctx,
			`INSERT INTO foreign_crls (ca, url, signer) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
			v.Name, url, parent.Raw)
		if err != nil {
			return false, err
		}
		// A client that disconnects must not make the fetch fail.
		if err := r.fetchDue(context.WithoutCancel(ctx), `ca = $2 AND url = $3`, v.Name, url); err != nil {
			return false, err
		}
		added = true
	}
	return added, nil
}

// Refresh fetches the CRLs that are due. Its error lists every CRL that is unreachable, refused or stale, also if it
// was not due. Call it every few seconds.
func (r *Registry) Refresh(ctx context.Context) error {
	fetchErr := r.fetchDue(ctx, `1 = 1`) // Its failure must not hide the problems of the other CRLs.
	failed, err := r.crls(ctx, `problem <> ''`)
	if err != nil {
		return errors.Join(fetchErr, err)
	}
	problems := []error{fetchErr}
	for _, c := range failed {
		problems = append(problems, fmt.Errorf("%s of %s: %s", c.URL, c.ca, c.Problem))
	}
	return errors.Join(problems...)
}

// fetchDue fetches the due CRLs that meet a condition. It returns only failures of the database.
func (r *Registry) fetchDue(ctx context.Context, where string, args ...any) error {
	due, err := r.crls(ctx, `fetch_at <= $1 AND `+where, append([]any{r.cfg.Now().UnixMilli()}, args...)...)
	if err != nil {
		return err
	}
	errs := make([]error, len(due))
	slots := make(chan struct{}, maxFetches)
	var wg sync.WaitGroup
	for i, c := range due {
		slots <- struct{}{}
		wg.Go(func() {
			errs[i] = r.fetch(ctx, c)
			<-slots
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// fetch fetches one CRL, unless another instance is doing so, and records the outcome.
func (r *Registry) fetch(ctx context.Context, c CRL) error {
	const row = ` WHERE ca = $1 AND url = $2`
	now := r.cfg.Now()
	claimed, err := store.Changed(r.cfg.DB.ExecContext(ctx,
		`UPDATE foreign_crls SET fetch_at = $4`+row+` AND fetch_at <= $3`,
		c.ca, c.URL, now.UnixMilli(), now.Add(retryInterval).UnixMilli()))
	if err != nil {
		return err
	}
	if !claimed {
		return nil
	}
	v, err := r.vendor(ctx, c.ca)
	if err != nil {
		return err
	}
	signers := v.certificates
	if signer, err := x509.ParseCertificate(c.signer); err == nil {
		signers = append(slices.Clip(signers), signer)
	}
	raw, err := outbound.Get(ctx, r.http, c.URL, maxCRLSize)
	if err != nil {
		return r.recordProblem(ctx, c, err)
	}
	list, err := readCRL(raw, signers, c.ThisUpdate, now)
	if err != nil {
		return r.recordProblem(ctx, c, err)
	}
	digest := fmt.Sprintf("%x", ledger.Sum(raw))
	if digest != c.digest {
		if err := r.apply(ctx, c, list); err != nil {
			return err
		}
	}
	next := now.Add(fetchInterval)
	stale := ""
	if end := list.NextUpdate; !end.IsZero() && end.Before(now) {
		next = now.Add(retryInterval)
		stale = "the CRL is stale since " + end.Format(time.RFC3339)
	} else if !end.IsZero() && end.Before(next) {
		next = slices.MaxFunc([]time.Time{end, now.Add(time.Minute)}, time.Time.Compare)
	}
	_, err = r.cfg.DB.ExecContext(ctx,
		`UPDATE foreign_crls SET this_update = $3, next_update = $4, digest = $5, problem = $6, fetch_at = $7`+
			row+` AND this_update <= $3`, c.ca, c.URL, list.ThisUpdate.UnixMilli(), max(list.NextUpdate.UnixMilli(), 0),
		digest, stale, next.UnixMilli())
	return err
}

// recordProblem stores why a CRL could not be fetched or was refused. It returns only a failure of the database.
func (r *Registry) recordProblem(ctx context.Context, c CRL, problem error) error {
	_, err := r.cfg.DB.ExecContext(ctx, `UPDATE foreign_crls SET problem = $3 WHERE ca = $1 AND url = $2`, c.ca, c.URL,
		fmt.Sprintf("%.500s", strings.ToValidUTF8(problem.Error(), "?")))
	return err
}

// A revocationList is a verified CRL.
type revocationList struct {
	ThisUpdate, NextUpdate time.Time
	entries                []revocation
}

type revocation struct {
	link string
	hold int64 // as in foreign_revoked
}

// readCRL verifies a CRL in DER or PEM (RFC 5280 section 5). It refuses one that is older than the last.
func readCRL(raw []byte, signers []*x509.Certificate, last, now time.Time) (*revocationList, error) {
	read, err := crl.Read(raw, signers)
	switch {
	case err != nil:
		return nil, reason.New(reason.ForeignCRLRefused, "%v", err)
	case read.ThisUpdate.Before(last) || read.ThisUpdate.Unix() <= 0 || read.ThisUpdate.After(now.Add(time.Hour)):
		return nil, reason.New(reason.ForeignCRLRefused, "its time %s is in the future or before that of the last CRL",
			read.ThisUpdate.Format(time.RFC3339))
	}
	list := &revocationList{ThisUpdate: read.ThisUpdate, NextUpdate: read.NextUpdate}
	issuer := keyID(read.Signer)
	for _, e := range read.Entries {
		switch {
		case e.Serial.BitLen() > 512:
		case e.Reason == ledger.CertificateHold:
			list.entries = append(list.entries, revocation{link(issuer, e.Serial), read.ThisUpdate.UnixMilli()})
		default:
			list.entries = append(list.entries, revocation{link: link(issuer, e.Serial)})
		}
	}
	return list, nil
}

// apply stores the entries of a CRL, and makes the devices that it lists due for a check. Revocations are never taken
// back, so an attacker who substitutes another CRL of the same CA cannot restore a revoked device.
func (r *Registry) apply(ctx context.Context, c CRL, list *revocationList) error {
	for page := range slices.Chunk(list.entries, PartSize) {
		_, err := store.ExecEach(ctx, r.cfg.DB, `INSERT INTO foreign_revoked (ca, link, url, hold)
			VALUES ($1, $2, $3, $4)
			ON CONFLICT (ca, link) DO UPDATE SET url = $3, hold = $4 WHERE foreign_revoked.hold > 0`, page,
			func(e revocation) []any { return []any{c.ca, e.link, c.URL, e.hold} })
		if err != nil {
			return err
		}
	}
	return store.Transact(ctx, r.cfg.DB, func(t *store.Tx) error {
		t.Change(`DELETE FROM foreign_revoked WHERE ca = $1 AND url = $2 AND hold > 0 AND hold < $3`,
			c.ca, c.URL, list.ThisUpdate.UnixMilli())
		t.Change(`UPDATE foreign_devices AS d SET check_at = 0 WHERE ca = $1 AND ended = 0 AND `+revoked, c.ca)
		return nil
	})
}
