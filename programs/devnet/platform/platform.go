// Package platform is a test double of the systems behind an operator's webhook and call-outs. It verifies no signature
// and signs without asking, so it listens only on the loopback address.
package platform

import (
	"crypto"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"sync"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/programs/operator"
)

const maxEvents = 100 // for each operator

// A Platform plays the systems of all operators. The paths of each start with /NAME.
//
//	POST /NAME/webhook  keeps an event
//	GET  /NAME/events   returns the latest events, oldest first
//	POST /NAME/sign     signs with the card in the file DIR/services/NAME/NUMBER.card, if that exists
//	POST /NAME/token    accepts every token of the form DIGITS.ANYTHING, for the number +DIGITS
type Platform struct {
	*daemon.Daemon
	URL string

	dir    string
	mu     sync.Mutex
	events map[string][]callout.Event
}

// Start serves the platform of the consortium in dir on a free port. The caller must call Stop.
func Start(dir string) (*Platform, error) {
	d, err := daemon.New(daemon.Settings{}, daemon.Options{})
	if err != nil {
		return nil, err
	}
	p := &Platform{Daemon: d, dir: dir, events: map[string][]callout.Event{}}
	mux := http.NewServeMux()
	mux.Handle("POST /{operator}/sign", serve(p.sign))
	mux.Handle("POST /{operator}/token", serve(func(_ string, r callout.TokenRequest) any {
		if digits, _, ok := strings.Cut(r.Token, "."); ok {
			return callout.TokenAnswer{Result: callout.Valid, Phone: "+" + digits}
		}
		return callout.TokenAnswer{Result: callout.Invalid}
	}))
	mux.Handle("POST /{operator}/webhook", serve(func(operator string, e callout.Event) any {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.events[operator] = append(p.events[operator][max(0, len(p.events[operator])+1-maxEvents):], e)
		return struct{}{}
	}))
	mux.Handle("GET /{operator}/events", serve(func(operator string, _ struct{}) any {
		p.mu.Lock()
		defer p.mu.Unlock()
		return append([]callout.Event{}, p.events[operator]...)
	}))
	address, err := d.Listen(daemon.Listener{
		Name:    "platform",
		Address: "127.0.0.1:0",
		Limits:  daemon.ForOneClient(),
	}, mux)
	if err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	p.URL = "http://" + address.String()
	d.Start()
	return p, nil
}

func serve[In any](do func(operator string, in In) any) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in In
		if r.Method == http.MethodPost && json.NewDecoder(http.MaxBytesReader(w, r.Body, 64<<10)).Decode(&in) != nil {
			http.Error(w, "the body is not the expected JSON", http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(do(r.PathValue("operator"), in)) // The client may be gone.
	}
}

func (p *Platform) sign(operator string, r callout.SignRequest) any {
	key, err := esim.Open(filepath.Join(p.dir, "services", filepath.Base(operator), filepath.Base(r.Phone)+".card"))
	if err != nil {
		return callout.SignAnswer{Result: callout.Unreachable}
	}
	signature, err := key.Sign(rand.Reader, r.Hash, crypto.SHA256)
	if err != nil {
		return callout.SignAnswer{Result: callout.Unreachable}
	}
	return callout.SignAnswer{Result: callout.Signed, Signature: signature, Code: r.Code}
}

// Connect points a service at the platform, except where its configuration names a system already.
func (p *Platform) Connect(cfg *operator.Config) {
	base := p.URL + "/" + filepath.Base(cfg.Dir)
	set := func(component, name string, value any) {
		settings := map[string]any{}
		raw := cfg.Components[component]
		if raw != nil && json.Unmarshal(raw, &settings) != nil || settings[name] != nil {
			return // The service reports malformed settings.
		}
		settings[name] = value
		cfg.Components[component], _ = json.Marshal(settings) // They came from JSON.
	}
	set("persons", "webhook_url", base+"/webhook")
	set("login", "sms_onboarding", true)
	set("login", "sim_url", base+"/sign")
	set("login", "token_url", base+"/token")
}
