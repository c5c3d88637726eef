package step

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.step.sm/crypto/jose"

	"github.com/quorate-pki/quorate/reason"
)

const (
	maxTokenSize = 32 << 10
	// maxKeySize, in bytes of DER, admits RSA-8192 as crypto/tls does. It bounds the work that a stranger can cause.
	maxKeySize = 1100
	// maxTokenLife is far shorter than the time for which the journal remembers a request's id.
	maxTokenLife = time.Hour
)

// A token is the proof of a key that "step ca renew --mtls=false" sends through a proxy. It is a JWT with the
// certificate in the header x5cInsecure.
type token struct {
	certificate *x509.Certificate // not authenticated yet
	id          string            // the same if the token is replayed
}

// parseToken verifies that the key of a token's certificate has signed it for the renewal at one of the hosts.
func parseToken(text string, hosts []string, now time.Time) (*token, error) {
	refuse := func(problem string) (*token, error) {
		return nil, reason.New(reason.ClientUnauthenticated, "the renewal token %s", problem)
	}
	if len(text) > maxTokenSize {
		return nil, reason.New(reason.RequestTooLarge, "the limit of a token is %d bytes", maxTokenSize)
	}
	jwt, err := jose.ParseSigned(text)
	if err != nil {
		return refuse("is not a JWT")
	}
	chain, err := jose.GetX5cInsecureHeader(jwt)
	if err != nil || len(chain) == 0 {
		return refuse("has no certificate")
	}
	if len(chain[0].RawSubjectPublicKeyInfo) > maxKeySize {
		return refuse("has too large a key")
	}
	var claims jose.Claims
	switch {
	case jwt.Claims(chain[0].PublicKey, &claims) != nil:
		return refuse("is not signed by the key of its certificate")
	case claims.Expiry == nil || claims.Expiry.Time().After(now.Add(maxTokenLife)):
		return refuse("must expire within an hour")
	case claims.ValidateWithLeeway(jose.Expected{Time: now}, time.Minute) != nil:
		return refuse("is not valid now; check the client's clock")
	case !slices.ContainsFunc(claims.Audience, func(audience string) bool { return isRenewURL(audience, hosts) }):
		return refuse("is meant for another URL")
	}
	// The id does not depend on the signature, which anybody can encode in a second way. The step CLI sets no jti.
	id := sha256.Sum256(fmt.Appendf(nil, "%x %d %s", chain[0].Raw, *claims.Expiry, claims.ID))
	return &token{chain[0], fmt.Sprintf("%x", id)}, nil
}

// isRenewURL ignores the port, as step-ca does, because a proxy may change it.
func isRenewURL(text string, hosts []string) bool {
	u, err := url.Parse(text)
	return err == nil && strings.TrimPrefix(u.Path, "/1.0") == "/renew" &&
		slices.ContainsFunc(hosts, func(host string) bool { return strings.EqualFold(host, u.Hostname()) })
}
