package slicing

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

const (
	sessions = "/nsmf-pdusession/v1/pdu-sessions"
	asJSON   = "Content-Type: application/json"
	asForm   = "Content-Type: application/x-www-form-urlencoded"
	asParts  = "Content-Type: multipart/related; boundary=b"
	plmn01   = `{"mcc":"001","mnc":"01"}`
	plmn03   = `{"mcc":"001","mnc":"03"}`
	video    = `{"sNssai":{"sst":1,"sd":"00000A"}}`
	rootPart = "--b\r\nContent-Type: application/json\r\n\r\n" + video + "\r\n"
	nasPart  = "--b\r\nContent-Type: application/vnd.3gpp.5gnas\r\n\r\n\x2e\x00\xff\r\n"
)

// A message is a POST request, unless its target starts with another method. Its headers are separated by line breaks.
type message struct{ target, headers, body string }

func (m message) parse() (*Request, error) {
	method, target, ok := strings.Cut(m.target, " ")
	if !ok {
		method, target = http.MethodPost, m.target
	}
	u, err := url.ParseRequestURI(target)
	if err != nil {
		return nil, reason.New(reason.SBIMalformed, "net/http refuses the target")
	}
	h := &http.Request{Method: method, URL: u, Host: u.Host, Header: http.Header{}}
	for line := range strings.Lines(m.headers) {
		name, value, _ := strings.Cut(line, ":")
		h.Header.Add(name, strings.TrimSpace(value))
	}
	return ParseRequest(h, []byte(m.body))
}

func bearer(claims string) string {
	return "Authorization: Bearer e30." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".c2ln"
}

// wellFormed maps messages to their kind, senders, slices and token slices.
var wellFormed = map[message]string{
	{sessions, asJSON,
		video}: "2 [] [1-00000a] []",
	{sessions, asParts,
		rootPart + nasPart + "--b--\r\n"}: "2 [] [1-00000a] []",
	{sessions, asJSON,
		`{"s\u004essai":{"sst":1,"sd":"FFFFFF"},"x":[{},[]]}`}: "2 [] [1] []",
	{"/nsmf-pdusession/v1/PDU-Sessions", "",
		""}: "0 [] [] []",
	{sessions + "/5/release", bearer(`{"consumerPlmnId":` + plmn01 + `,"producerSnssaiList":[{"sst":2}]}`),
		""}: "4 [001-01] [] [2]",
	{`GET /nnrf-disc/v1/nf-instances?snssais=[{"sst":1},{"sst":2}]&requester-snssais=[{"sst":9}]`, "",
		""}: "1 [] [1 2] []",
	{"/oauth2/token", asForm,
		"requesterPlmn=" + plmn01 + `&targetSnssaiList=[{"sst":3}]`}: "1 [001-01] [3] []",
	{"/n32c-handshake/v1/exchange-capability", asJSON,
		`{"supportedSecCapabilityList":["NONE"]}`}: "6 [] [] []",
	{"GET /nudm-sdm/v2/nai-a%40b/am-data",
		HeaderOrigin + ": 001-01; src: SEPP-a", ""}: "1 [001-01] [] []",
}

