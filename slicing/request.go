package slicing

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

// MaxBody is the size in bytes of the largest request body that ParseRequest accepts.
const MaxBody = 1 << 20

// The headers of 3GPP TS 29.500 clause 5.2.3 that name a network, in Go's canonical form.
const (
	HeaderTarget = "3gpp-Sbi-Target-Apiroot"
	HeaderOrigin = "3gpp-Sbi-Originating-Network-Id"
)

// headerDiscovery starts the headers that an SCP turns into a discovery query (3GPP TS 29.500 clause 5.2.3.2.7).
const headerDiscovery = "3gpp-Sbi-Discovery-"

// A Request holds what an HTTP request on N32 says about networks and slices. None of it is verified.
type Request struct {
	Outbound bool // the request goes to the peer; ParseRequest leaves it false
	Kind     Kind
	Path     string
	Prefix   string // the path in 3gpp-Sbi-Target-apiRoot, which the SEPP puts in front of Path

	URL url.URL // where the request ends up: the target's host, Prefix, Path and the query

	From, To    Claims   // about the sender's and the receiver's network
	Sender      string   // the name of the sending SEPP in N32-c
	Offered     []PLMN   // the PLMNs that the sender represents in N32-c
	Slices      []Slice  // named in the query, the body or the headers of delegated discovery
	TokenSlices []Slice  // named in the access token
	Callbacks   []string // the addresses at which the sender wants to be called back

	// Resource is the gate's record of what the request is for. ParseRequest leaves it nil.
	Resource *Resource
	Callback bool // the home network sends the request to a callback of Resource

	method       string
	operation    operation
	capabilities []string
	supi         string
	sessionID    uint64
	attributed   []string // the places that name a slice or a shared function, such as "body.sNssai"
	shared       int      // how often it names only shared functions
	unsupported  string   // a place that selects slices in a way that the gate cannot follow
	unlisted     string   // something that the operation does not allow; it does not count in a callback
	hasRequired  bool     // it has what the operation's schema requires
	delegated    bool     // it has discovery headers and no target
	releasing    bool     // its requestIndication asks for the release of a PDU session, and it asks for nothing else
	released     bool     // its statusInfo says that a PDU session has ended
}

// Claims are the places in which a request names one side, by PLMN id or by host name.
type Claims struct {
	PLMNs    []PLMN
	Networks []Network // 3gpp-Sbi-Target-apiRoot comes after the authority
	URIs     []Network // of callbacks and other URIs in the query or the body
}

// ParseRequest reads a request whose body has been read already. It refuses anything that the receiver might read
// differently, with reason.SBIMalformed or reason.SBITooLarge. Its errors quote no subscriber's identity.
func ParseRequest(h *http.Request, body []byte) (*Request, error) {
	if len(body) > MaxBody {
		return nil, reason.New(reason.SBITooLarge, "the body has more than %d bytes", MaxBody)
	}
	r := &Request{
		Path:   h.URL.Path,
		method: h.Method,
		URL:    url.URL{Host: h.Host, Path: h.URL.Path, RawQuery: h.URL.RawQuery},
	}
	if err := r.parse(h, body); err != nil {
		return nil, reason.New(reason.SBIMalformed, "%v", err)
	}
	return r, nil
}

func (r *Request) parse(h *http.Request, body []byte) error {
	if !cleanPath(r.Path) || h.URL.RawPath != "" && strings.Count(h.URL.RawPath, "/") != strings.Count(r.Path, "/") {
		return errors.New("the path is not in its simplest form")
	}
	r.operation = operationOf(h.Method, r.Path)
	r.Kind = r.operation.kind
	if network := NetworkOf(r.URL.Hostname()); network != "" {
		r.To.Networks = append(r.To.Networks, network)
	} else if strings.Contains(strings.ToLower(h.Host), "3gppnetwork") {
		return errors.New("the authority does not name one network")
	}
	if err := r.parseHeader(h.Header); err != nil {
		return err
	}
	if r.Kind != Unknown && !cleanQuery(h.URL.RawQuery) {
		return errors.New("the query has a parameter without a value, or a separator inside a value")
	}
	if err := r.parseForm("query", h.URL.RawQuery); err != nil {
		return fmt.Errorf("query: %w", err)
	}
	if err := r.parseBody(h.Header.Get("Content-Type"), body); err != nil {
		return fmt.Errorf("body: %w", err)
	}
	if r.Kind == Handshake && path.Base(r.Path) == "exchange-capability" && len(r.capabilities) == 1 &&
		r.capabilities[0] == "NONE" {
		r.Kind = Teardown
	}
	return nil
}

// cleanPath reports whether a decoded path is absolute, and has nothing that a server might remove or decode again.
func cleanPath(p string) bool {
	odd := func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`\;%?#`, r) }
	return strings.HasPrefix(p, "/") && path.Clean(p) == p && !strings.ContainsFunc(p, odd)
}

