package ledgertest

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// Described validates HTTP responses against an OpenAPI document.
type Described struct {
	paths   map[string]map[string]describedOperation
	schemas map[string]json.RawMessage
}

type describedOperation struct {
	Responses map[string]struct {
		Content map[string]struct {
			Schema json.RawMessage `json:"schema"`
		} `json:"content"`
	} `json:"responses"`
}

// ReadDescribed parses an OpenAPI document in JSON.
func ReadDescribed(document []byte) (*Described, error) {
	var doc struct {
		Paths      map[string]map[string]describedOperation `json:"paths"`
		Components struct {
			Schemas map[string]json.RawMessage `json:"schemas"`
		} `json:"components"`
	}
	if err := json.Unmarshal(document, &doc); err != nil {
		return nil, err
	}
	if len(doc.Paths) == 0 {
		return nil, errors.New("a document without paths")
	}
	return &Described{paths: doc.Paths, schemas: doc.Components.Schemas}, nil
}

// Get sends a GET request, validates the response, and returns its body.
func (d *Described) Get(base, path string) ([]byte, error) {
	resp, err := http.Get(base + path)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	return body, d.Check(http.MethodGet, resp.Request.URL.Path, resp.StatusCode, resp.Header.Get("Content-Type"), body)
}

// Handler wraps next, and calls fail for every response that does not match the document.
func (d *Described) Handler(next http.Handler, fail func(error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen := &describedWriter{ResponseWriter: w, status: http.StatusOK}
		next.ServeHTTP(seen, r)
		if r.Context().Err() != nil || r.Method == http.MethodHead {
			return // The request was cancelled, or the response has no body.
		}
		err := d.Check(r.Method, r.URL.Path, seen.status, w.Header().Get("Content-Type"), seen.body.Bytes())
		if err != nil {
			fail(err)
		}
	})
}

type describedWriter struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

// Unwrap lets http.ResponseController reach the connection.
func (w *describedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *describedWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *describedWriter) Write(b []byte) (int, error) {
	if strings.Contains(w.Header().Get("Content-Type"), "json") {
		w.body.Write(b)
	}
	return w.ResponseWriter.Write(b)
}

