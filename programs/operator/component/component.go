// Package component defines what a part of an operator's service gets from the service, and how it plugs in.
//
// A component is a [Mount] function and one line in the table in programs/operator/components.go.
package component

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
)

// A Mount function sets a component up. It runs once, before the service answers requests, and ctx covers only the
// set-up. It should not need the ledger, because the service must be able to start while the nodes are unreachable.
type Mount func(ctx context.Context, env *Env) error

// Env is a component's view of the service.
type Env struct {
	Host

	Organisation Organisation
	DB           *store.DB // from servicedb.Open; other instances may share it
	// Secrets encrypts the secrets in DB.
	Secrets *secrets.Store
	Ledger  *client.Client
	// Mirror is the service's only copy of the log. It has the operator's CAs' certificates and the records of the
	// hooks in programs/operator/mirror.go.
	Mirror *mirror.Mirror
	// Changes returns a number that grows when the members approve a proposal, or the operator's admins change a CA or
	// a key. Pass it to daemon.Watch.
	Changes    func() uint64
	ServiceKey ledger.Signer
	Issuer     enroll.Issuer
	// Credentials are those with which the operator's own systems enrol.
	Credentials *enroll.Credentials
	// Trail is the audit trail. The admin API records its requests by itself.
	Trail *audittrail.Trail
	// Outbound is the policy for URLs that another party chose.
	Outbound outbound.Policy
	// OperatorFailed counts a failed request to another operator, whose short name must come from the ledger.
	OperatorFailed func(operator string)
	// Dir is the directory of the configuration file. A component must not write to it.
	Dir string
	// Settings is the JSON of the component's section under "components" in the configuration, or nil.
	Settings []byte
	Logger   *slog.Logger
	Now      func() time.Time
	Metrics  prometheus.Registerer

	// HTTPS and HTTP are the routes of the two listeners, which clients reach at URL and HTTPURL.
	HTTPS, HTTP  *http.ServeMux
	URL, HTTPURL string
	// Admin has the routes that only admins may use. Patterns start with /admin/. See admin.Add.
	Admin *admin.API
	// ReplaceKeys has a function for each component that keeps signing keys in DB. After a leak, it replaces the keys
	// and withdraws the old ones, for all instances.
	ReplaceKeys map[string]func(context.Context) error
	// FirstSteps has a function for each thing that an admin creates first, which reports whether one exists.
	FirstSteps map[string]func(context.Context) (bool, error)
}

// The keys of [Env.FirstSteps].
const (
	FirstCertificate = "certificate"
	FirstApp         = "app"
	FirstRange       = "number-range"
)

// Host has the things that a component can ask the service to do. Call its methods only from a Mount function.
type Host interface {
	// Go runs background work once all components are mounted. The service stops by ending ctx and waiting for work.
	Go(work func(ctx context.Context))
	// Listen serves a handler on a listener of its own. It uses the service's TLS certificate if the URL is https.
	Listen(at Endpoint, handler http.Handler) error
	// Check adds a check to /readyz and /readyz/NAME. Anyone can read the text of its error.
	Check(name string, check func(ctx context.Context) error)
	// Expires adds things to the metric that lists everything that expires.
	Expires(list func(ctx context.Context) []daemon.Expiry)
	// Quotas adds quotas to the metric that says how much of each is used.
	Quotas(list func(ctx context.Context) []daemon.Quota)
	// OnClose registers a function that runs after all requests and background work have ended.
	OnClose(release func() error)
}

// An Organisation is the operator, as it is registered on the ledger.
type Organisation struct {
	ID   ledger.OrgID
	Name string // the short name
}

// An Endpoint is a listener.
type Endpoint struct {
	Listen string `json:"listen"` // HOST:PORT
	URL    string `json:"url"`    // where clients reach it, without a path
}

// Decode reads the component's settings into v, which it leaves alone if there are none. Unknown fields are an error.
func (e *Env) Decode(v any) error {
	if e.Settings == nil {
		return nil
	}
	if err := input.StrictJSON(e.Settings, v); err != nil {
		return input.Usage(fmt.Errorf("reading its settings: %w", err))
	}
	return nil
}

// Path resolves a path in the settings against Dir.
func (e *Env) Path(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(e.Dir, path)
}
