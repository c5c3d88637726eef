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

// A Kind is a class of requests that has a rule of its own.
type Kind int

const (
	Ordinary  Kind = iota
	Creation       // creates a PDU session, and must name a slice
	Release        // releases a PDU session
	Handshake      // belongs to N32-c, which every link permits
	Teardown       // ends N32 by negotiating the capability NONE (3GPP TS 29.573 clause 5.2.2)
)

// n32c reports whether the request is for the SEPP itself.
func (k Kind) n32c() bool { return k == Handshake || k == Teardown }

// A Request holds what an HTTP request on N32 says about networks and slices. None of it is verified.
type Request struct {
	Outbound bool // the request goes to the peer; ParseRequest leaves it false
	Kind     Kind
	Path     string
	Prefix   string // the path in 3gpp-Sbi-Target-apiRoot, which the SEPP puts in front of Path

	From, To    Claims  // about the sender's and the receiver's network
	Offered     []PLMN  // the PLMNs that the sender represents in N32-c
	Slices      []Slice // named in the query or the body
	TokenSlices []Slice // named in the access token

	capabilities []string
	sessionSlice bool // the body has the member sNssai
}

// Claims are the places in which a request names one side, by PLMN id or by host name.
type Claims struct {
	PLMNs    []PLMN
	Networks []Network // 3gpp-Sbi-Target-apiRoot comes after the authority
}

// ParseRequest reads a request whose body has been read already. It refuses anything that the receiver might read
// differently, with reason.SBIMalformed or reason.SBITooLarge. Its errors quote no subscriber's identity.
func ParseRequest(h *http.Request, body []byte) (*Request, error) {
	if len(body) > MaxBody {
		return nil, reason.New(reason.SBITooLarge, "the body has more than %d bytes", MaxBody)
	}
	r := &Request{Path: h.URL.Path}
	if err := r.parse(h, body); err != nil {
		return nil, reason.New(reason.SBIMalformed, "%v", err)
	}
	return r, nil
}

func (r *Request) parse(h *http.Request, body []byte) error {
	if !cleanPath(r.Path) || h.URL.RawPath != "" && strings.Count(h.URL.RawPath, "/") != strings.Count(r.Path, "/") {
		return errors.New("the path is not in its simplest form")
	}
	r.Kind = kindOf(h.Method, r.Path)
	if network := NetworkOf((&url.URL{Host: h.Host}).Hostname()); network != "" {
		r.To.Networks = append(r.To.Networks, network)
	} else if strings.Contains(strings.ToLower(h.Host), "3gppnetwork") {
		return errors.New("the authority does not name one network")
	}
	if err := r.parseHeader(h.Header); err != nil {
		return err
	}
	if err := r.parseForm(h.URL.RawQuery); err != nil {
		return fmt.Errorf("query: %w", err)
	}
	if err := r.parseBody(h.Header.Get("Content-Type"), body); err != nil {
		return fmt.Errorf("body: %w", err)
	}
	if r.Kind == Handshake && path.Base(r.Path) == "exchange-capability" && len(r.capabilities) == 1 && r.capabilities[0] == "NONE" {
		r.Kind = Teardown
	}
	return nil
}

// cleanPath reports whether a decoded path is absolute, and has nothing that a server might remove or decode again.
func cleanPath(p string) bool {
	odd := func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`\;%?#`, r) }
	return strings.HasPrefix(p, "/") && path.Clean(p) == p && !strings.ContainsFunc(p, odd)
}

// kindOf classifies a request by 3GPP TS 29.502 clause 6.1.3 and TS 29.573 clause 6.1. It is generous in what it calls
// a creation and strict in what it calls a release, because a release has more rights.
func kindOf(method, p string) Kind {
	sessions := func(name string) bool { return name == "pdu-sessions" || name == "sm-contexts" }
	segments := strings.Split(p[1:], "/")
	switch n := len(segments); {
	case sessions(strings.ToLower(segments[n-1])):
		return Creation
	case segments[0] == "n32c-handshake":
		return Handshake
	case method == http.MethodPost && n == 5 && segments[0] == "nsmf-pdusession" && sessions(segments[2]) && segments[4] == "release":
		return Release
	}
	return Ordinary
}

