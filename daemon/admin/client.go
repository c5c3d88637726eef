package admin

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/problem"
)

const (
	maxResponse = 64 << 20 // bytes of a response body that a Client reads
	minToken    = 20       // characters
)

// A File is the content of an admin file. It has all that a client needs, so it can be copied to another machine.
type File struct {
	URL   string `json:"url"`          // the HTTPS base URL of the admin listener
	CA    string `json:"ca,omitempty"` // PEM of the CA that verifies URL; empty for the system's roots
	Token string `json:"token"`        // secret
}

// A Client calls the admin API of one service.
type Client struct {
	path      string
	file      File
	http      *http.Client
	unchanged string // see IfUnchanged
}

// ReadFile reads and checks an admin file.
func ReadFile(path string) (File, error) {
	data, err := input.ReadSmall(path, 1<<20)
	if err != nil {
		return File{}, err
	}
	var f File
	if err := input.StrictJSON(data, &f); err != nil {
		return File{}, input.Usage(fmt.Errorf("%s is not an admin file: %w", path, err))
	}
	if !strings.HasPrefix(f.URL, "https://") || len(f.Token) < minToken {
		return File{}, input.Usage(fmt.Errorf("%s needs an https URL and a token of at least %d characters",
			path, minToken))
	}
	return f, nil
}

// Write replaces an admin file, which only its owner can read.
func (f File) Write(path string) error {
	data, _ := json.MarshalIndent(f, "", "  ") // It has only strings.
	return durable.WriteFile(path, append(data, '\n'), 0o600)
}

// SameService reports whether two admin files pin the same key.
func (f File) SameService(other File) bool {
	key := f.pinnedKey()
	return key != nil && bytes.Equal(key, other.pinnedKey())
}

// pinnedKey returns the public key of the file's CA, or nil.
func (f File) pinnedKey() []byte {
	block, _ := pem.Decode([]byte(f.CA))
	if block == nil {
		return nil
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil
	}
	return cert.RawSubjectPublicKeyInfo
}

// Open returns a client for the service that an admin file describes.
func Open(path string) (*Client, error) {
	f, err := ReadFile(path)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if f.CA == "" {
		roots = nil
	} else if !roots.AppendCertsFromPEM([]byte(f.CA)) {
		return nil, input.Usage(fmt.Errorf("%s has no CA certificate", path))
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots},
		IdleConnTimeout: 30 * time.Second}
	return &Client{path: path, file: f, http: &http.Client{Transport: transport, Timeout: time.Minute}}, nil
}

// File returns the content of the client's admin file.
func (c *Client) File() File { return c.file }

// Path returns the path of the client's admin file.
func (c *Client) Path() string { return c.path }

// Call sends in as JSON to a path such as "/admin/acme/tokens", and decodes the answer into out. Either may be nil.
// A refusal is a *reason.Error.
func (c *Client) Call(ctx context.Context, method, path string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	return c.do(ctx, c.http, method, path, &body, func(answer io.Reader) error {
		if out == nil {
			return nil
		}
		if err := json.NewDecoder(io.LimitReader(answer, maxResponse)).Decode(out); err != nil {
			return fmt.Errorf("reading the service's answer: %w", err)
		}
		return nil
	})
}

// Post calls a route with the method POST, and returns its answer.
func Post[Out any](ctx context.Context, c *Client, path string, in any) (out Out, err error) {
	err = c.Call(ctx, http.MethodPost, path, in, &out)
	return out, err
}

// A PagedRequest is a pointer to a PageRequest, or to a struct that embeds one.
type PagedRequest interface{ Paging() *PageRequest }

// Items returns the items of all pages of a route that returns a Page. It holds one page at a time.
func Items[T any](ctx context.Context, c *Client, path string, in PagedRequest) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for more := true; more; more = in.Paging().After != "" {
			page, err := Post[Page[T]](ctx, c, path, in)
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, item := range page.Items {
				if !yield(item, nil) {
					return
				}
			}
			in.Paging().After = page.Next
		}
	}
}

// do sends a request, and passes the body of a successful response to read.
func (c *Client) do(
	ctx context.Context, via *http.Client, method, path string, body io.Reader, read func(io.Reader) error,
) error {
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(c.file.URL, "/")+path, body)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+c.file.Token)
	req.Header.Set("Content-Type", "application/json")
	if c.unchanged != "" {
		req.Header.Set(unchangedHeader, c.unchanged)
	}
	resp, err := via.Do(req)
	if err != nil {
		return fmt.Errorf("cannot reach the service: %w", err)
	}
	defer resp.Body.Close()
	switch {
	case resp.Header.Get("Content-Type") == problem.ContentType:
		return problem.Read(resp)
	case resp.StatusCode/100 != 2:
		return fmt.Errorf("the service answers %s to %s %s; check the URL in the admin file",
			resp.Status, method, req.URL.Path)
	}
	return read(resp.Body)
}
