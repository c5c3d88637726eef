package acme

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// LegacyPrefix is a further path below which step-ca serves its directories. The server answers there too.
const LegacyPrefix = "/2.0/acme/"

// DirectoryURL returns the URL of a directory of the service at baseURL. The name is that of a credential's directory,
// [enroll.DeviceDirectory], or empty for the credentials that have no directory of their own.
func DirectoryURL(baseURL, name string) string {
	return directory{strings.TrimSuffix(baseURL, "/"), name}.url("directory")
}

// A directory is a set of ACME resources, as one client addresses it. An account works in only one directory.
type directory struct {
	base string // the service's URL
	name string // as in DirectoryURL
}

// path returns the unescaped path of a resource.
func (d directory) path(parts ...string) string {
	if d.name == "" {
		return "/acme/" + strings.Join(parts, "/")
	}
	return "/acme/" + d.name + "/" + strings.Join(parts, "/")
}

func (d directory) url(parts ...string) string {
	return d.base + (&url.URL{Path: d.path(parts...)}).EscapedPath()
}

// sibling returns the URL of another directory of the same service.
func (d directory) sibling(name string) string { return DirectoryURL(d.base, name) }

// directoryOf returns the directory that a request addresses, whether or not it exists. A client follows the URLs in a
// directory, so they have the host that it has used, if that is one of the service's. They also have its port, which
// differs from the listener's behind a port mapping.
func (s *Server) directoryOf(r *http.Request) directory {
	d := directory{base: s.base}
	if host := (&url.URL{Host: r.Host}).Hostname(); slices.Contains(s.hosts, strings.ToLower(host)) {
		scheme, _, _ := strings.Cut(s.base, ":")
		d.base = scheme + "://" + r.Host
	}
	_, rest, _ := strings.Cut(r.URL.Path, "/acme/")
	if name, _, ok := strings.Cut(rest, "/"); ok && (name == enroll.DeviceDirectory || enroll.ValidDirectory(name)) {
		d.name = name
	}
	return d
}

// credentialOf returns the credential whose own directory d is, or nil for the two directories of the service itself.
func (s *Server) credentialOf(ctx context.Context, d directory) (*enroll.Credential, error) {
	if d.name == "" || d.name == enroll.DeviceDirectory {
		return nil, nil
	}
	credential, err := s.credentials.ByDirectory(ctx, d.name)
	if code, _ := reason.CodeOf(err); code == reason.CredentialNotFound {
		return nil, refuse(reason.ACMEResourceNotFound, "no credential has the directory %q", d.name)
	}
	return credential, err
}

// serveDirectory returns a directory (RFC 8555 section 7.1.1).
func (s *Server) serveDirectory(w http.ResponseWriter, r *http.Request) error {
	d := s.directoryOf(r)
	credential, err := s.credentialOf(r.Context(), d)
	if err != nil {
		return err
	}
	unbound := d.name == enroll.DeviceDirectory || credential != nil && credential.Open
	return writeJSON(w, http.StatusOK, map[string]any{
		"newNonce":    d.url("new-nonce"),
		"newAccount":  d.url("new-account"),
		"newOrder":    d.url("new-order"),
		"revokeCert":  d.url("revoke-cert"),
		"keyChange":   d.url("key-change"),
		"renewalInfo": d.url("renewal-info"),
		"meta":        map[string]any{"externalAccountRequired": !unbound},
	})
}

// admit decides whether the request's directory gives a new account to its key, and says in the account on what terms.
// The binding may be nil.
func (s *Server) admit(ctx context.Context, r *request, a *account, binding *json.RawMessage) error {
	own, err := s.credentialOf(ctx, r.at)
	if err != nil {
		return err
	}
	switch {
	case r.at.name == enroll.DeviceDirectory:
		a.deviceName, err = s.deviceName(ctx, r)
		return err
	case own != nil && own.Open:
		if own.Status != enroll.CredentialActive {
			return refuse(reason.CredentialRefused, "this directory takes no new accounts, because credential %s is %s",
				own.ID, own.Status)
		}
		a.credential = own.ID
		a.stranger = s.origin(r.http)
		return nil
	case binding == nil:
		return newProblem(http.StatusForbidden, "externalAccountRequired", reason.ACMECredentialRefused,
			"this directory needs a credential as the external account binding; a device registers at %s",
			r.at.sibling(enroll.DeviceDirectory))
	default:
		return s.bind(ctx, r, a, *binding)
	}
}

// checkDirectory refuses an account of another directory.
func (d directory) checkDirectory(a *account) error {
	if a.directory == d.name {
		return nil
	}
	return refuse(reason.ClientUnauthenticated,
		"this account belongs to %s; use that directory, or register here with a new account key",
		d.sibling(a.directory))
}