// cleanQuery reports whether every server finds the same parameters in an encoded query. Open5GS decodes a query before
// it splits it. It also stops at a NUL, at a question mark and at a parameter without a value.
func cleanQuery(query string) bool {
	for pair := range strings.SplitSeq(query, "&") {
		if !strings.Contains(pair, "=") || strings.Contains(pair, "?") || strings.Contains(pair, "%26") ||
			strings.Contains(pair, "%00") {
			return query == ""
		}
	}
	return true
}

// checkEncoding refuses a header that leaves it open how to read the body.
func checkEncoding(h http.Header) error {
	if v := h["Content-Encoding"]; len(v) > 1 || v != nil && v[0] != "identity" {
		return errors.New("a compressed body is not supported")
	}
	if len(h["Content-Type"]) > 1 {
		return errors.New("the header Content-Type occurs twice")
	}
	return nil
}

func (r *Request) parseHeader(h http.Header) error {
	for _, name := range []string{HeaderTarget, HeaderOrigin, "Authorization"} {
		if len(h[name]) > 1 {
			return fmt.Errorf("the header %s occurs twice", name)
		}
	}
	if h["Connection"] != nil { // a proxy would remove the headers that it lists
		return errors.New("HTTP/2 does not allow the header Connection")
	}
	if err := checkEncoding(h); err != nil {
		return err
	}
	if v := h[HeaderTarget]; v != nil {
		u, err := url.Parse(v[0])
		if err != nil || u.User != nil || strings.ContainsAny(v[0], "?#%,") || u.Path != "" && !cleanPath(u.Path) {
			return fmt.Errorf("%s is not a plain URL", HeaderTarget)
		}
		r.To.Networks = append(r.To.Networks, NetworkOf(u.Hostname()))
		r.Prefix = strings.TrimSuffix(u.Path, "/")
		r.URL.Host = u.Host
		r.URL.Path = r.Prefix + r.Path
	}
	if v := h[HeaderOrigin]; v != nil {
		id, _, _ := strings.Cut(v[0], ";")
		plmn, err := ParsePLMN(strings.TrimSpace(id))
		if err != nil || strings.Contains(v[0], ",") {
			return fmt.Errorf("%s does not name one PLMN", HeaderOrigin)
		}
		r.From.PLMNs = append(r.From.PLMNs, plmn)
	}
	if v := h["Authorization"]; v != nil {
		if err := r.parseToken(v[0]); err != nil {
			return fmt.Errorf("access token: %w", err)
		}
	}
	return r.parseDiscovery(h)
}

// parseDiscovery reads the headers of delegated discovery. Their values may be percent-encoded.
func (r *Request) parseDiscovery(h http.Header) error {
	var parameters []element
	for header, values := range h {
		name, ok := strings.CutPrefix(header, headerDiscovery)
		if !ok {
			continue
		}
		r.delegated = h[HeaderTarget] == nil
		if all := name + "=" + strings.Join(values, ","); strings.Contains(all, "&") || !cleanQuery(all) {
			return errors.New("a header for delegated discovery has a separator of queries")
		}
		if !discover.query[fold(name)] {
			r.unlisted = fmt.Sprintf("the header %.60q", header)
		}
		f, known := formFields[fold(name)]
		if !known {
			continue
		}
		value, err := url.PathUnescape(values[0])
		if err != nil || len(values) > 1 {
			return fmt.Errorf("the header %s is malformed or occurs twice", header)
		}
		parameters = append(parameters, element{f.name, []byte(value)})
	}
	if err := r.take("header", formFields, parameters); err != nil {
		return err
	}
	if !r.delegated {
		r.unlisted = "" // RemoveRouting removes the headers.
	}
	return nil
}

// parseToken reads the claims of an access token (3GPP TS 29.510 clause 6.3.5.2.4). The producer checks its signature.
func (r *Request) parseToken(authorization string) error {
	scheme, token, _ := strings.Cut(authorization, " ")
	parts := strings.Split(token, ".")
	if !strings.EqualFold(scheme, "Bearer") || len(parts) != 3 {
		return errors.New("it is not a bearer token in the JWS compact serialization")
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return errors.New("its payload is not base64url")
	}
	claims, err := parseObject(payload)
	if err != nil {
		return err
	}
	return r.take("token", tokenFields, claims)
}

// parseForm reads a query or a form.
func (r *Request) parseForm(place, text string) error {
	if text == "" {
		return nil
	}
	values, err := url.ParseQuery(text)
	if err != nil || strings.Contains(text, "#") {
		return errors.New("it is not URL-encoded")
	}
	var parameters []element
	for name, list := range values {
		if strings.ContainsFunc(name, func(r rune) bool {
			return r <= ' ' || r > '~' || strings.ContainsRune("[&=%", r)
		}) {
			return errors.New("a parameter's name has an unusual character")
		}
		r.admit(place, name)
		f, known := formFields[fold(name)]
		if !known {
			continue
		}
		if len(list) > 1 && f.name != "requesterPlmnList" { // the only list that is sent as a repeated parameter
			return fmt.Errorf("%s occurs twice", f.name)
		}
		for _, value := range list {
			parameters = append(parameters, element{name, []byte(value)})
		}
	}
	return r.take(place, formFields, parameters)
}

