package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/go-chi/chi/v5"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

// A document is the part of openapi.json that the tests read.
type document struct {
	OpenAPI    string
	Paths      map[string]map[string]operation
	Components struct {
		Parameters map[string]parameter
		Schemas    map[string]json.RawMessage
	}
}

type operation struct {
	OperationID string
	Parameters  []parameter
	Responses   map[string]response
}

type parameter struct {
	Ref  string `json:"$ref"`
	Name string
	In   string
}

type response struct {
	Content map[string]json.RawMessage
	Reasons []string `json:"x-reasons"`
}

// described reads the document as the node serves it.
func described(t *testing.T) (document, chi.Routes) {
	t.Helper()
	h := New(Config{Channel: "main", Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/openapi.json", nil))
	var d document
	err := json.Unmarshal(w.Body.Bytes(), &d)
	if err != nil || w.Code != http.StatusOK || !strings.HasPrefix(d.OpenAPI, "3.1.") {
		t.Fatalf("%d, OpenAPI %q, %v", w.Code, d.OpenAPI, err)
	}
	return d, h.(chi.Routes)
}

// TestDescribedRoutes checks that every route in the document is served, with the parameters and errors that the
// document gives. The document may leave out a route or an error.
func TestDescribedRoutes(t *testing.T) {
	d, routes := described(t)
	served := map[string]bool{}
	err := chi.Walk(routes, func(method, path string, h http.Handler, _ ...func(http.Handler) http.Handler) error {
		if !strings.HasPrefix(path, "/v1/") || method == http.MethodHead { // HEAD is GET without a body
			return nil
		}
		name := strings.ToLower(method) + " " + path
		served[name] = true
		op, ok := d.Paths[path][strings.ToLower(method)]
		if !ok {
			return nil
		}
		d.checkParameters(t, name, path, op)
		var refusals []reason.Code
		if chain, ok := h.(*chi.ChainHandler); ok {
			h = chain.Endpoint
		}
		if e, ok := h.(endpoint); ok {
			refusals = append(slices.Clone(everyRoute), e.refusals...)
		} else if path != "/v1/openapi.json" {
			t.Errorf("%s is not in the route table", name)
		}
		checkRefusals(t, name, op, refusals)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	ids := map[string]bool{}
	for path, methods := range d.Paths {
		for method, op := range methods {
			if !served[method+" "+path] {
				t.Errorf("%s %s is described and not served", method, path)
			}
			if op.OperationID == "" || ids[op.OperationID] {
				t.Errorf("%s %s: operationId %q is empty or a duplicate", method, path, op.OperationID)
			}
			ids[op.OperationID] = true
		}
	}
}

var placeholder = regexp.MustCompile(`\{([a-z]+)\}`)

func (d *document) checkParameters(t *testing.T, name, path string, op operation) {
	t.Helper()
	var want, got []string
	for _, m := range placeholder.FindAllStringSubmatch(path, -1) {
		want = append(want, m[1])
	}
	for _, p := range op.Parameters {
		if key, ok := strings.CutPrefix(p.Ref, "#/components/parameters/"); ok {
			p = d.Components.Parameters[key]
		}
		if p.In == "path" {
			got = append(got, p.Name)
		}
	}
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(want, got) {
		t.Errorf("%s describes the path parameters %v, want %v", name, got, want)
	}
}

// checkRefusals checks that the route can return each documented reason, with the documented status.
func checkRefusals(t *testing.T, name string, op operation, refusals []reason.Code) {
	t.Helper()
	want, got := map[string]string{}, map[string]string{} // slug -> status
	for _, c := range refusals {
		if want[c.String()] != "" {
			t.Errorf("%s has %s twice", name, c)
		}
		want[c.String()] = fmt.Sprint(problem.Status(c))
	}
	ok := false
	for status, r := range op.Responses {
		if status == "200" {
			ok = len(r.Content) > 0 && len(r.Reasons) == 0
			continue
		}
		if _, problem := r.Content[problem.ContentType]; !problem || len(r.Reasons) == 0 {
			t.Errorf("%s: status %s is not a problem with reasons", name, status)
		}
		for _, slug := range r.Reasons {
			if _, known := reason.BySlug(slug); !known || got[slug] != "" {
				t.Errorf("%s: %s is an unknown or duplicate reason", name, slug)
			}
			got[slug] = status
		}
	}
	if !ok {
		t.Errorf("%s describes no answer", name)
	}
	for slug, status := range got {
		if want[slug] != status {
			t.Errorf("%s never returns %s with status %s", name, slug, status)
		}
	}
}

// TestOpenAPIReferences checks that every reference in the document resolves.
func TestOpenAPIReferences(t *testing.T) {
	d, _ := described(t)
	for _, m := range regexp.MustCompile(`"\$ref": "#/components/([a-z]+)/([A-Za-z]+)"`).FindAllSubmatch(
		openAPIDocument, -1) {
		_, isSchema := d.Components.Schemas[string(m[2])]
		_, isParameter := d.Components.Parameters[string(m[2])]
		if (string(m[1]) == "schemas") != isSchema || (string(m[1]) == "parameters") != isParameter {
			t.Errorf("%s does not resolve", m[0])
		}
	}
}

// TestOpenAPIHasNoDuplicateKeys matters because readers disagree about which duplicate wins.
func TestOpenAPIHasNoDuplicateKeys(t *testing.T) {
	in := json.NewDecoder(bytes.NewReader(openAPIDocument))
	var walk func(at string)
	walk = func(at string) {
		open, err := in.Token()
		if err != nil {
			t.Fatal(err)
		}
		seen := map[string]bool{}
		for in.More() && (open == json.Delim('{') || open == json.Delim('[')) {
			key := ""
			if open == json.Delim('{') {
				token, err := in.Token()
				if err != nil {
					t.Fatal(err)
				}
				if key = token.(string); seen[key] {
					t.Errorf("%s has %q twice", at, key)
				}
				seen[key] = true
			}
			walk(at + "." + key)
		}
		if open == json.Delim('{') || open == json.Delim('[') {
			if _, err := in.Token(); err != nil {
				t.Fatal(err)
			}
		}
	}
	walk("$")
}
