package ledger_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
)

func TestCheckPeerAddress(t *testing.T) {
	for address, valid := range map[string]bool{
		"node.example:8441": true, "192.0.2.1:1": true, "[2001:db8::1]:65535": true, "localhost:8441": true,
		"": false, "node.example": false, ":8441": false, "node.example:0": false, "node.example:65536": false,
		"node.example:https": false, "0.0.0.0:8441": false, "[::]:8441": false, "[::ffff:0.0.0.0]:8441": false,
		"224.0.0.1:8441": false, "[fe80::1%eth0]:8441": false, "a\nb:8441": false, "a/b:8441": false,
		strings.Repeat("a", 254) + ":1": false, "a:" + strings.Repeat("0", 9) + "1": false,
	} {
		if err := ledger.CheckPeerAddress(address); (err == nil) != valid {
			t.Errorf("%q: got %v, want valid = %v", address, err, valid)
		}
	}
}

func TestCheckClientURL(t *testing.T) {
	for url, valid := range map[string]bool{
		"http://node.example:8440": true, "https://[2001:db8::1]:443": true,
		"node.example:8440": false, "https://node.example": false, "file://node.example:1": false,
		"http://user@node.example:1": false, "http://node.example:1@inside:1": false, "http://node.example:1/": false,
		"http://node.example:1/admin": false, "http://inside/admin?:1": false, "http://inside#:1": false,
		"http://0.0.0.0:1": false, "http://[fe80::1%25eth0]:1": false,
	} {
		a := ledger.Announcement{Member: "a", Address: "a:1", URL: url}
		if err := a.Check(); (err == nil) != valid {
			t.Errorf("%q: got %v, want valid = %v", url, err, valid)
		}
	}
}

func TestParseAnnouncements(t *testing.T) {
	of := func(member, address string) ledger.Announcement {
		return ledger.Announcement{Member: member, Address: address, Signature: []byte{1}}
	}
	var many []ledger.Announcement
	for i := range ledger.MaxAnnouncements + 1 {
		many = append(many, of(fmt.Sprintf("m%03d", i), "a:1"))
	}
	large := of("a", "a:1")
	large.Signature = make([]byte, ledger.MaxAnnouncementBytes)
	for name, c := range map[string]struct {
		list  []ledger.Announcement
		valid bool
	}{
		"empty":           {nil, true},
		"full":            {many[1:], true},
		"too many":        {many, false},
		"too large":       {[]ledger.Announcement{large}, false},
		"a member twice":  {[]ledger.Announcement{of("a", "a:1"), of("a", "a:2")}, false},
		"unsorted":        {[]ledger.Announcement{of("b", "a:1"), of("a", "a:2")}, false},
		"invalid name":    {[]ledger.Announcement{of("A", "a:1")}, false},
		"invalid address": {[]ledger.Announcement{of("a", "a")}, false},
	} {
		got, err := ledger.ParseAnnouncements(ledger.EncodeAnnouncements(c.list))
		if (err == nil) != c.valid || c.valid && len(got) != len(c.list) {
			t.Errorf("%s: got %d announcements, %v", name, len(got), err)
		}
	}
}

func FuzzParseAnnouncements(f *testing.F) {
	seed(f, ledger.EncodeAnnouncements([]ledger.Announcement{
		{Member: "ca-a", Address: "a.example:8441", Time: 1, Signature: make([]byte, 64)},
	}))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if list, err := ledger.ParseAnnouncements(raw); err == nil {
			sameBytes(t, ledger.Encode(list), raw)
		}
	})
}
