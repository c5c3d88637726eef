package operator

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
)

// The admin routes for certificates from before the move to Quorate.
const (
	importPath       = "certificates/import"
	importStatusPath = "certificates/import/status"
)

// An ImportStatus says what can be imported, and where clients look for the status of what has been.
type ImportStatus struct {
	Issuers []ImportIssuer `json:"issuers"`
	URLs    []ImportedURL  `json:"urls"` // the first 200 in certificates that have not expired
}

// An ImportIssuer is an issuing CA whose earlier certificates may be imported.
type ImportIssuer struct {
	Certificate []byte `json:"certificate"` // DER
	CRL         string `json:"crl"`         // the URL of its complete CRL
}

// An ImportedURL is a URL in an imported certificate. The service answers it if its host and port lead to Listen.
type ImportedURL struct {
	Kind    imported.Kind `json:"kind"`
	URL     string        `json:"url"`
	Listen  string        `json:"listen,omitempty"`  // HOST:PORT of a listener of the service
	Problem string        `json:"problem,omitempty"` // why clients get no answer even then
}

// An ImportClient is an imported.Importer that calls the admin API.
type ImportClient struct{ API *admin.Client }

// Advance implements imported.Importer.
func (c ImportClient) Advance(ctx context.Context, part imported.Part) (imported.Progress, error) {
	return admin.Post[imported.Progress](ctx, c.API, "/admin/"+importPath, part)
}

// Status returns the service's ImportStatus.
func (c ImportClient) Status(ctx context.Context) (ImportStatus, error) {
	return admin.Post[ImportStatus](ctx, c.API, "/admin/"+importStatusPath, nil)
}

// Certificates returns the certificates of the issuers.
func (s ImportStatus) Certificates() (all []*x509.Certificate, _ error) {
	for _, i := range s.Issuers {
		cert, err := x509.ParseCertificate(i.Certificate)
		if err != nil {
			return nil, fmt.Errorf("reading the service's issuers: %w", err)
		}
		all = append(all, cert)
	}
	return all, nil
}

func (c *issuingCAs) mountImports() {
	addCARoute(c.env, importPath, "certificate.import",
		"Send the next certificates and revocations of an import, or finish it.", false, c.advanceImport)
	addCARoute(c.env, importStatusPath, "certificate-import.status",
		"List the issuers that can have imports, and the URLs in the imported certificates.", false, c.importStatus)
}

func (c *issuingCAs) advanceImport(ctx context.Context, part imported.Part) (imported.Progress, error) {
	p, err := c.imported.Advance(ctx, part)
	if err != nil {
		return p, err
	}
	target := fmt.Sprint("import:", p.Import)
	details := []string{fmt.Sprint("items=", len(part.Items))}
	if p.Done {
		details = []string{
			fmt.Sprintf("certificates=%d attached=%d revocations=%d", p.Certificates, p.Attached, p.Revocations),
		}
	}
	for _, item := range part.Items {
		if item.Certificate != nil && item.Certificate.Credential != "" && len(details) <= 10 {
			if detail := "credential=" + item.Certificate.Credential; !slices.Contains(details, detail) {
				details = append(details, detail)
			}
		}
	}
	admin.Target(ctx, target, details...)
	if p.Done && p.Revocations > 0 { // Only the database has them, so the ledger must show when a restore undoes them.
		err = c.env.Trail.Write(ctx, audittrail.Event{
			Actor:  "admin:" + admin.Caller(ctx).Name,
			Action: "certificate.revoke",
			Target: target,
			Detail: fmt.Sprint("revocations=", p.Revocations),
		})
		c.keeper.Hurry(ctx)
	}
	return p, err
}

func (c *issuingCAs) importStatus(ctx context.Context, _ struct{}) (ImportStatus, error) {
	status := ImportStatus{URLs: []ImportedURL{}}
	for _, chain := range c.State().CAs.Importable {
		status.Issuers = append(status.Issuers,
			ImportIssuer{chain[0].Raw, crlLayout(c.cfg, chain[0]).BaseURL + "/" + completeCRL})
	}
	locations, err := c.imported.Locations(ctx)
	if err != nil {
		return status, err
	}
	for _, l := range locations {
		if u := c.describeLocation(ctx, l); !slices.Contains(status.URLs, u) {
			status.URLs = append(status.URLs, u)
		}
	}
	return status, nil
}

func (c *issuingCAs) describeLocation(ctx context.Context, l imported.Location) ImportedURL {
	out := ImportedURL{Kind: l.Kind, URL: l.URL}
	u := l.HTTP()
	if u == nil {
		out.Problem = "the service speaks only HTTP"
		return out
	}
	routes := c.env.HTTP
	listener := c.cfg.HTTP
	if u.Scheme == "https" {
		routes = c.env.HTTPS
		listener = c.cfg.HTTPS
	}
	ownOCSP := l.Kind == imported.KindOCSP && u.Scheme == "http" && strings.HasPrefix(u.Path+"/", ocspPath+"/")
	out.Listen = listener.Listen
	switch {
	case slices.Contains(c.cfg.Disabled, componentOf(l.Kind)):
		out.Problem = fmt.Sprintf("the component %s is disabled", componentOf(l.Kind))
	case !ownOCSP && !reachesImports(ctx, routes, u):
		out.Problem = "the service has a route of its own at this path"
	case u.Scheme == "https" && !slices.Contains(c.listener.allHosts(), u.Hostname()):
		out.Problem = fmt.Sprintf("the service's TLS certificate lacks %s; add it to extra_hosts", u.Hostname())
	}
	return out
}

// componentOf returns the component that serves a kind of URL.
func componentOf(kind imported.Kind) string {
	if kind == imported.KindIssuer {
		return "certificates"
	}
	return string(kind)
}

// reachedKey marks the request of reachesImports. Its value is a *bool.
type reachedKey struct{}

// reachesImports reports whether the routes pass a request for a URL on to serveImportedURL.
func reachesImports(ctx context.Context, routes http.Handler, u *url.URL) (reached bool) {
	ctx = context.WithValue(ctx, reachedKey{}, &reached)
	r, err := http.NewRequestWithContext(ctx, http.MethodHead, u.String(), http.NoBody)
	if err != nil {
		return false
	}
	r.URL.Path = path.Clean("/" + u.Path) // A client follows the redirect to this path.
	r.URL.RawPath = ""
	routes.ServeHTTP(&bufferedResponse{header: http.Header{}}, r)
	return reached
}

// issuerOf returns the first issuer with an imported.IssuerKey that still serves statuses, or nil.
func (c *issuingCAs) issuerOf(key string) *issuers.Issuer {
	state := c.State()
	for _, i := range state.Issuers {
		if imported.IssuerKey(i.Chain[0]) == key && state.Endorsed(i) && i.Serves(c.env.Now()) {
			return i
		}
	}
	return nil
}
