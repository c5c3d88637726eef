package node

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

func TestPeerBuilds(t *testing.T) {
	sender, receiver, header := newPeerBuilds(), newPeerBuilds(), http.Header{}
	sender.own.Name = "0.2.0-rc.1+0123456789ab+modified"
	sender.announce(header)
	receiver.note("ca-b", header)
	want := wire.Build{Name: sender.own.Name, ProtocolVersion: ledger.NewestProtocolVersion}
	if got := receiver.reported("ca-a"); got["ca-b"] != want || got["ca-a"] != receiver.own {
		t.Errorf("the builds are %v", got)
	}

	// A bad name must not hide the protocol version, on which the members base their vote.
	want.Name = ""
	for _, name := range []string{"", strings.Repeat("1", maxBuildName+1), "\x1b[2J", "<b>", "0.1.0 is unsafe", "é"} {
		header.Set(headerBuild, name)
		receiver.note("ca-b", header)
		if got := receiver.reported("ca-a")["ca-b"]; got != want {
			t.Errorf("the name %q gives %v", name, got)
		}
	}
	header.Set(headerProtocolVersion, "new")
	receiver.note("ca-b", header)
	if got, ok := receiver.reported("ca-a")["ca-b"]; ok {
		t.Errorf("an invalid version gives %v", got)
	}
}

func FuzzPeerBuild(f *testing.F) {
	f.Add("1", "0.1.0+0123456789ab")
	f.Add("-1", "a\nb")
	harmless := regexp.MustCompile(`^[0-9a-z.+-]{0,64}$`)
	f.Fuzz(func(t *testing.T, version, name string) {
		b := newPeerBuilds()
		b.note("ca-b", http.Header{headerProtocolVersion: {version}, headerBuild: {name}})
		if got := b.reported("ca-a")["ca-b"]; !harmless.MatchString(got.Name) {
			t.Errorf("the node reports %q", got.Name)
		}
	})
}
