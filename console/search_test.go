package console

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

func FuzzParseSearch(f *testing.F) {
	for _, seed := range []string{
		"", "ACME-1", "acme-cells/ACME-1", "#17", "99999999999999999999", "did:quorate:q.example:device:acme:A%2F1#key",
		"did:", strings.Repeat("ab", 32), "-----BEGIN CERTIFICATE-----MAA=-----END CERTIFICATE-----",
		"-----BEGIN EC PRIVATE KEY-----", "a\u202eb\xff",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, input string) {
		s, err := parseSearch(input)
		if err != nil {
			if _, ok := reason.CodeOf(err); !ok || strings.Contains(err.Error(), "PRIVATE KEY") {
				t.Fatalf("the error has no reason code, or quotes a key: %v", err)
			}
			return
		}
		if strings.Contains(input, "PRIVATE KEY") || len(s.text) > maxSearchText || view.Clean(s.text) != s.text ||
			len(s.certificate) > ledger.MaxCertificate {
			t.Fatalf("accepted as %+v", s)
		}
		if s.did != nil && (s.certificate != nil || s.text != "") || s.certificate != nil && s.text != "" {
			t.Fatalf("it has several meanings: %+v", s)
		}
		// The search box redirects to the text, and shows a DID again. Both must parse to the same search.
		if again, err := parseSearch(s.text); err != nil || again.text != s.text {
			t.Fatalf("the text %q parses again as %+v, %v", s.text, again, err)
		}
		if s.did != nil {
			if again, err := parseSearch(s.did.String()); err != nil || again.did.String() != s.did.String() {
				t.Fatalf("the DID %s parses again as %+v, %v", s.did, again, err)
			}
		}
	})
}

func TestRefusedSearches(t *testing.T) {
	for input, want := range map[string]reason.Code{
		"-----BEGIN EC PRIVATE KEY-----": reason.SearchPrivateKey,
		"a\u202eb":                       reason.BadSearch,
		strings.Repeat("x", maxSearch+1): reason.BadSearch,
	} {
		_, err := parseSearch(input)
		if code, _ := reason.CodeOf(err); code != want {
			t.Errorf("%.40q: got %v, want %v", input, err, want)
		}
	}
}
