package member

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// SignInPath is where a reader signs a browser in. A POST with the reader's token returns a code as plain text. A GET
// with that code in the query parameter "code" returns a session cookie, once.
const SignInPath = "/sign-in"

const (
	sessionLifetime = time.Hour
	codeLifetime    = 5 * time.Minute
	// recheckInterval is how soon a request that is still running ends, once its reader or its token is no longer
	// valid.
	recheckInterval = time.Second
)

// A gate authenticates the readers of a private channel. It stands in front of everything at the node's client address.
type gate struct {
	channel *Channel
	status  *nodeStatus
	hosts   []string // at which clients reach the node; if empty, the address of the connection
	url     string   // the one that the node announces, or empty
	now     func() time.Time
	secret  string // authenticates session cookies, so a restart ends all sessions
	// codes maps each unused sign-in code to its reader's token. A link ends up in proxies' logs and browsers'
	// histories. The gate remembers only unused codes, so that a restart cannot make a link work again.
	codes sync.Map
}

func newGate(status *nodeStatus, cfg MemberConfig) *gate {
	return &gate{channel: status.channel, status: status, hosts: cfg.hosts, url: cfg.url, now: cfg.Now,
		secret: rand.Text()}
}

// guard returns a handler that passes only the requests of readers to next.
func (g *gate) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, refusal := g.authenticate(r)
		if refusal != nil {
			w.Header().Set("WWW-Authenticate", "Bearer")
			problem.Write(w, refusal)
			return
		}
		w = uncached{w}
		switch {
		case r.URL.Path == SignInPath && r.Method == http.MethodPost:
			g.issueCode(w, token)
			return
		case r.URL.Path == SignInPath:
			g.signIn(w, r, token)
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		go g.watch(ctx, cancel, token)
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// probe is like guard, for the readiness check. A load balancer has no token, so it gets the status without the report.
func (g *gate) probe(report http.Handler) http.Handler {
	return limitConcurrency(maxProbes, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, refusal := g.authenticate(r); refusal == nil {
			report.ServeHTTP(uncached{w}, r)
		} else if !g.status.passes(r) {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
}

// watch ends a request, such as a stream of events, when its token expires or its reader is removed.
func (g *gate) watch(ctx context.Context, end func(), token ledger.ReaderToken) {
	defer end()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(recheckInterval):
		}
		if _, refusal := g.reader(ctx, token); refusal != nil {
			return
		}
	}
}

// authenticate verifies the token, the sign-in code or the session cookie of a request.
func (g *gate) authenticate(r *http.Request) (ledger.ReaderToken, *reason.Error) {
	scheme, text, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	signingIn := r.URL.Path == SignInPath // A cookie does not count there, so a session cannot extend itself.
	if signingIn && r.Method != http.MethodPost {
		return g.redeem(r)
	}
	if cookie, err := r.Cookie(g.cookieName()); err == nil && !signingIn && !strings.EqualFold(scheme, "Bearer") {
		token, err := ledger.ParseReaderToken(cookie.Value)
		if err != nil || !hmac.Equal(token.Signature, g.mac(token)) {
			return token, reason.New(reason.ReaderCredential, "the session has ended; run quorate channel console")
		}
		_, refusal := g.reader(r.Context(), token)
		return token, refusal
	}
	token, err := ledger.ParseReaderToken(text)
	switch {
	case err != nil:
		return token, reason.New(reason.ReaderCredential, "%v", err)
	case token.Channel != g.channel.Name:
		return token, reason.New(reason.UnknownChannel, "%.32q", token.Channel)
	case !g.reachedAt(r, token.Host):
		return token, reason.New(reason.ReaderCredential,
			"the token is for %.300q, which is not in this node's setting urls", token.Host)
	case token.Expires > ledger.MillisOf(g.now().Add(2*ledger.ReaderTokenLifetime)):
		return token, reason.New(reason.ReaderCredential, "the token is valid for too long; check the clock")
	}
	spki, refusal := g.reader(r.Context(), token)
	if refusal != nil {
		return token, refusal
	}
	if !profile.VerifySPKI(spki, token.Message(), token.Signature) {
		// the same as for an unknown key, so that a stranger cannot test key ids
		return token, reason.New(reason.NotAReader, "")
	}
	return token, nil
}

// issueCode answers with a new sign-in code for a verified token.
func (g *gate) issueCode(w http.ResponseWriter, token ledger.ReaderToken) {
	code := rand.Text()
	token.Expires = ledger.MillisOf(g.now().Add(codeLifetime))
	g.codes.Store(code, token)
	time.AfterFunc(codeLifetime, func() { g.codes.Delete(code) })
	w.Header().Set("Content-Type", "text/plain")
	fmt.Fprint(w, code)
}

// redeem uses up the sign-in code of a request, and returns the token that it was issued for.
func (g *gate) redeem(r *http.Request) (ledger.ReaderToken, *reason.Error) {
	stored, _ := g.codes.LoadAndDelete(r.URL.Query().Get("code"))
	token, ok := stored.(ledger.ReaderToken)
	if !ok {
		return token, reason.New(reason.ReaderCredential, "the link is used or too old; run quorate channel console")
	}
	_, refusal := g.reader(r.Context(), token)
	return token, refusal
}

// SignInLink asks a node for a link that signs one browser in to its console. c must send a reader's token, as
// [client.Client.HTTP] does.
func SignInLink(ctx context.Context, c *http.Client, node string) (string, error) {
	link := strings.TrimSuffix(node, "/") + SignInPath
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, link, nil)
	if err != nil {
		return "", err
	}
	resp, err := c.Do(r)
	if err != nil {
		return "", fmt.Errorf("%w: %w", client.ErrNoNode, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", problem.Read(resp)
	}
	code, err := io.ReadAll(io.LimitReader(resp.Body, 100))
	if err != nil {
		return "", fmt.Errorf("reading the sign-in code: %w", err)
	}
	return link + "?code=" + url.QueryEscape(string(code)), nil
}

// reachedAt reports whether host is this node. The header Host does not count, because whoever replays a token sets it.
func (g *gate) reachedAt(r *http.Request, host string) bool {
	if announced := "https://"+host == g.url; announced || len(g.hosts) > 0 {
		return announced || slices.Contains(g.hosts, host)
	}
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && (host == local.String() || local.IP.IsLoopback() && host == fmt.Sprint("localhost:", local.Port))
}

// reader returns the public key of a token's reader, if the token has not expired and the key may read now.
func (g *gate) reader(ctx context.Context, token ledger.ReaderToken) ([]byte, *reason.Error) {
	now := ledger.MillisOf(g.now())
	if token.Expires <= now {
		return nil, reason.New(reason.ReaderCredential, "the token or the session has expired")
	}
	n := g.status.running()
	if n == nil {
		return nil, reason.New(reason.Starting, "")
	}
	switch key, err := ReadReader(record.GetterOf(ctx, n), token.Key, now); {
	case err != nil:
		return nil, reason.New(reason.Stopping, "")
	case key == nil:
		return nil, reason.New(reason.NotAReader, "")
	default:
		return key.SPKI, nil
	}
}

// ReadReader is like record.ReadReader, but an organisation with the role member reads only while it is in the member
// set. The vote that removes a member therefore also removes its readers. The result is nil if the key may not read.
func ReadReader(get record.Getter, id ledger.Hash, now ledger.Millis) (*record.ReaderKey, error) {
	key, err := record.ReadReader(get, id, now)
	if err != nil {
		return nil, err
	}
	if key == nil {
		return nil, nil
	}
	var owner record.Org
	if _, err := get.Into(record.KindOrg, key.Owner[:], &owner); err != nil {
		return nil, err
	}
	if owner.Roles&ledger.RoleMember == 0 {
		return key, nil
	}
	var channel record.Channel
	var set ledger.MemberSet
	if _, err := get.Into(record.KindChannel, nil, &channel); err != nil {
		return nil, err
	}
	if err := ledger.Decode(channel.MemberSet, &set); err != nil {
		return nil, err
	}
	if !slices.Contains(set.Names(), owner.Name) {
		return nil, nil
	}
	return key, nil
}

// signIn starts a browser's session, and sends the browser to the console.
func (g *gate) signIn(w http.ResponseWriter, r *http.Request, token ledger.ReaderToken) {
	token.Expires = ledger.MillisOf(g.now().Add(sessionLifetime))
	token.Signature = g.mac(token)
	http.SetCookie(w, &http.Cookie{
		Name:     g.cookieName(),
		Value:    base64.RawURLEncoding.EncodeToString(ledger.Encode(token)),
		Path:     "/",
		MaxAge:   int(sessionLifetime.Seconds()),
		HttpOnly: true,
		Secure:   r.TLS != nil || !bootstrap.IsLoopback(token.Host),
		SameSite: http.SameSiteLaxMode,
	})
	http.Redirect(w, r, console.Prefix+"/"+g.channel.Name+"/", http.StatusSeeOther)
}

// cookieName differs between nodes, because browsers share cookies between the ports of a host.
func (g *gate) cookieName() string { return fmt.Sprintf("quorate-%.6x", g.mac(ledger.ReaderToken{})) }

func (g *gate) mac(token ledger.ReaderToken) []byte {
	h := hmac.New(sha256.New, []byte(g.secret))
	h.Write(token.Message())
	return h.Sum(nil)
}

// uncached forbids caches to store a response. Tiles and OCSP responses would otherwise allow it.
type uncached struct{ http.ResponseWriter }

func (u uncached) WriteHeader(status int) {
	u.Header().Set("Cache-Control", "no-store")
	u.ResponseWriter.WriteHeader(status)
}

func (u uncached) Write(data []byte) (int, error) {
	u.Header().Set("Cache-Control", "no-store")
	return u.ResponseWriter.Write(data)
}

func (u uncached) Unwrap() http.ResponseWriter { return u.ResponseWriter }
