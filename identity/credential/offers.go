package credential

// This file keeps the connections of wallets. A connection is one row of credential_wallets. It begins as an offer,
// whose code the wallet exchanges for an access token and a refresh token. Each exchange replaces both.

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const (
	offerLifetime  = 10 * time.Minute // of an offer's code, an access token and a nonce
	walletLifetime = 90 * oneDay      // of a refresh token
	maxWallets     = 8                // of one person; a further one displaces the one that has been idle longest
	walletBatch    = 20               // credentials in one request
	walletDaily    = 100              // credentials for all wallets of one person in a UTC day
)

// Values of grant_type.
const (
	grantOffer   = "urn:ietf:params:oauth:grant-type:pre-authorized_code"
	grantRefresh = "refresh_token"
)

// An Offer lets one wallet fetch a person's credentials, and renew them until they are revoked. It is a secret.
type Offer struct {
	URL     string    `json:"url"` // openid-credential-offer://, for a link or a QR code
	Expires time.Time `json:"expires"`
}

// Offer returns a credential offer (OpenID4VCI 1.0, section 4.1) for an active person, and ends their earlier one. If
// loginKey is not empty, the wallet stays connected only while the person has the login key with this id.
func (i *Issuer) Offer(ctx context.Context, did, loginKey string) (*Offer, error) {
	if _, err := i.holder(ctx, did, loginKey); err != nil {
		return nil, err
	}
	code := rand.Text()
	expires := i.cfg.Now().Add(offerLifetime)
	err := store.Transact(ctx, i.cfg.DB, func(tx *store.Tx) error {
		tx.Change(`DELETE FROM credential_wallets WHERE did = $1 AND grant_hash NOT IN
			(SELECT grant_hash FROM credential_wallets WHERE did = $1 AND grant_type = $2
			ORDER BY expires DESC LIMIT $3)`, did, grantRefresh, maxWallets-1)
		tx.Change(`INSERT INTO credential_wallets (grant_hash, grant_type, did, login_key, expires)
			VALUES ($1, $2, $3, $4, $5)`,
			digest(code), grantOffer, did, loginKey, expires.UnixMilli())
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("storing the offer: %w", err)
	}
	offer, err := json.Marshal(object{
		"credential_issuer":            i.cfg.URL,
		"credential_configuration_ids": []string{configurationID},
		"grants":                       object{grantOffer: object{"pre-authorized_code": code}},
	})
	if err != nil {
		return nil, err
	}
	return &Offer{
		URL:     "openid-credential-offer://?credential_offer=" + url.QueryEscape(string(offer)),
		Expires: expires,
	}, nil
}

// EndOffer ends a person's unused offer, if it was made with the login key that has this id.
func EndOffer(tx *store.Tx, did, loginKey string) {
	tx.Change(`DELETE FROM credential_wallets WHERE did = $1 AND login_key = $2 AND grant_type = $3`,
		did, loginKey, grantOffer)
}

// holder returns an active person. Unless loginKey is empty, they must have the key with this id.
func (i *Issuer) holder(ctx context.Context, did, loginKey string) (*person.Person, error) {
	p, err := i.cfg.Persons.Get(ctx, did)
	switch {
	case err != nil:
		return nil, err
	case p.Status != login.Active:
		return nil, reason.New(reason.PersonSuspended, "")
	case loginKey != "" && p.Key(loginKey) == nil:
		return nil, reason.New(reason.UnknownPersonKey, "the key that connected the wallet has been removed")
	}
	return p, nil
}

// exchange uses up an offer's code or a refresh token, and returns new tokens. A refresh token that was used before
// disconnects its wallet, because one of the two users is a thief (RFC 9700, section 4.14.2).
func (i *Issuer) exchange(ctx context.Context, grantType, secret string) (access, refresh string, err error) {
	family := rand.Text()
	if grantType == grantRefresh {
		family, _, _ = strings.Cut(secret, ".")
	}
	access = rand.Text()
	refresh = family + "." + rand.Text()
	now := i.cfg.Now()
	changed, err := store.Changed(i.cfg.DB.ExecContext(ctx, `UPDATE credential_wallets
		SET grant_hash = $1, grant_type = $2, expires = $3, access = $4, access_expires = $5, family = $9
		WHERE grant_hash = $6 AND grant_type = $7 AND expires > $8`,
		digest(refresh), grantRefresh, now.Add(walletLifetime).UnixMilli(), digest(access),
		now.Add(offerLifetime).UnixMilli(),
		digest(secret), grantType, now.UnixMilli(), digest(family)))
	if err != nil {
		return "", "", err
	}
	if !changed {
		_, err = i.cfg.DB.ExecContext(ctx, `DELETE FROM credential_wallets WHERE family = $1`, digest(family))
		if err != nil {
			return "", "", err
		}
		return "", "", reason.New(reason.BadGrant, "ask for a new credential offer")
	}
	return access, refresh, nil
}

// bearer returns the person whose wallet has an access token.
func (i *Issuer) bearer(ctx context.Context, access string) (*person.Person, error) {
	var did, loginKey string
	found, err := store.Found(i.cfg.DB.QueryRowContext(ctx,
		`SELECT did, login_key FROM credential_wallets WHERE access = $1 AND access_expires > $2`,
		digest(access), i.cfg.Now().UnixMilli()), &did, &loginKey)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, reason.New(reason.BadGrant, "")
	}
	return i.holder(ctx, did, loginKey)
}

// countIssued adds n to a person's credentials of today. The limit keeps one subscriber from filling the status list.
func (i *Issuer) countIssued(ctx context.Context, did string, n int) error {
	counted, err := store.Changed(i.cfg.DB.ExecContext(ctx, `INSERT INTO credential_counts (did, day, issued)
		VALUES ($1, $2, $3)
		ON CONFLICT (did, day) DO UPDATE SET issued = credential_counts.issued + excluded.issued
		WHERE credential_counts.issued + excluded.issued <= $4`,
		did, i.cfg.Now().Truncate(oneDay).UnixMilli(), n, walletDaily))
	if err != nil {
		return err
	}
	if !counted {
		return reason.New(reason.BadCredentialRequest,
			"a person's wallets get %d credentials a day; retry after 00:00 UTC", walletDaily)
	}
	return nil
}

// Holdings returns how many wallets are connected to a person, and how many valid credentials the person has.
func (i *Issuer) Holdings(ctx context.Context, did string) (wallets, credentials int, err error) {
	err = i.cfg.DB.QueryRowContext(ctx,
		`SELECT (SELECT count(*) FROM credential_wallets WHERE did = $1 AND expires > $2 AND grant_type = $3),
		(SELECT count(*) FROM credentials WHERE did = $1 AND expires > $2)`,
		did, i.cfg.Now().UnixMilli(), grantRefresh).Scan(&wallets, &credentials)
	return wallets, credentials, store.Wrap("counting a person's credentials", err)
}
