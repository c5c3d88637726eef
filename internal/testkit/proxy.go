package testkit

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
)

// Proxy is httputil.NewSingleHostReverseProxy with the transport [WholeRequests].
func Proxy(target *url.URL) *httputil.ReverseProxy {
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = WholeRequests{}
	return proxy
}

// WholeRequests is a transport for a reverse proxy, which reads a request's body before it sends the request.
//
// An HTTP/1 server closes that body once the answer starts. If the default transport has not read its end by then, it
// drops the connection to the target, and the client gets half an answer.
type WholeRequests struct{}

// RoundTrip implements http.RoundTripper.
func (WholeRequests) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return nil, err
		}
		r = r.Clone(r.Context())
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	return http.DefaultTransport.RoundTrip(r)
}
