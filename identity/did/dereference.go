package did

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

// Dereference returns what a DID URL names in the document: a [VerificationMethod] or a [Service] for a fragment, and
// otherwise a *Document. If the URL selects services, that document has only those, and their endpoints include the
// URL's relative reference and fragment. The error has a reason code.
func (d *Document) Dereference(u URL) (any, error) {
	if u.selectsServices() {
		return d.selectServices(u)
	}
	if u.Fragment == "" {
		return d, nil
	}
	id := d.ID + "#" + u.Fragment
	for _, m := range d.VerificationMethod {
		if m.ID == id {
			return m, nil
		}
	}
	for _, s := range d.Service {
		if s.ID == id {
			return s, nil
		}
	}
	return nil, reason.New(reason.DIDNotFound, "the document has no key or service #%.100s", u.Fragment)
}

func (u URL) selectsServices() bool { return u.Service != "" || u.ServiceType != "" }

// selectServices returns a copy of the document that has at least one service.
func (d *Document) selectServices(u URL) (*Document, error) {
	ref, err := parseReference(u.RelativeRef, u.Fragment)
	if err != nil {
		return nil, err
	}
	selected := *d
	selected.Service = nil
	id := d.ID + "#" + strings.TrimPrefix(strings.TrimPrefix(u.Service, d.ID), "#")
	for _, s := range d.Service {
		endpoint, err := url.Parse(s.Endpoint)
		if err != nil {
			continue
		}
		if (u.Service == "" || s.ID == id) && (u.ServiceType == "" || s.Type == u.ServiceType) {
			s.Endpoint = extend(endpoint, ref).String()
			selected.Service = append(selected.Service, s)
		}
	}
	if selected.Service == nil {
		return nil, reason.New(reason.DIDNotFound, "the document has no such service")
	}
	return &selected, nil
}

// traversal matches a decoded path that some web server would resolve to a parent directory. A percent sign would be
// decoded again by a server behind a proxy.
var traversal = regexp.MustCompile(`\.\.|//|[\\%\x00-\x1f]`)

// parseReference parses a relative reference that stays below any endpoint, and adds a fragment to it.
func parseReference(relativeRef, fragment string) (*url.URL, error) {
	ref, err := url.Parse(relativeRef + "#" + fragment)
	if err != nil || ref.Scheme != "" || strings.HasPrefix(relativeRef, "//") ||
		strings.ContainsAny(relativeRef, "# ") ||
		traversal.MatchString(ref.Path) {
		return nil, reason.New(reason.InvalidDIDURL, "%.100q is not a path or a query below the service's endpoint",
			relativeRef)
	}
	return ref, nil
}

// extend appends a reference's path and query to those of an endpoint, as the example in DID Resolution does. The
// algorithm of RFC 3986 would let the reference replace them.
func extend(endpoint, ref *url.URL) *url.URL {
	if ref.Path != "" {
		endpoint = endpoint.JoinPath(ref.EscapedPath())
	}
	if endpoint.RawQuery != "" && ref.RawQuery != "" {
		endpoint.RawQuery += "&"
	}
	endpoint.RawQuery += ref.RawQuery
	endpoint.Fragment = ref.Fragment
	endpoint.RawFragment = ref.RawFragment
	return endpoint
}
