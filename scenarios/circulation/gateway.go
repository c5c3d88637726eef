package circulation

import (
	"bytes"
	"context"
	"crypto"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

const (
	maxRequest = 64 << 10
	// releaseTimeout bounds the work before a download's first byte: two queries, a copy of the file and one call.
	releaseTimeout = 10 * time.Minute
)

// Config configures a gateway.
type Config struct {
	Ledger    scenarios.Ledger
	Cosigners []crypto.Signer // the gateway device, unless the Ledger adds its signature
	Owner     string          // the organisation whose datasets are served
	Store     string          // the directory that Publish writes
	Log       *slog.Logger
	Now       func() time.Time // for queries by subject; the default is time.Now
}

type gateway struct {
	Config
	searching chan struct{} // holds a token while a query by subject reads files
}

// NewGateway returns the handler of POST /catalog/request, GET /datasets/{id} and POST /records. Its server must use
// TLS and ask for client certificates, and need not verify their chains.
func NewGateway(cfg Config) http.Handler {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	g := gateway{cfg, make(chan struct{}, 1)}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /records", g.records)
	mux.HandleFunc("POST /catalog/request", g.forDevices(g.catalog))
	mux.HandleFunc("GET /datasets/{id}", g.forDevices(g.download))
	// A HEAD request would record a release and send nothing.
	mux.HandleFunc("HEAD /datasets/{id}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Allow", "GET")
		w.WriteHeader(http.StatusMethodNotAllowed)
	})
	return mux
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(v)
}

func writeError(w http.ResponseWriter, status int, code, message string) {
	writeJSON(w, status, object{
		"@context": []string{dspContext},
		"@type":    "CatalogError",
		"code":     code,
		"reason":   []string{message},
	})
}

// fail answers with the status for an error of the ledger or the store.
func (g gateway) fail(w http.ResponseWriter, err error) {
	code, _ := reason.CodeOf(err)
	status := http.StatusForbidden
	switch {
	case code == scenarios.Refusal(badArgument), code == reason.BadArguments:
		status = http.StatusBadRequest
	case code == scenarios.Refusal(unknown):
		status = http.StatusNotFound
	case code == scenarios.Refusal(altered):
		g.Log.Error("a file was altered", "error", err)
		status = http.StatusConflict
	case code <= scenarios.Refusal(0) || code > scenarios.Refusal(255):
		g.Log.Error("the gateway failed", "error", err)
		writeError(w, http.StatusServiceUnavailable, "unavailable", "the gateway cannot answer; its log has the cause")
		return
	}
	writeError(w, status, strconv.Itoa(int(code)), err.Error())
}

// forDevices passes on only the requests of the channel's good devices. The gateway reads the ledger with its own key,
// so it would otherwise show a private channel's listings to strangers.
func (g gateway) forDevices(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		certificate := scenarios.DeviceCertificate(r)
		if certificate == nil {
			writeError(w, http.StatusForbidden, "no-certificate", "the request needs the certificate of a device")
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
		defer cancel()
		terms := scenarios.Args{"certificate": certificate}
		if err := g.Ledger.Query(ctx, Contract, "check_device", terms, new(any)); err != nil {
			g.fail(w, err)
			return
		}
		next(w, r)
	}
}