var malformed = map[string]message{
	"dot segment":          {"/nnrf-disc/../nudr-dr/v1", "", ""},
	"encoded dot segment":  {"/nnrf-disc/%2e%2e/nudr-dr", "", ""},
	"encoded twice":        {"/nnrf-disc/%252e%252e/nudr-dr", "", ""},
	"encoded slash":        {"/nnrf-disc%2Fv1", "", ""},
	"trailing slash":       {sessions + "/", asJSON, "{}"},
	"path parameter":       {sessions + ";x", asJSON, "{}"},
	"duplicate key":        {sessions, asJSON, `{"sNssai":{"sst":1},"sNssai":{"sst":2}}`},
	"nested duplicate":     {sessions, asJSON, `{"a":[{"b":1,"B":2}]}`},
	"case variant":         {sessions, asJSON, `{"snssai":{"sst":2}}`},
	"long s":               {sessions, asJSON, `{"ſNssai":{"sst":2}}`},
	"NUL in a key":         {sessions, asJSON, `{"sNssai\u0000":{"sst":2}}`},
	"second document":      {sessions, asJSON, video + video},
	"too deep":             {sessions, asJSON, strings.Repeat("[", 100) + strings.Repeat("]", 100)},
	"wildcard slice":       {sessions, asJSON, `{"sNssai":{"sst":1,"wildcardSd":true}}`},
	"SST as a float":       {sessions, asJSON, `{"sNssai":{"sst":1.0}}`},
	"SST too large":        {sessions, asJSON, `{"sNssai":{"sst":257}}`},
	"null slice":           {sessions, asJSON, `{"sNssai":null}`},
	"no content type":      {sessions, "", video},
	"JSON as a form":       {sessions, asForm, video},
	"UTF-16":               {sessions, asJSON + "; charset=utf-16", video},
	"compressed":           {sessions, asJSON + "\nContent-Encoding: gzip", video},
	"unfinished multipart": {sessions, asParts, rootPart + nasPart},
	"two JSON parts":       {sessions, asParts, rootPart + rootPart + "--b--\r\n"},
	"binary root":          {sessions, asParts, nasPart + rootPart + "--b--\r\n"},
	"part after the end":   {sessions, asParts, rootPart + "--b--\r\n" + rootPart + "--b--\r\n"},
	"parts in a preamble": {sessions, asParts,
		strings.ReplaceAll(rootPart+"--b--\r\n", "--b", "--c") + rootPart + "--b--\r\n"},
	"two boundaries": {sessions, `Content-Type: multipart/related; boundary = b; x="boundary=c"`,
		rootPart + "--b--\r\n"},
	"disguised JSON part": {sessions, asParts,
		rootPart + strings.Replace(rootPart, "application/json", `a/b; x="application/json"`, 1) + "--b--\r\n"},
	"list as the slice":    {sessions, asJSON, `{"sNssai":[]}`},
	"unclear authority":    {"https://a_b.5gc.mnc003.mcc001.3gppnetwork.org" + sessions, asJSON, video},
	"another root":         {sessions, asParts + "; start=n1", rootPart + nasPart + "--b--\r\n"},
	"duplicate parameter":  {`/nnrf-disc/v1/nf-instances?snssais={"sst":1}&snssais={"sst":2}`, "", ""},
	"semicolon in a query": {`/nnrf-disc/v1/nf-instances?a=1;snssais={"sst":2}`, "", ""},
	"garbled PLMN":         {"/oauth2/token", asForm, "requesterPlmn={001 01}"},
	"SD range": {`GET /nnrf-disc/v1/nf-instances?snssais=[{"sst":1,"sd":"000001","sdRanges":[]}]`, "",
		""},
	"selection without a slice":  {`GET /x?slice-info-request-for-pdu-session={}`, "", ""},
	"unclean callback":           {sessions, asJSON, `{"vsmfPduSessionUri":"http://smf/a/../b"}`},
	"second parameter in a name": {"/x?a%26snssai=1", "", ""},
	"parameter in a value": {`GET /nnrf-disc/v1/nf-instances?target-nf-type=UDM&x=1%26target-nf-type=SMF`,
		"", ""},
	"parameter in a header":      {sessions, "3gpp-Sbi-Discovery-dnn: a&target-nf-type=SMF", ""},
	"slice after a bare name":    {`GET /nnrf-disc/v1/nf-instances?x&snssais=[{"sst":1}]`, "", ""},
	"slice after a NUL":          {`GET /nnrf-disc/v1/nf-instances?x=%00&snssais=[{"sst":1}]`, "", ""},
	"slice after a second query": {`GET /nnrf-disc/v1/nf-instances?x=?&snssais=[{"sst":1}]`, "", ""},
	"multipart as JSON":          {sessions, "Content-Type: multipart/related+json", video},
	"two tokens":                 {sessions, bearer("{}") + "\n" + bearer("{}"), ""},
	"opaque token":               {sessions, "Authorization: Bearer abc", ""},
	"user in the target":         {sessions, HeaderTarget + ": https://evil@smf.5gc.mnc002.mcc001.3gppnetwork.org", ""},
}

func TestParseRequest(t *testing.T) {
	for m, want := range wellFormed {
		r, err := m.parse()
		if err != nil {
			t.Errorf("%q: %v", m, err)
		} else if got := fmt.Sprint(r.Kind, r.From.PLMNs, r.Slices, r.TokenSlices); got != want {
			t.Errorf("%q: got %s, want %s", m, got, want)
		}
	}
	for name, m := range malformed {
		_, err := m.parse()
		if code, _ := reason.CodeOf(err); code != reason.SBIMalformed {
			t.Errorf("%s: got %v", name, err)
		}
	}
	_, err := message{sessions, asJSON, video + strings.Repeat(" ", MaxBody)}.parse()
	if code, _ := reason.CodeOf(err); code != reason.SBITooLarge {
		t.Errorf("an oversized body: got %v", err)
	}
}

// FuzzParseRequest checks that a receiver that uses encoding/json finds no slice that the gate has missed.
func FuzzParseRequest(f *testing.F) {
	for m := range wellFormed {
		f.Add(m.target, m.headers, m.body)
	}
	for _, m := range malformed {
		f.Add(m.target, m.headers, m.body)
	}
	f.Fuzz(func(t *testing.T, target, headers, body string) {
		r, err := message{target, headers, body}.parse()
		var seen struct {
			SNssai *struct {
				SST int
				SD  string
			}
		}
		if err != nil || r.Path != sessions || headers != asJSON || json.Unmarshal([]byte(body), &seen) != nil ||
			seen.SNssai == nil {
			return
		}
		slice, _ := ParseSlice(strings.TrimSuffix(fmt.Sprintf("%d-%s", seen.SNssai.SST, seen.SNssai.SD), "-"))
		if !slices.Contains(r.Slices, slice) {
			t.Errorf("the receiver sees the slice %q, and the gate %q", slice, r.Slices)
		}
	})
}