// Check returns an error if a response does not match the document. It ignores paths and methods that the document
// lacks, because a separate test of the routes finds those.
func (d *Described) Check(method, path string, status int, contentType string, body []byte) error {
	op, ok := d.operation(method, path)
	if !ok {
		return nil
	}
	what := fmt.Sprintf("%s %s: %d", method, path, status)
	r, ok := op.Responses[fmt.Sprint(status)]
	if !ok {
		return fmt.Errorf("%s is not described: %.300s", what, body)
	}
	media, _, err := mime.ParseMediaType(contentType)
	if err != nil {
		return fmt.Errorf("%s: Content-Type %q: %w", what, contentType, err)
	}
	c, ok := r.Content[media]
	if !ok {
		return fmt.Errorf("%s: %s is not described", what, media)
	}
	if !strings.Contains(media, "json") {
		return nil
	}
	in := json.NewDecoder(bytes.NewReader(body))
	in.UseNumber()
	var v any
	if err := in.Decode(&v); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if err := d.conforms(c.Schema, v, "$"); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// operation finds the operation for a request. A literal path takes precedence over one with a {variable}.
func (d *Described) operation(method, path string) (op describedOperation, ok bool) {
	segments := strings.Split(path, "/")
	for _, template := range slices.Sorted(maps.Keys(d.paths)) { // '{' sorts after letters
		parts := strings.Split(template, "/")
		same := len(parts) == len(segments)
		for i := 0; same && i < len(parts); i++ {
			same = parts[i] == segments[i] || strings.HasPrefix(parts[i], "{") && segments[i] != ""
		}
		if same && !ok {
			op, ok = d.paths[template][strings.ToLower(method)]
		}
	}
	return op, ok
}

// describedSchema is the subset of JSON Schema that the document uses. Other keywords are rejected, so that none is
// silently ignored.
type describedSchema struct {
	Ref             string                     `json:"$ref"`
	Type            describedTypes             `json:"type"`
	Description     string                     `json:"description"`
	Required        []string                   `json:"required"`
	Properties      map[string]json.RawMessage `json:"properties"`
	Items           json.RawMessage            `json:"items"`
	MinItems        int                        `json:"minItems"`
	MaxItems        *int                       `json:"maxItems"`
	UniqueItems     bool                       `json:"uniqueItems"`
	Enum            []any                      `json:"enum"`
	Minimum         *float64                   `json:"minimum"`
	Maximum         *float64                   `json:"maximum"`
	Pattern         string                     `json:"pattern"`
	MaxLength       *int                       `json:"maxLength"`
	Format          string                     `json:"format"`
	ContentEncoding string                     `json:"contentEncoding"`
}

// describedTypes is the "type" keyword, which is a string or a list of strings.
type describedTypes []string

// UnmarshalJSON implements json.Unmarshaler.
func (t *describedTypes) UnmarshalJSON(raw []byte) error {
	var one string
	if json.Unmarshal(raw, &one) == nil {
		*t = describedTypes{one}
		return nil
	}
	return json.Unmarshal(raw, (*[]string)(t))
}

func (t describedTypes) has(name string) bool { return slices.Contains(t, name) }

func (d *Described) conforms(raw json.RawMessage, v any, at string) error {
	if string(raw) == "{}" {
		return nil // the empty schema accepts any value
	}
	in := json.NewDecoder(bytes.NewReader(raw))
	in.DisallowUnknownFields()
	var s describedSchema
	if err := in.Decode(&s); err != nil {
		return fmt.Errorf("%s: its schema: %w", at, err)
	}
	if name, ok := strings.CutPrefix(s.Ref, "#/components/schemas/"); ok {
		return d.conforms(d.schemas[name], v, at)
	}
	switch v := v.(type) {
	case map[string]any:
		return d.object(s, v, at)
	case []any:
		return d.array(s, v, at)
	case string:
		return s.text(v, at)
	case json.Number:
		f, err := v.Float64()
		if err != nil || !s.Type.has("number") && (!s.Type.has("integer") || strings.ContainsAny(v.String(), ".eE")) ||
			s.Minimum != nil && f < *s.Minimum || s.Maximum != nil && f > *s.Maximum ||
			len(s.Enum) > 0 && !slices.Contains(s.Enum, any(f)) {
			return fmt.Errorf("%s: %s is not what is described: %s", at, v, raw)
		}
	case bool:
		if !s.Type.has("boolean") {
			return fmt.Errorf("%s: a boolean; described is %s", at, s.Type)
		}
	case nil:
		if !s.Type.has("null") {
			return fmt.Errorf("%s: null; described is %s", at, s.Type)
		}
	}
	return nil
}

func (d *Described) object(s describedSchema, v map[string]any, at string) error {
	if !s.Type.has("object") {
		return fmt.Errorf("%s: an object; described is %q", at, s.Type)
	}
	for _, key := range s.Required {
		if _, ok := v[key]; !ok {
			return fmt.Errorf("%s: no %s", at, key)
		}
	}
	if s.Properties == nil {
		return nil // any object
	}
	for _, key := range slices.Sorted(maps.Keys(v)) {
		property, ok := s.Properties[key]
		if !ok {
			return fmt.Errorf("%s.%s is not described", at, key)
		}
		if err := d.conforms(property, v[key], at+"."+key); err != nil {
			return err
		}
	}
	return nil
}

func (d *Described) array(s describedSchema, v []any, at string) error {
	if !s.Type.has("array") || len(v) < s.MinItems || s.MaxItems != nil && len(v) > *s.MaxItems {
		return fmt.Errorf("%s: %d items; described is %q of %d to %v", at, len(v), s.Type, s.MinItems, s.MaxItems)
	}
	seen := map[string]bool{}
	for i, item := range v {
		if err := d.conforms(s.Items, item, fmt.Sprintf("%s[%d]", at, i)); err != nil {
			return err
		}
		key := fmt.Sprint(item)
		if s.UniqueItems && seen[key] {
			return fmt.Errorf("%s: %s twice", at, key)
		}
		seen[key] = true
	}
	return nil
}

func (s *describedSchema) text(v, at string) error {
	var err error
	switch {
	case !s.Type.has("string"):
		err = fmt.Errorf("described is %q", s.Type)
	case len(s.Enum) > 0 && !slices.Contains(s.Enum, any(v)):
		err = fmt.Errorf("described is one of %v", s.Enum)
	case s.MaxLength != nil && utf8.RuneCountInString(v) > *s.MaxLength:
		err = fmt.Errorf("longer than %d", *s.MaxLength)
	case s.Pattern != "":
		var p *regexp.Regexp
		if p, err = regexp.Compile(s.Pattern); err == nil && !p.MatchString(v) {
			err = fmt.Errorf("described is %s", s.Pattern)
		}
	}
	if err == nil && s.ContentEncoding == "base64" {
		_, err = base64.StdEncoding.DecodeString(v)
	}
	if err == nil && s.Format == "date-time" {
		_, err = time.Parse(time.RFC3339, v)
	}
	if err != nil {
		return fmt.Errorf("%s: %q: %w", at, v, err)
	}
	return nil
}
