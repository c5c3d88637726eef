package spectrum

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/scenarios"
)

const (
	maxTransmit       = 240 // seconds for which one heartbeat lets a radio transmit
	heartbeatInterval = 60  // seconds
	maxGrants         = 64  // of one radio, and requests in one message
	maxMessage        = 1 << 20
	ledgerTimeout     = 30 * time.Second // for one message
)

// Config configures the SAS adapter. All fields are required.
type Config struct {
	Ledger scenarios.Ledger // is only queried
	Now    func() time.Time
	Log    *slog.Logger
}

// sas keeps registrations and grants in memory. After a restart, it answers that a radio's id is unknown.
// The radio then registers again.
type sas struct {
	Config
	mu     sync.Mutex
	radios map[string]*radio
}

// A radio is the registration of one certificate.
type radio struct {
	certificate         []byte
	latitude, longitude int64   // millionths of a degree
	maxEIRP             float64 // dBm/MHz, by the category and the capability

	mu     sync.Mutex // held while a request is answered
	grants map[string]*grant
}

type grant struct {
	low, high float64 // Hz
	eirp      float64
	expires   int64
}

// A permission is the result of the query may_transmit.
type permission struct {
	Verdict string `json:"verdict"`
	Expires int64  `json:"expires"`
	Cause   string `json:"cause"` // of the verdict bad-device
}

// NewSAS returns the handler of the six messages under /v1.2/. Its server must ask for client certificates, and need
// not verify their chains.
func NewSAS(cfg Config) http.Handler {
	s := &sas{Config: cfg, radios: map[string]*radio{}}
	mux := http.NewServeMux()
	for _, kind := range []string{
		"registration", "spectrumInquiry", "grant", "heartbeat", "relinquishment", "deregistration",
	} {
		mux.HandleFunc("POST /v1.2/"+kind, func(w http.ResponseWriter, r *http.Request) { s.serve(kind, w, r) })
	}
	return mux
}

func (s *sas) serve(kind string, w http.ResponseWriter, r *http.Request) {
	certificate := scenarios.DeviceCertificate(r)
	if certificate == nil {
		http.Error(w, "a client certificate is required", http.StatusForbidden)
		return
	}
	requests, err := readMessage(kind, http.MaxBytesReader(w, r.Body, maxMessage))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), ledgerTimeout)
	defer cancel()
	responses := make([]response, len(requests))
	for i, data := range requests {
		req, problem := parseRequest(kind, data)
		out := &responses[i]
		if kind == "heartbeat" {
			out.TransmitExpireTime = timestamp(s.Now().Unix()) // stops the radio unless the heartbeat succeeds
		}
		if kind == "registration" && i == 0 {
			s.deregister(certificate) // A radio that registers again loses its grants, also if it is refused.
		}
		switch {
		case problem.Code != codeSuccess:
			out.Status = problem
		case kind != "registration":
			out.Status, err = s.answer(ctx, kind, certificate, req, out)
		case i > 0:
			out.Status = invalid("cbsdSerialNumber", "a certificate registers only one radio")
		default:
			out.Status, err = s.register(ctx, certificate, req, out)
		}
		if err != nil {
			s.Log.Error("querying the ledger", "error", err)
			http.Error(w, "the ledger is unavailable", http.StatusServiceUnavailable)
			return
		}
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(map[string]any{kind + "Response": responses})
}

// readMessage returns the requests in a message.
func readMessage(kind string, body io.Reader) (requests []json.RawMessage, _ error) {
	data, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	var message map[string]json.RawMessage
	if err := json.Unmarshal(data, &message); err != nil {
		return nil, fmt.Errorf("the message is not a JSON object: %w", err)
	}
	if json.Unmarshal(message[kind+"Request"], &requests) != nil {
		return nil, fmt.Errorf("the message has no array %sRequest", kind)
	}
	if len(requests) == 0 || len(requests) > maxGrants {
		return nil, fmt.Errorf("%sRequest has %d requests, but must have 1 to %d", kind, len(requests), maxGrants)
	}
	return requests, nil
}

func cbsdID(certificate []byte) string {
	sum := sha256.Sum256(certificate)
	return hex.EncodeToString(sum[:])
}

// mayTransmit asks the contract. It rounds range and power outwards, so a lease never covers more than it says.
func (s *sas) mayTransmit(ctx context.Context, r *radio, g *grant) (p permission, err error) {
	low, high := hull(frequencyRange{&g.low, &g.high})
	err = s.Ledger.Query(ctx, Contract, "may_transmit", scenarios.Args{
		"certificate": r.certificate,
		"latitude":    r.latitude,
		"longitude":   r.longitude,
		"eirp":        int64(math.Ceil(g.eirp)),
		"mhz":         []any{low, high},
	}, &p)
	return p, err
}

// register registers a radio whose certificate is good.
func (s *sas) register(ctx context.Context, certificate []byte, req request, out *response) (status, error) {
	r := &radio{
		certificate: certificate,
		grants:      map[string]*grant{},
		latitude:    int64(math.Round(*req.Installation.Latitude * 1e6)),
		longitude:   int64(math.Round(*req.Installation.Longitude * 1e6)),
	}
	r.maxEIRP = *cmp.Or(req.Installation.Capability, new(categoryEIRP[req.Category])) - 10 // from 10 MHz to 1 MHz
	// only the device's status matters here
	p, err := s.mayTransmit(ctx, r, &grant{})
	if err != nil {
		return status{}, err
	}
	if p.Verdict == "bad-device" {
		return badDevice(p.Cause), nil
	}
	out.CBSDID = cbsdID(certificate)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.radios[out.CBSDID] = r
	return status{}, nil
}

