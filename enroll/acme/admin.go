package acme

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// An Account is an ACME account as an admin sees it.
type Account struct {
	ID         string    `json:"id"`     // the last part of its URL
	Status     string    `json:"status"` // "valid" or "deactivated"
	Credential string    `json:"credential,omitempty"`
	DeviceName string    `json:"deviceName,omitempty"`
	Contact    []string  `json:"contact,omitempty"`
	Thumbprint string    `json:"thumbprint"` // of its key (RFC 7638), as a [TokenRequest] needs it
	Created    time.Time `json:"created"`
}

// An AccountFilter selects accounts. Its zero value selects all.
type AccountFilter struct {
	ID         string `json:"id,omitempty"`
	Status     string `json:"status,omitempty"`
	Credential string `json:"credential,omitempty"`
	DeviceName string `json:"deviceName,omitempty"`
}

// Accounts returns up to limit accounts, oldest first, starting after the one with the id after.
func (s *Server) Accounts(ctx context.Context, f AccountFilter, after string, limit int) ([]Account, error) {
	if f.Status != "" && f.Status != statusValid && f.Status != statusDeactivated {
		return nil, reason.New(reason.BadRequest, "the status %q is not valid or deactivated", f.Status)
	}
	var where store.Where
	where.AndIf(`id = ?`, f.ID)
	where.AndIf(`id > ?`, after)
	where.AndIf(`status = ?`, f.Status)
	where.AndIf(`credential_id = ?`, f.Credential)
	where.AndIf(`device_name = ?`, strings.ToLower(f.DeviceName))
	columns := func(a *Account) []any {
		return []any{
			&a.ID, &a.Status, &a.Credential, &a.DeviceName, store.JSON(&a.Contact), &a.Thumbprint,
			store.Millis(&a.Created),
		}
	}
	accounts, err := store.Collect(ctx, s.db.sql, columns,
		fmt.Sprintf(`SELECT id, status, credential_id, device_name, contact,
		thumbprint, created_at FROM acme_accounts WHERE %s ORDER BY id LIMIT %d`, &where, limit), where.Args...)
	return accounts, unavailable(err)
}

// DeactivateAccount deactivates an account for ever (RFC 8555 section 7.3.6). Its certificates stay valid. An unknown
// id is refused with reason.ACMEAccountUnknown.
func (s *Server) DeactivateAccount(ctx context.Context, id string) error {
	a, err := s.db.account(ctx, id)
	if err != nil {
		return err
	}
	if a == nil {
		return reason.New(reason.ACMEAccountUnknown, "there is no account %.64q", id)
	}
	a.status = statusDeactivated
	a.contact = nil
	_, err = s.db.updateAccount(ctx, a, false)
	return err
}
