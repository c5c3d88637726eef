package slicing

import (
	"bytes"
	"encoding/base64"
	"net/http"
	"strings"
	"testing"
)

// In the cases, $1 stands for the linked slice 1 and $2 for the slice 2. An empty result means that Filter must fail.
var filtered = map[string]struct{ body, want string }{
	"nothing to remove": {`{"b": 1.0, "a": [$1], "c": [], "d": {}}`, `{"b": 1.0, "a": [$1], "c": [], "d": {}}`},
	"profiles": {`{"nfInstances":[{"sNssais":[$1,$2],"nsiList":["7"],"allowedNssais":[$2]},{"sNssais":[$2]},` +
		`{"fqdn":"a"}],"numNfInstComplete":3}`,
		`{"nfInstances":[{"sNssais":[$1]},{"fqdn":"a"}]}`},
	"only in smfInfoList": {
		`{"nfInstances":[{"smfInfoList":{"1":{"sNssaiSmfInfoList":[{"sNssai":$2}],"pgwFqdn":"a"}},"fqdn":"b"}]}`,
		`{"nfInstances":[]}`,
	},
	"one service": {`{"nfServiceList":{"a":{"sNssais":[$1]},"b":{"sNssais":[$2],"fqdn":"b"}}}`,
		`{"nfServiceList":{"a":{"sNssais":[$1]}}}`},
	"wildcard": {`{"sNssais":[{"sst":1,"wildcardSd":true},{"sst":1,"sd":"000002","sdRanges":[{}]}]}`,
		`{"sNssais":[$1]}`},
	"subscribed slices": {
		`{"nssai":{"defaultSingleNssais":[$2],"singleNssais":[$1,$2],"additionalSnssaiData":{"1":{},"2":{}}}}`,
		`{"nssai":{"additionalSnssaiData":{"1":{}},"defaultSingleNssais":[],"singleNssais":[$1]}}`,
	},
	"SMF selection data": {`{"subscribedSnssaiInfos":{"2":{"dnnInfos":[{"dnn":"a"}]}}}`, `{}`},
	"sessions": {`{"pduSessions":{"5":{"singleNssai":$2,"dnn":"a"},"6":{"singleNssai":$1}}}`,
		`{"pduSessions":{"6":{"singleNssai":$1}}}`},
	"list of data": {`[{"singleNssai":$2}]`, `[]`},
	"notification": {`{"event":"NF_REGISTERED","nfProfile":{"sNssais":[$2]}}`, ``},
	"changes": {
		`{"changes":[{"op":"ADD","path":"/sNssais/0/sd","newValue":"a"},{"op":"ADD","path":"/subscribedSnssaiInfos",` +
			`"newValue":{"2":{}}},` +
			`{"op":"REPLACE","path":"/load","origValue":1,"newValue":2}]}`,
		`{"changes":[{"newValue":2,"op":"REPLACE","path":"/load"}]}`,
	},
	"other functions": {`{"nfInstances":[{"nfType":"UDR","sNssais":[$1]},{"nfType":"SMF"}]}`,
		`{"nfInstances":[{"nfType":"SMF"}]}`},
	"linked token":    {tokenAnswer(`{"sst":1}`), tokenAnswer(`{"sst":1}`)},
	"broader token":   {tokenAnswer(`{"sst":1},{"sst":2}`), ``},
	"second document": {`{} {"sNssai":$2}`, ``},
}

var slicesIn = strings.NewReplacer("$1", `{"sst":1}`, "$2", `{"sst":2}`).Replace

func tokenAnswer(list string) string {
	return `{"access_token":"e30.` + base64.RawURLEncoding.EncodeToString([]byte(`{"producerSnssaiList":[`+list+`]}`)) +
		`.c2ln"}`
}

func onlyOne(s Slice) bool { return s == "1" }

func TestFilter(t *testing.T) {
	parts := func(root string) string { return strings.Replace(rootPart, video, root, 1) + nasPart + "--b--\r\n" }
	for name, c := range filtered {
		for contentType, wrap := range map[string]func(string) string{
			"application/json":              strings.Clone,
			"multipart/related; boundary=b": parts,
		} {
			got, err := Filter(http.Header{"Content-Type": {contentType}}, []byte(wrap(slicesIn(c.body))), nil, onlyOne)
			if (err != nil) != (c.want == "") || err == nil && string(got) != wrap(slicesIn(c.want)) {
				t.Errorf("%s, as %s: got %s and the error %v", name, contentType, got, err)
			}
		}
	}
	twice := []byte(`{"fqdn":"a.5gc.mnc001.mcc001.3gppnetwork.org","fqdn":"b"}`)
	_, err := Filter(http.Header{"Content-Type": {"application/json"}}, twice, []Network{"001-002"}, onlyOne)
	if err == nil {
		t.Error("a partner has hidden a host behind a repeated member")
	}
	h := http.Header{
		"Content-Type":     {"application/json"},
		"Content-Encoding": {"gzip"},
		"3gpp-Sbi-Lci":     {"Load-Metric: 25%; S-NSSAI: 2"},
	}
	if _, err := Filter(h, []byte("{}"), nil, onlyOne); err == nil || h["3gpp-Sbi-Lci"] != nil {
		t.Errorf("a compressed answer gave the error %v and the header %v", err, h)
	}
}

// FuzzFilter checks that a second pass finds nothing more to remove.
func FuzzFilter(f *testing.F) {
	for _, c := range filtered {
		f.Add([]byte(slicesIn(c.body)))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		h := http.Header{"Content-Type": {"application/json"}}
		once, err := Filter(h, body, nil, onlyOne)
		if err != nil {
			return
		}
		if twice, err := Filter(h, once, nil, onlyOne); err != nil || !bytes.Equal(once, twice) {
			t.Errorf("the first pass left %s, and the second %s (%v)", once, twice, err)
		}
	})
}
