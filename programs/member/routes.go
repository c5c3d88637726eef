package member

import (
	"encoding/json"
	"net/http"
	"strings"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// A route sends every request at or below Prefix to Handler. No route authenticates its client. Transactions are
// signed, and a private channel has a [gate] in front of all routes.
type route struct {
	Prefix  string
	Handler http.Handler
}

// routes dispatches a request to the first matching route. It does not clean the path, because an OCSP GET request
// carries base64, which may contain "//".
type routes []route

func (rs routes) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p := r.URL.RawPath
	if p == "" { // RawPath is empty if it equals the default encoding of Path.
		p = r.URL.Path
	}
	for _, x := range rs {
		if rest, ok := strings.CutPrefix(p, x.Prefix); ok && (rest == "" || rest[0] == '/') {
			x.Handler.ServeHTTP(w, r)
			return
		}
	}
	problem.Write(w, reason.New(reason.NotFound, ""))
}

// HealthPrefix is the path of the readiness check, whose body is the health report.
const HealthPrefix = "/readyz"

// maxProbes limits concurrent health checks. One client may have a quarter of them. The limit is generous, because a
// load balancer treats a refusal as a failure, and many load balancers may share one address.
const maxProbes = 256

// health serves /readyz. It answers 200 if the first channel is healthy and 503 otherwise, with a [wire.HealthPage] as the
// body. /readyz/CHANNEL does the same for one channel.
func health(channels func() []*Channel) http.Handler {
	return limitConcurrency(maxProbes, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var page wire.HealthPage
		name, one := strings.CutPrefix(r.URL.Path, HealthPrefix+"/")
		found := false
		for _, c := range channels() {
			if one && c.Name != name {
				continue
			}
			h, err := c.health(r.Context())
			switch {
			case err != nil && !found:
				problem.Write(w, reason.New(reason.Stopping, ""))
				return
			case err != nil:
				h = wire.Health{Channel: c.Name, Error: err.Error()}
			}
			if !found {
				page.Health, found = h, true
				continue
			}
			if page.Channels == nil {
				page.Channels = map[string]wire.Health{}
			}
			page.Channels[c.Name] = h
		}
		if !found && !one { // The address has only just opened.
			problem.Write(w, reason.New(reason.Starting, ""))
			return
		}
		if !found {
			problem.Write(w, reason.New(reason.UnknownChannel, "%q", name))
			return
		}
		w.Header().Set("Content-Type", "application/json")
		if !page.OK {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		_ = e.Encode(page) // The client may have disconnected.
	}))
}