// deregister deletes a radio's registration and its grants.
func (s *sas) deregister(certificate []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.radios, cbsdID(certificate))
}

func badDevice(cause string) status {
	return status{Code: codeBlacklisted, Message: cause}
}

// answer answers a request of a radio that has registered.
func (s *sas) answer(ctx context.Context, kind string, certificate []byte, req request, out *response) (status, error) {
	s.mu.Lock()
	r := s.radios[req.CBSDID]
	s.mu.Unlock()
	if r == nil || req.CBSDID != cbsdID(certificate) {
		return invalid("cbsdId", fmt.Sprintf("this certificate has not registered the radio %.64q", req.CBSDID)), nil
	}
	out.CBSDID = req.CBSDID
	r.mu.Lock()
	defer r.mu.Unlock()
	switch kind {
	case "spectrumInquiry":
		return s.inquire(ctx, r, req, out)
	case "grant":
		return s.grant(ctx, r, req, out)
	case "deregistration":
		s.deregister(certificate)
		return status{}, nil
	}
	if r.grants[req.GrantID] == nil {
		return invalid("grantId", fmt.Sprintf("the radio has no grant %.64q", req.GrantID)), nil
	}
	out.GrantID = req.GrantID
	if kind == "heartbeat" {
		return s.heartbeat(ctx, r, req, out)
	}
	delete(r.grants, req.GrantID)
	return status{}, nil
}

// inquire lists the parts of the inquired ranges for which the radio would get a grant now.
func (s *sas) inquire(ctx context.Context, r *radio, req request, out *response) (status, error) {
	var found struct {
		Good     bool
		Cause    string
		Channels []struct {
			MHz     [2]float64
			MaxEIRP float64 `json:"max_eirp"`
		}
	}
	from, to := hull(req.Inquired...)
	err := s.Ledger.Query(ctx, Contract, "channels", scenarios.Args{
		"certificate": r.certificate, "latitude": r.latitude, "longitude": r.longitude, "mhz": []any{from, to}}, &found)
	if err != nil {
		return status{}, err
	}
	if !found.Good {
		return badDevice(found.Cause), nil
	}
	out.Channels = []channel{}
	for _, inquired := range req.Inquired {
		for _, c := range found.Channels {
			low := max(*inquired.Low, c.MHz[0]*1e6)
			high := min(*inquired.High, c.MHz[1]*1e6)
			if low < high {
				out.Channels = append(out.Channels,
					channel{frequencyRange{&low, &high}, "PAL", "FCC_PART_96", min(c.MaxEIRP, r.maxEIRP)})
			}
		}
	}
	return status{}, nil
}

func (s *sas) grant(ctx context.Context, r *radio, req request, out *response) (status, error) {
	g := &grant{low: *req.Operation.Range.Low, high: *req.Operation.Range.High, eirp: *req.Operation.MaxEIRP}
	p, err := s.mayTransmit(ctx, r, g)
	if err != nil {
		return status{}, err
	}
	switch {
	case p.Verdict == "bad-device":
		return badDevice(p.Cause), nil
	case g.eirp > r.maxEIRP:
		return invalid("maxEirp", fmt.Sprintf("the radio may use at most %g dBm/MHz, not %g", r.maxEIRP, g.eirp)), nil
	case p.Verdict == "eirp-too-high":
		return invalid("maxEirp", fmt.Sprintf("the power %g is above the licence's cap", g.eirp)), nil
	case p.Verdict != "allowed":
		return status{
			Code:    codeInterference,
			Message: fmt.Sprintf("no running lease of the radio's user covers %g-%g MHz here", g.low/1e6, g.high/1e6),
		}, nil
	}
	now := s.Now().Unix()
	maps.DeleteFunc(r.grants, func(_ string, old *grant) bool { return old.expires <= now })
	var conflicts []string
	for id, other := range r.grants {
		if g.low < other.high && other.low < g.high {
			conflicts = append(conflicts, id)
		}
	}
	if conflicts != nil {
		slices.Sort(conflicts)
		return status{codeConflict, "the range overlaps another grant of this radio", conflicts}, nil
	}
	if len(r.grants) >= maxGrants {
		message := fmt.Sprintf("the radio has %d grants, which is the limit", maxGrants)
		return status{Code: codeInterference, Message: message}, nil
	}
	g.expires = p.Expires
	out.GrantID = rand.Text()
	out.GrantExpireTime = timestamp(g.expires)
	out.HeartbeatInterval = heartbeatInterval
	out.ChannelType = "PAL"
	r.grants[out.GrantID] = g
	return status{}, nil
}

func (s *sas) heartbeat(ctx context.Context, r *radio, req request, out *response) (status, error) {
	g := r.grants[req.GrantID]
	now := s.Now().Unix()
	p, err := s.mayTransmit(ctx, r, g)
	if err != nil {
		return status{}, err
	}
	if p.Verdict != "allowed" || min(g.expires, p.Expires) <= now {
		delete(r.grants, req.GrantID)
		if p.Verdict == "bad-device" {
			return status{Code: codeTerminated, Message: p.Cause}, nil
		}
		return status{Code: codeTerminated, Message: "the lease no longer covers the grant"}, nil
	}
	if req.Renew {
		out.GrantExpireTime = timestamp(min(g.expires, p.Expires)) // a grant lasts as long as its lease
	}
	out.TransmitExpireTime = timestamp(min(now+maxTransmit, p.Expires, g.expires))
	return status{}, nil
}