func (g gateway) catalog(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
	if err != nil {
		writeError(w, http.StatusBadRequest, "invalid-request", err.Error())
		return
	}
	if err := checkCatalogRequest(body); err != nil {
		writeError(w, http.StatusBadRequest, "invalid-request", err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	var datasets []Dataset
	if err := g.Ledger.Query(ctx, Contract, "catalogue", scenarios.Args{"owner": g.Owner}, &datasets); err != nil {
		g.fail(w, err)
		return
	}
	datasets = slices.DeleteFunc(datasets, func(d Dataset) bool {
		_, err := os.Stat(entryFile(g.Store, d.Digest))
		return err != nil || d.SubjectColumn != "" // Such a table has no download.
	})
	writeJSON(w, http.StatusOK, catalog(g.Owner, "https://"+r.Host, datasets))
}

func (g gateway) download(w http.ResponseWriter, r *http.Request) {
	certificate := scenarios.DeviceCertificate(r)
	query := r.URL.Query()
	terms := scenarios.Args{"dataset": r.PathValue("id"), "certificate": certificate}
	if err := readTerms(query, terms); err != nil {
		writeError(w, http.StatusBadRequest, "invalid-request", err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), releaseTimeout)
	defer cancel()
	e, err := g.authorise(ctx, terms)
	if err != nil {
		g.fail(w, err)
		return
	}
	// The gateway sends the copy that it hashed, so a file that changes meanwhile is not sent.
	snapshot, err := os.CreateTemp(g.Store, "download-")
	if err != nil {
		g.fail(w, err)
		return
	}
	defer snapshot.Close()
	os.Remove(snapshot.Name())
	size, err := g.provide(ctx, terms, e, snapshot)
	if err != nil {
		g.fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/csv")
	w.Header().Set("Content-Length", strconv.FormatInt(size, 10))
	w.Header().Set("Cache-Control", "no-store")
	io.Copy(w, io.NewSectionReader(snapshot, 0, size))
}

// readTerms adds the parameters of a download's URL to terms.
func readTerms(query url.Values, terms scenarios.Args) error {
	names := []string{"purpose", "basis", "reference"}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !slices.Contains(names, name) {
			return fmt.Errorf("the parameter %.50q is unknown", name)
		}
		if n := len(query[name]); n > 1 {
			return fmt.Errorf("the parameter %s is given %d times", name, n)
		}
	}
	for _, name := range names {
		terms[name] = query.Get(name)
		if terms[name] == "" {
			return fmt.Errorf("the parameter %s is missing", name)
		}
	}
	return nil
}

// authorise asks one node whether the release would be accepted, so that a refused download costs no transaction. It
// adds the recipient and the subject to the terms.
func (g gateway) authorise(ctx context.Context, terms scenarios.Args) (entry, error) {
	var d Dataset
	if err := g.Ledger.Query(ctx, Contract, "describe", scenarios.Args{"dataset": terms["dataset"]}, &d); err != nil {
		return entry{}, err
	}
	e, err := readEntry(g.Store, d.Digest)
	if errors.Is(err, fs.ErrNotExist) {
		return e, reason.New(scenarios.Refusal(unknown), "this gateway does not hold the dataset %q", d.ID)
	}
	if err != nil {
		return e, err
	}
	terms["subject"] = []byte(e.Subject)
	var recipient string
	if err := g.Ledger.Query(ctx, Contract, "may_fetch", terms, &recipient); err != nil {
		return e, err
	}
	terms["recipient"] = recipient
	if len(d.Marks) == 0 {
		return e, nil
	}
	// A node must not choose the tolerances, so they come from the verified listing.
	if d, err = getDataset(ctx, g.Ledger, fmt.Sprint(terms["dataset"])); err != nil {
		return e, err
	}
	e.watermark, err = openWatermark(d, watermarkFile(g.Store, d.ID))
	return e, err
}

// copyFor writes what a recipient gets. It returns the SHA-256 of the dataset's file, and that of the copy if it is
// marked.
func (e entry) copyFor(w io.Writer, recipient string) (digest, marked []byte, _ error) {
	file, err := os.Open(e.Path)
	if err != nil {
		return nil, nil, err
	}
	defer file.Close()
	hash := sha256.New()
	if e.watermark.Key == nil {
		_, err := io.Copy(io.MultiWriter(w, hash), file)
		return hash.Sum(nil), nil, err
	}
	marked, markErr := markCopy(w, e.watermark, io.TeeReader(file, hash), recipient)
	// An altered file may not parse. The contract then refuses its digest, which names the real cause.
	if _, err := io.Copy(hash, file); err != nil {
		return nil, nil, err
	}
	if !bytes.Equal(hash.Sum(nil), e.digest) {
		return hash.Sum(nil), marked, nil
	}
	return e.digest, marked, markErr
}

// provide writes the recipient's copy of a dataset, and returns its size once the release of those bytes is final.
func (g gateway) provide(ctx context.Context, terms scenarios.Args, e entry, snapshot io.WriteSeeker) (int64, error) {
	digest, marked, err := e.copyFor(snapshot, fmt.Sprint(terms["recipient"]))
	if err != nil {
		return 0, err
	}
	if marked != nil {
		terms["copy"] = marked
	}
	if len(e.Salt) > 0 {
		// The hash of personal data never reaches the ledger. For an altered file, the contract gets zeros and refuses.
		if client.CheckCommitment(e.digest, e.Salt, digest) == nil {
			digest = e.digest
		} else {
			clear(digest)
		}
	}
	terms["digest"] = digest
	if _, err := scenarios.Do(ctx, g.Ledger, scenarios.Call{
		Contract:  Contract,
		Command:   "provide",
		Arguments: terms,
		Cosigners: g.Cosigners,
	}); err != nil {
		return 0, fmt.Errorf("releasing %s: %w", terms["dataset"], err)
	}
	return snapshot.Seek(0, io.SeekCurrent)
}
