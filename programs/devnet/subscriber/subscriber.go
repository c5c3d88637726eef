// Package subscriber simulates a person with a phone and a browser, for the demo, the benchmark and tests.
package subscriber

import (
	"context"
	"crypto"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/reason"
)

// A Subscriber is an enrolled person.
type Subscriber struct {
	Number string
	Phone  *phone.Client
	Card   crypto.Signer // the login key that Phone uses
}

// Enrol generates a key on a software eSIM in memory, and enrols its owner with the operator that has this admin API
// and this issuer.
func Enrol(ctx context.Context, api *admin.Client, issuer, number string, claims map[string]any) (*Subscriber, error) {
	key, err := esim.NewSoftKey()
	if err != nil {
		return nil, err
	}
	possession, err := person.ProvePossession(key, number)
	if err != nil {
		return nil, err
	}
	if err := EnrolAll(ctx, api, person.Enrolment{Phone: number, Claims: claims, Possession: possession}); err != nil {
		return nil, err
	}
	client, err := phone.New(phone.Config{Issuer: issuer, Card: key})
	return &Subscriber{Number: number, Phone: client, Card: key}, err
}

// EnrolAll sends enrolments in one request, and fails if the operator refuses any of them.
func EnrolAll(ctx context.Context, api *admin.Client, enrolments ...person.Enrolment) error {
	var response persons.EnrolResponse
	err := api.Call(ctx, http.MethodPost, persons.Path+"enrol", persons.EnrolRequest{Persons: enrolments}, &response)
	if err != nil {
		return err
	}
	for _, r := range response.Results {
		if err := r.Err(); err != nil {
			return err
		}
	}
	return nil
}

// Approve approves the newest request on the subscriber's phone.
func (s *Subscriber) Approve(ctx context.Context, choice phone.Choice) error {
	requests, err := s.Phone.Pending(ctx)
	if err != nil {
		return err
	}
	if len(requests) == 0 {
		return reason.New(reason.LoginNotPending, "no request has reached the phone")
	}
	return s.Phone.Approve(ctx, &requests[0], choice)
}

// A Visit describes a login in a browser.
type Visit struct {
	URL    string   // leads to the sign-in page
	Via    string   // the name of the home operator, unless the app is registered there
	Claims []string // what the person ticks on the consent screen
}

var matchingCode = regexp.MustCompile(`id="code">(\d+)`)

// SignIn enters the subscriber's number on the sign-in page, types the matching code into the phone, and returns the
// page on which the browser ends up.
func (s *Subscriber) SignIn(ctx context.Context, b *Browser, v Visit) (*Page, error) {
	page, err := b.Open(ctx, v.URL, nil)
	if err != nil {
		return nil, err
	}
	if v.Via != "" {
		page, err = b.Open(ctx, page.path()+"/via/"+v.Via, nil)
		if err != nil {
			return nil, err
		}
	}
	form := url.Values{"method": {"phone"}, "phone": {s.Number}, "consent": {"yes"}, "claim": v.Claims}
	if page, err = b.Open(ctx, page.path()+"/start", form); err != nil {
		return nil, err
	}
	code := matchingCode.FindStringSubmatch(page.Body)
	if code == nil {
		return nil, fmt.Errorf("%s shows no matching code", page.path())
	}
	if err := s.Approve(ctx, phone.Choice{Code: code[1]}); err != nil {
		return nil, err
	}
	return b.Open(ctx, page.path(), nil)
}

// A Browser keeps cookies and follows redirects. It runs no scripts.
type Browser struct{ client http.Client }

// NewBrowser returns a browser without cookies. The transport may be nil. The browser does not follow a redirect to a
// URL that starts with one of stopAt, so a caller can play the app without a server.
func NewBrowser(transport http.RoundTripper, stopAt ...string) *Browser {
	jar, _ := cookiejar.New(nil) // It never fails.
	check := func(r *http.Request, via []*http.Request) error {
		if slices.ContainsFunc(stopAt, func(prefix string) bool { return strings.HasPrefix(r.URL.String(), prefix) }) {
			return http.ErrUseLastResponse
		}
		if len(via) > 10 {
			return fmt.Errorf("%s redirects more than 10 times", via[0].URL.Host)
		}
		return nil
	}
	return &Browser{http.Client{Transport: transport, Jar: jar, CheckRedirect: check, Timeout: time.Minute}}
}

// A Page is what a browser shows after all redirects.
type Page struct {
	URL    *url.URL // as in the address bar
	Header http.Header
	Body   string
}

// path returns the page's URL without its query.
func (p *Page) path() string { return p.URL.Scheme + "://" + p.URL.Host + p.URL.Path }

// Open loads a page, or submits a form to it unless form is nil. A status of 400 or more is an error.
func (b *Browser) Open(ctx context.Context, address string, form url.Values) (*Page, error) {
	method := http.MethodGet
	header := http.Header{"Accept": {"text/html"}}
	if form != nil {
		method = http.MethodPost
		header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	req, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	req.Header = header
	resp, err := b.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return nil, err
	}
	page := &Page{URL: resp.Request.URL, Header: resp.Header, Body: string(body)}
	if resp.StatusCode >= http.StatusBadRequest {
		return nil, fmt.Errorf("%s answers %s: %.2000s", page.path(), resp.Status, body)
	}
	if location, err := resp.Location(); err == nil {
		page.URL = location
	}
	return page, nil
}
