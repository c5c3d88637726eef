package member

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/daemon"
)

// readersProbe is the path of the readiness check for readers. A service has the same path for its OCSP relay.
const readersProbe = HealthPrefix + "/ocsp"

// readable returns nil while the node's answers to readers are valid, which is while its OCSP responder signs them. It
// needs neither a quorum nor the node's loop. Anybody may read the error.
func (s *nodeStatus) readable(ctx context.Context) error {
	r := s.progress.Load().responder
	switch {
	case r == nil:
		return errors.New("the node is starting")
	case s.cfg.replica != nil && s.cfg.replica.abandoned():
		return follow.ErrAbandoned
	case keystore.Check(r.cfg.Keys.Responder) != nil:
		return errors.New("the module or agent that has the responder key is slow or gone")
	}
	return r.refreshed().Ready(ctx)
}

// probes serves /readyz and the paths below it.
func (s *nodeStatus) probes(warnings func() map[string]string) http.Handler {
	forWriters := readiness(s.channel.Name, s.health, warnings)
	forReaders := limitConcurrency(maxProbes, http.HandlerFunc(s.serveReadable))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == readersProbe {
			forReaders.ServeHTTP(w, r)
			return
		}
		forWriters.ServeHTTP(w, r)
	})
}

// serveReadable answers the readiness check for readers, in the form that the other daemons use.
func (s *nodeStatus) serveReadable(w http.ResponseWriter, r *http.Request) {
	report := daemon.Report{Ready: true, Checks: map[string]string{"ocsp": "ok"}}
	w.Header().Set("Content-Type", "application/json")
	if err := s.readable(r.Context()); err != nil {
		report.Ready = false
		report.Checks["ocsp"] = err.Error()
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(report) // The client may have disconnected.
}

// passes reports whether the readiness check that r asks for passes.
func (s *nodeStatus) passes(r *http.Request) bool {
	if r.URL.Path == readersProbe {
		return s.readable(r.Context()) == nil
	}
	h, err := s.health(r.Context())
	return err == nil && h.OK
}
