package enroll

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// A CredentialFilter selects credentials. Its zero value selects all.
type CredentialFilter struct {
	// a name, address or NF instance id that the credential lists exactly
	Name          string    `json:"name,omitempty"`
	Label         string    `json:"label,omitempty"` // a part of the label; the case of ASCII letters is ignored
	Template      string    `json:"template,omitempty"`
	Status        string    `json:"status,omitempty"`
	ExpiresBefore time.Time `json:"expiresBefore,omitzero"`
}

// Cursor returns the position from which a list continues behind the credential.
func (c *Credential) Cursor() string { return fmt.Sprintf("%s/%d", c.ID, c.Expires.UnixMilli()) }

// List returns up to limit credentials. after is empty or a [Credential.Cursor]. The oldest come first, but a list of
// active or of expired credentials is in the order of their expiry. An index serves a status alone, and a name alone.
func (c *Credentials) List(ctx context.Context, f CredentialFilter, after string, limit int) ([]*Credential, error) {
	id, millis, _ := strings.Cut(after, "/")
	expires, err := strconv.ParseInt(millis, 10, 64)
	if after != "" && err != nil {
		return nil, reason.New(reason.BadRequest, "%.64q is not a position in the list", after)
	}
	where, err := f.where(c.cfg.Now(), expires)
	if err != nil {
		return nil, err
	}
	if f.Status == CredentialActive || f.Status == CredentialExpired {
		where.AndIf(fmt.Sprintf(`expires <> %d OR id > ?`, expires), id)
		return c.query(ctx, where, "expires, id", limit)
	}
	if f.Name != "" && f == (CredentialFilter{Name: f.Name}) { // The database then reads only one page of the names.
		var names store.Where
		names.AndIf(`name = ?`, canonicalName(f.Name))
		names.AndIf(`credential > ?`, id)
		where = &store.Where{Args: names.Args}
		where.And(fmt.Sprintf(`id IN (SELECT credential FROM enroll_credential_names WHERE %s
			ORDER BY credential LIMIT %d)`, &names, limit))
	}
	where.AndIf(`id > ?`, id)
	return c.query(ctx, where, "id", limit)
}

// Expiring returns up to limit active credentials that expire within a given time, the earliest first.
func (c *Credentials) Expiring(ctx context.Context, within time.Duration, limit int) ([]*Credential, error) {
	return c.List(ctx, CredentialFilter{Status: CredentialActive, ExpiresBefore: c.cfg.Now().Add(within)}, "", limit)
}

// where returns the filter's conditions. Active and expired credentials start at the expiry from, in Unix milliseconds.
func (f CredentialFilter) where(now time.Time, from int64) (*store.Where, error) {
	const usable = `revoked = 0 AND disabled = 0 AND used < uses`
	w := new(store.Where)
	switch f.Status {
	case "":
	case CredentialActive:
		w.And(usable+` AND expires >= ?`, max(from, now.UnixMilli()+1))
	case CredentialExpired:
		w.And(usable+` AND expires BETWEEN ? AND ?`, from, now.UnixMilli())
	case CredentialUsed:
		w.And(`revoked = 0 AND disabled = 0 AND used >= uses`)
	case CredentialDisabled:
		w.And(`revoked = 0 AND disabled = 1`)
	case CredentialRevoked:
		w.And(`revoked <> 0`) // With ">", SQLite would take the index that is in the order of revocation.
	default:
		return nil, reason.New(reason.BadRequest, "the status %q is not active, used, expired, disabled or revoked",
			f.Status)
	}
	w.AndIf(`id IN (SELECT credential FROM enroll_credential_names WHERE name = ?)`, canonicalName(f.Name))
	w.AndIf(`REPLACE(LOWER(label), LOWER(?), '') <> LOWER(label)`, f.Label) // Unlike LIKE, this needs no escapes.
	w.AndIf(`template = ?`, f.Template)
	if !f.ExpiresBefore.IsZero() {
		w.And(`expires < ?`, f.ExpiresBefore.UnixMilli())
	}
	return w, nil
}
