package gateway

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/daemon"
)

const (
	// fetchPatience is how long the gateway's work may wait for charon before the statusProxy pauses.
	fetchPatience = 3 * time.Second
	// maxFetchPause limits one pause, so that good cells can connect even if the gateway never catches up.
	maxFetchPause = 10 * time.Second
	// maxOCSPRequest is far more bytes than charon's request for one certificate has.
	maxOCSPRequest = 64 << 10
)

// shardPath matches the path of a CRL shard at an operator's service. The proxy fetches the complete CRL in its place.
// charon ignores a CRL's scope, so with one shard in its cache it would admit the revoked certificates of all others.
var shardPath = regexp.MustCompile(`^(/crl/[0-9a-f]{16}/)[0-9]+\.crl$`)

// A statusProxy is the HTTP proxy through which charon fetches OCSP responses and CRLs.
//
// charon ends no tunnel while any handshake waits for such a fetch, and a thief can start handshakes at will. So when
// the gateway has to wait for charon, the proxy pauses: it fails every fetch at once, including those in progress. It
// therefore does not matter which server is slow, or in what way.
type statusProxy struct {
	client *http.Client
	used   atomic.Bool // set by each request

	mu       sync.Mutex
	fetching context.Context    // has ended during a pause
	pause    context.CancelFunc // ends fetching
	records  []*relayed         // each gets every answer
}

func newStatusProxy(client *http.Client) *statusProxy {
	p := &statusProxy{client: client}
	p.resume()
	return p
}

// ServeHTTP forwards a request that has an absolute URL (RFC 9112 section 3.2.2).
func (p *statusProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Scheme != "http" || r.Method != http.MethodGet && r.Method != http.MethodPost {
		http.Error(w, "this proxy forwards only GET and POST requests for http URLs", http.StatusBadRequest)
		return
	}
	p.used.Store(true)
	p.mu.Lock()
	ctx, cancel := context.WithCancel(p.fetching)
	p.mu.Unlock()
	defer cancel()
	context.AfterFunc(r.Context(), cancel)

	request, err := io.ReadAll(io.LimitReader(r.Body, maxOCSPRequest))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	response, err := p.forward(ctx, r, request)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(response.Body, maxCRL)) // It is signed, so charon refuses a part of one.
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	if response.StatusCode != http.StatusOK {
		http.Error(w, response.Status, http.StatusBadGateway)
		return
	}
	p.mu.Lock()
	records := p.records
	p.mu.Unlock()
	for _, record := range records {
		record.add(request, answer)
	}
	_, _ = w.Write(answer)
}

// recordIn sets where the proxy records the answers from now on. It ignores nil.
func (p *statusProxy) recordIn(records ...*relayed) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.records = slices.DeleteFunc(records, func(r *relayed) bool { return r == nil })
}

// forward sends charon's request to its server. It follows redirects, as charon would.
func (p *statusProxy) forward(ctx context.Context, r *http.Request, body []byte) (*http.Response, error) {
	target := *r.URL
	target.Path = shardPath.ReplaceAllString(target.Path, "${1}all.crl")
	request, err := http.NewRequestWithContext(ctx, r.Method, target.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header["Content-Type"] = r.Header["Content-Type"]
	return p.client.Do(request)
}

// resume lets fetches pass until the next call of p.pause.
func (p *statusProxy) resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fetching, p.pause = context.WithCancel(context.Background())
}

// pauseIfLate pauses the proxy unless the caller calls done within fetchPatience. The time in which working is set
// does not count, because a check of very many SAs takes long without charon's fault. done ends the pause, and must be
// called before the next pauseIfLate.
func (p *statusProxy) pauseIfLate(log *slog.Logger, working *atomic.Bool) (done func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var pausing sync.WaitGroup
	pausing.Go(func() {
		for awaitPatience(ctx, working) {
			p.pause()
			log.Warn("pausing charon's OCSP and CRL requests, because the gateway is waiting for charon")
			daemon.Sleep(ctx, maxFetchPause)
			p.resume()
		}
	})
	return func() {
		cancel()
		pausing.Wait()
	}
}

// awaitPatience waits until working has been unset for about fetchPatience in all. It returns false if ctx ends first.
func awaitPatience(ctx context.Context, working *atomic.Bool) bool {
	const step = 100 * time.Millisecond
	for left := fetchPatience; left > 0; {
		if !daemon.Sleep(ctx, step) {
			return false
		}
		if !working.Load() {
			left -= step
		}
	}
	return true
}
