package cloud

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"mime"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/scenarios"
)

const (
	maxOrder      = 1 << 20
	ledgerTimeout = time.Minute
)

// Config configures a portal.
type Config struct {
	Ledger scenarios.Ledger // its signers must include one with the role portal
	Meter  []byte           // the key id of the portal's meter device
	Dir    string           // keeps each order as ID.json, with its personal data, and is created if it is missing
	Token  string           // if not empty, clients must send it as a bearer token
	Log    *slog.Logger
}

type portal struct{ Config }

// An apiError is a failure that is reported to the client.
type apiError struct {
	status       int
	code, reason string
}

func (e *apiError) Error() string { return e.reason }

// NewPortal returns the handler of POST /productOrder and GET /productOrder/{id}.
func NewPortal(cfg Config) (http.Handler, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	p := portal{cfg}
	mux := http.NewServeMux()
	mux.Handle("POST /productOrder", p.route(http.StatusCreated, p.create))
	mux.Handle("GET /productOrder/{id}", p.route(http.StatusOK, p.retrieve))
	return http.MaxBytesHandler(mux, maxOrder), nil
}

// route authenticates a request, and writes the resulting order or a TMF Error.
func (p portal) route(success int, handle func(context.Context, *http.Request) (object, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), ledgerTimeout)
		defer cancel()
		status := success
		var answer object
		var err error
		if p.Token != "" &&
			subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+p.Token)) != 1 {
			w.Header().Set("WWW-Authenticate", "Bearer")
			cause := "the bearer token is wrong"
			if r.Header.Get("Authorization") == "" {
				cause = "the bearer token is missing"
			}
			err = &apiError{http.StatusUnauthorized, "unauthenticated", cause}
		} else {
			answer, err = handle(ctx, r)
		}
		if err != nil {
			e, ok := errors.AsType[*apiError](err)
			if !ok {
				p.Log.Error("handling an order", "error", err)
				e = &apiError{http.StatusInternalServerError, "internal", "the portal failed; its log has the cause"}
			}
			status = e.status
			answer = object{
				"@type":  "Error",
				"code":   e.code,
				"reason": e.reason,
				"status": strconv.Itoa(e.status),
			}
		} else if success == http.StatusCreated {
			w.Header().Set("Location", text(answer, "href"))
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		json.NewEncoder(w).Encode(answer)
	}
}

func (p portal) file(id string) string { return filepath.Join(p.Dir, id+".json") }

func readOrder(r *http.Request) ([]byte, *order, error) {
	// The media type also keeps web pages from posting to a portal on the loopback interface.
	if media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); media != "application/json" {
		return nil, nil, fmt.Errorf("the Content-Type is %.50q, but must be application/json", media)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, nil, err
	}
	if !utf8.Valid(body) {
		return nil, nil, errors.New("the body is not UTF-8")
	}
	o, err := parseOrder(body)
	return body, o, err
}

// seal delivers an order's configuration to the product's seller, and returns the commitment.
func (p portal) seal(ctx context.Context, id string, o *order) ([]byte, error) {
	var product record
	if err := p.Ledger.Get(ctx, Contract, "product/"+o.product, &product); errors.Is(err, ledger.ErrNotFound) {
		return nil, &apiError{http.StatusBadRequest, "invalid-order", fmt.Sprintf("there is no product %q", o.product)}
	} else if err != nil {
		return nil, err
	}
	content, err := json.Marshal(o.configuration)
	if err != nil {
		return nil, err
	}
	ref, err := (&sealedvalue.Client{Ledger: p.Ledger.SealedValues()}).Seal(ctx, "cloud/order/"+id, content,
		product.Seller)
	return ref.Commitment[:], err
}

// create stores an order before it submits it, so that no order on the ledger lacks its customer.
func (p portal) create(ctx context.Context, r *http.Request) (object, error) {
	body, o, err := readOrder(r)
	if err != nil {
		return nil, &apiError{http.StatusBadRequest, "invalid-order", err.Error()}
	}
	id := rand.Text()
	commitment, err := p.seal(ctx, id, o)
	if err != nil {
		return nil, err
	}
	if err := durable.Create(p.file(id), body, 0o600); err != nil {
		return nil, err
	}
	results, err := p.Ledger.Submit(ctx, scenarios.Call{
		Contract: Contract,
		Command:  "order",
		Business: id,
		Arguments: scenarios.Args{
			"id":       id,
			"product":  o.product,
			"quantity": o.quantity,
			"meter":    p.Meter,
			"sealed":   commitment,
			"start":    o.start,
		},
	})
	if err != nil {
		p.Log.Error("submitting an order", "order", id, "error", err)
		return nil, &apiError{http.StatusServiceUnavailable, "outcome-unknown",
			"the ledger did not answer; get /productOrder/" + id + " before you order again"}
	}
	if refusal := results[0].Err(); refusal != nil {
		os.Remove(p.file(id))
		return nil, &apiError{http.StatusBadRequest, strconv.Itoa(int(results[0].Code)), refusal.Error()}
	}
	var placed record
	if err := scenarios.Decode(results[0].Result, &placed); err != nil {
		return nil, err
	}
	return o.present(id, placed), nil
}

func (p portal) retrieve(ctx context.Context, r *http.Request) (object, error) {
	id := r.PathValue("id")
	notFound := &apiError{http.StatusNotFound, "not-found", fmt.Sprintf("there is no order %.64q", id)}
	if len(id) > 64 || strings.Trim(id, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") != "" {
		return nil, notFound
	}
	body, err := os.ReadFile(p.file(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, notFound
	}
	if err != nil {
		return nil, fmt.Errorf("order %s: %w", id, err)
	}
	var current record
	err = p.Ledger.Get(ctx, Contract, "order/"+id, &current)
	if errors.Is(err, ledger.ErrNotFound) {
		return nil, notFound
	}
	if err != nil {
		return nil, fmt.Errorf("order %s: %w", id, err)
	}
	o, err := parseOrder(body)
	if err != nil {
		return nil, fmt.Errorf("order %s: %w", id, err)
	}
	return o.present(id, current), nil
}