func (r *Request) parseHeader(h http.Header) error {
	for _, name := range []string{HeaderTarget, HeaderOrigin, "Authorization", "Content-Type", "Content-Encoding"} {
		if len(h[name]) > 1 {
			return fmt.Errorf("the header %s occurs twice", name)
		}
	}
	if h["Connection"] != nil { // a proxy would remove the headers that it lists
		return errors.New("HTTP/2 does not allow the header Connection")
	}
	if v := h["Content-Encoding"]; v != nil && v[0] != "identity" {
		return errors.New("a compressed body is not supported")
	}
	if v := h[HeaderTarget]; v != nil {
		u, err := url.Parse(v[0])
		if err != nil || u.User != nil || strings.ContainsAny(v[0], "?#%,") || u.Path != "" && !cleanPath(u.Path) {
			return fmt.Errorf("%s is not a plain URL", HeaderTarget)
		}
		r.To.Networks = append(r.To.Networks, NetworkOf(u.Hostname()))
		r.Prefix = strings.TrimSuffix(u.Path, "/")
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
	return r.take(formFields, parameters)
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
	return r.take(tokenFields, claims)
}

// parseForm reads a query or a form.
func (r *Request) parseForm(text string) error {
	if text == "" {
		return nil
	}
	values, err := url.ParseQuery(text)
	if err != nil || strings.Contains(text, "#") {
		return errors.New("it is not URL-encoded")
	}
	var parameters []element
	for name, list := range values {
		if strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' || r == '[' }) {
			return errors.New("a parameter's name has an unusual character")
		}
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
	return r.take(formFields, parameters)
}

func (r *Request) parseBody(contentType string, body []byte) error {
	if len(body) == 0 {
		return nil
	}
	media, parameters, err := parseMediaType(contentType)
	switch {
	case err != nil:
		return err
	case isJSON(media):
		return r.parseDocument(body)
	case media == "multipart/related":
		return r.parseMultipart(parameters, body)
	case media == "application/x-www-form-urlencoded" && strings.HasSuffix(r.Path, "/oauth2/token") && !startsWith(body, '{'):
		return r.parseForm(string(body))
	}
	return errors.New("its content type is not supported on this path")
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
	return media == "application/json" || strings.HasSuffix(media, "+json")
}

func (r *Request) parseDocument(data []byte) error {
	members, err := parseJSON(data)
	if err != nil {
		return err
	}
	if r.Kind == Handshake {
		return r.take(handshakeFields, members)
	}
	return r.take(bodyFields, members)
}

// parseMultipart reads a JSON part that is followed by binary parts (3GPP TS 29.500 clause 6.1.2.4).
func (r *Request) parseMultipart(parameters map[string]string, body []byte) error {
	// Some receivers take the boundary from the first line, and would find other parts in a preamble.
	first, _, _ := bytes.Cut(bytes.TrimLeft(body, "\r\n"), []byte("\r\n"))
	if string(first) != "--"+parameters["boundary"] {
		return errors.New("it does not start with its multipart boundary")
	}
	reader := multipart.NewReader(bytes.NewReader(body), parameters["boundary"])
	for n := 0; ; n++ {
		part, err := reader.NextRawPart()
		// A lenient parser would also find parts at delimiters that this one skips.
		if err == io.EOF && n > 0 && bytes.Count(body, []byte("--"+parameters["boundary"])) == n+1 {
			return nil
		}
		var data []byte
		if err == nil {
			data, err = io.ReadAll(part)
		}
		if err != nil || len(part.Header["Content-Type"]) != 1 {
			return errors.New("the multipart structure is broken")
		}
		// Some receivers search the whole header for a media type, including its parameters.
		contentType := strings.ToLower(part.Header.Get("Content-Type"))
		media, _, err := parseMediaType(contentType)
		start, named := parameters["start"]
		switch encoding := part.Header.Get("Content-Transfer-Encoding"); {
		case err != nil:
			return err
		case encoding != "" && encoding != "binary" && encoding != "8bit" || part.Header.Get("Content-Encoding") != "":
			return errors.New("an encoded part is not supported")
		case n > 0 && (strings.Contains(contentType, "json") || strings.Contains(contentType, "multipart/")):
			return errors.New("only the first part may be JSON")
		case n > 0:
			continue
		case !isJSON(media) || named && strings.Trim(start, "<>") != strings.Trim(part.Header.Get("Content-Id"), "<>"):
			return errors.New("the first part must be the JSON root")
		}
		if err := r.parseDocument(data); err != nil {
			return err
		}
	}
}
