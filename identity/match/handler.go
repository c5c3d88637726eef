package match

import (
	"context"
	"crypto/ed25519"
	"database/sql"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"

	//lint:ignore SA1019 The format uses RFC 9497, which has no post-quantum suite.
	"github.com/cloudflare/circl/oprf"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

// Path starts the routes that other operators call.
const Path = "/match/"

const (
	listPath     = Path + "list"     // GET returns the sorted entries, with ETag and epochHeader
	evaluatePath = Path + "evaluate" // POST takes epochHeader and blinded elements, and returns the evaluated elements
	epochHeader  = "Quorate-Match-Epoch"
	maxElements  = 2 * MaxQueries // in one request
)

// Handler returns the routes below Path. Its listener must request TLS client certificates without verifying their
// chains.
func (s *Service) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET "+listPath, s.route(s.serveList))
	mux.Handle("POST "+evaluatePath, s.route(s.serveEvaluation))
	return mux
}

// A visit is an authenticated request of another operator.
type visit struct {
	*http.Request
	operator string
	quota    int64
	head     listHead
}

func (s *Service) route(serve func(http.ResponseWriter, *visit) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, err := s.admit(r)
		if err != nil {
			s.writeError(w, r, err)
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		if err := serve(w, v); err != nil {
			s.writeError(w, r, err)
		}
	})
}

// writeError sends a refusal to the other operator. The cause of any other failure goes only to the log.
func (s *Service) writeError(w http.ResponseWriter, r *http.Request, err error) {
	if refusal, ok := errors.AsType[*reason.Error](err); ok {
		problem.Write(w, refusal)
		return
	}
	s.cfg.Logger.Error("cannot answer another operator", "route", r.Pattern, "error", err)
	problem.Write(w, reason.New(reason.ServiceFailed, "%s", r.Pattern))
}

func (s *Service) admit(r *http.Request) (_ *visit, err error) {
	v := &visit{Request: r}
	if v.head, err = s.listHead(r.Context()); err != nil {
		return nil, err
	}
	if v.head.version == 0 {
		return nil, s.notJoined()
	}
	if v.operator, err = s.authenticate(r); err != nil {
		return nil, err
	}
	if v.quota, err = s.quota(r.Context(), v.operator); err != nil {
		return nil, err
	}
	if v.quota == 0 {
		return nil, s.overQuota(v.operator, 0)
	}
	return v, nil
}

// authenticate returns the active operator that the client certificate names, if the contract has its key for that
// operator.
func (s *Service) authenticate(r *http.Request) (string, error) {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return "", reason.New(reason.NotMatching, "the request has no client certificate")
	}
	cert := r.TLS.PeerCertificates[0]
	name := cert.Subject.CommonName
	others, err := s.otherOperators(r.Context())
	if err != nil {
		return "", err
	}
	if !slices.Contains(others, name) {
		return "", reason.New(reason.NotMatching, "%.64q is not an active operator", name)
	}
	hasKey := func(m *member) bool { return m != nil && ed25519.PublicKey(m.Key).Equal(cert.PublicKey) }
	m, err := s.member(name)
	if err != nil {
		return "", err
	}
	if hasKey(m) {
		return name, nil
	}
	s.refreshLedger(r.Context())
	m, err = s.member(name)
	if err != nil {
		return "", err
	}
	if !hasKey(m) {
		return "", reason.New(reason.NotMatching, "the ledger does not list the client's key for %s", name)
	}
	return name, nil
}

func (s *Service) serveList(w http.ResponseWriter, v *visit) error {
	etag := `"` + v.head.digest + `"`
	w.Header().Set("ETag", etag)
	w.Header().Set(epochHeader, strconv.FormatInt(v.head.epoch, 10))
	if v.Header.Get("If-None-Match") == etag {
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	list, err := s.loadList(v.Context(), v.head.digest)
	if errors.Is(err, sql.ErrNoRows) { // A build has just replaced it.
		return reason.New(reason.MatchKeyRotated, "")
	}
	if err != nil {
		return err
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(list)))
	_, _ = w.Write(list) // The client may be gone.
	return nil
}

// loadList returns a stored list. All downloads share one copy in memory.
func (s *Service) loadList(ctx context.Context, digest string) (tagList, error) {
	s.served.Lock()
	defer s.served.Unlock()
	if s.served.digest != digest {
		var entries []byte
		err := s.cfg.DB.QueryRowContext(ctx, `SELECT entries FROM match_lists WHERE digest = $1`, digest).Scan(&entries)
		if err != nil {
			return nil, err
		}
		s.served.digest = digest
		s.served.list = entries
	}
	return s.served.list, nil
}

func (s *Service) serveEvaluation(w http.ResponseWriter, v *visit) error {
	if v.Header.Get(epochHeader) != strconv.FormatInt(v.head.epoch, 10) {
		return reason.New(reason.MatchKeyRotated, "")
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, v.Body, maxElements*elementSize))
	if err != nil {
		return reason.New(reason.BadMatchRequest, "the body must have 1 to %d ristretto255 elements", maxElements)
	}
	blinded, ok := decodeElements(body)
	if !ok {
		return reason.New(reason.BadMatchRequest, "the body must have 1 to %d ristretto255 elements", maxElements)
	}
	key, err := newEvaluator(v.head.seed)
	if err != nil {
		return err
	}
	if err := s.charge(v.Context(), v.operator, v.quota, int64(len(blinded))); err != nil {
		return err
	}
	evaluation, err := key.Evaluate(&oprf.EvaluationRequest{Elements: blinded})
	if err != nil {
		return err
	}
	answer, err := encodeElements(evaluation.Elements)
	if err != nil {
		return err
	}
	_, _ = w.Write(answer) // The client may be gone.
	return nil
}