func (r *Request) parseBody(contentType string, body []byte) error {
	if len(body) == 0 {
		return nil
	}
	if r.Path == "/oauth2/token" && !startsWith(body, '{') {
		if media, _, _ := parseMediaType(contentType); media == "application/x-www-form-urlencoded" {
			return r.parseForm("body", string(body))
		}
	}
	document, err := documentOf(contentType, body)
	if err != nil {
		return err
	}
	members, err := parseJSON(document)
	switch {
	case err != nil:
		return err
	case !startsWith(document, '{'):
		return r.parsePatch(members)
	}
	for _, m := range members {
		r.admit("body", m.name)
	}
	if r.Kind == Handshake {
		return r.take("body", handshakeFields, members)
	}
	if err := r.take("body", bodyFields, members); err != nil {
		return err
	}
	r.releasing = r.releasing &&
		!slices.ContainsFunc(members, func(e element) bool { return !slices.Contains(releaseMembers, e.name) })
	return nil
}

// parsePatch reads a JSON Patch. It may only prolong a subscription (3GPP TS 29.510 clause 5.2.2.5.6).
func (r *Request) parsePatch(items []element) error {
	if r.operation.path != subscriptionsPath+"/*" {
		r.unsupported = "a body that is not a JSON object"
	}
	for _, item := range items {
		values, err := members(item.value, "op", "path", "value")
		if err != nil || string(values[1]) != `"/validityTime"` {
			r.unsupported = "a patch of anything but /validityTime"
		}
	}
	return nil
}

// documentOf returns the JSON in a body.
func documentOf(contentType string, body []byte) ([]byte, error) {
	if contentType == "application/json" {
		return body, nil
	}
	media, parameters, err := parseMediaType(contentType)
	switch {
	case err != nil:
		return nil, err
	case isJSON(media):
		return body, nil
	case media == "multipart/related":
		return parseMultipart(parameters, body)
	}
	return nil, errors.New("its content type is not supported on this path")
}

func parseMediaType(text string) (media string, parameters map[string]string, err error) {
	media, parameters, err = mime.ParseMediaType(text)
	// RFC 2231's "boundary*" could name a second boundary, and so could the value of another parameter.
	packed := strings.ToLower(strings.Join(strings.Fields(text), ""))
	if err != nil || strings.Contains(text, "*") || strings.Count(packed, "boundary=") > 1 {
		return "", nil, errors.New("its content type is missing or malformed")
	}
	if charset, ok := parameters["charset"]; ok && !strings.EqualFold(charset, "utf-8") {
		return "", nil, errors.New("its character set is not UTF-8")
	}
	return media, parameters, nil
}

func isJSON(media string) bool {
	return media == "application/json" || strings.HasPrefix(media, "application/") && strings.HasSuffix(media, "+json")
}

// parseMultipart returns a JSON part that is followed by binary parts (3GPP TS 29.500 clause 6.1.2.4).
func parseMultipart(parameters map[string]string, body []byte) (root []byte, _ error) {
	// Some receivers take the boundary from the first line, and would find other parts in a preamble.
	first, _, _ := bytes.Cut(bytes.TrimLeft(body, "\r\n"), []byte("\r\n"))
	if string(first) != "--"+parameters["boundary"] {
		return nil, errors.New("it does not start with its multipart boundary")
	}
	reader := multipart.NewReader(bytes.NewReader(body), parameters["boundary"])
	for n := 0; ; n++ {
		part, err := reader.NextRawPart()
		// A lenient parser would also find parts at delimiters that this one skips.
		if err == io.EOF && n > 0 && bytes.Count(body, []byte("--"+parameters["boundary"])) == n+1 {
			return root, nil
		}
		if err != nil {
			return nil, errors.New("the multipart structure is broken")
		}
		data, err := io.ReadAll(part)
		if err != nil || len(part.Header["Content-Type"]) != 1 {
			return nil, errors.New("the multipart structure is broken")
		}
		// Some receivers search the whole header for a media type, including its parameters.
		contentType := strings.ToLower(part.Header.Get("Content-Type"))
		media, _, err := parseMediaType(contentType)
		if err != nil {
			return nil, err
		}
		start, named := parameters["start"]
		switch encoding := part.Header.Get("Content-Transfer-Encoding"); {
		case encoding != "" && encoding != "binary" && encoding != "8bit" || part.Header.Get("Content-Encoding") != "":
			return nil, errors.New("an encoded part is not supported")
		case n > 0 && (strings.Contains(contentType, "json") || strings.Contains(contentType, "multipart/")):
			return nil, errors.New("only the first part may be JSON")
		case n > 0:
			continue
		case !isJSON(media) || named && strings.Trim(start, "<>") != strings.Trim(part.Header.Get("Content-Id"), "<>"):
			return nil, errors.New("the first part must be the JSON root")
		}
		root = data
	}
}
