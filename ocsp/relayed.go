package ocsp

import (
	"net/http"

	"github.com/quorate-pki/quorate/internal/share"
)

// RelayedFor is the HTTP header in which a relay labels the client whose request it passes on. The label is any text,
// of which the first 16 bytes count. The requests with one label get a quarter of the relay's unknown answers and of
// its concurrent proofs. A label can only lower a limit, so the responder need not trust the relay.
const RelayedFor = "Quorate-Relayed-For"

const (
	maxLabel     = 16
	relayedParts = 4 // a relay's share, divided by that of one of its clients
)

// A sender is where a request comes from.
type sender struct {
	remote string // host:port
	label  string // the header RelayedFor, or ""
}

func senderOf(req *http.Request) sender {
	label := req.Header.Get(RelayedFor)
	return sender{remote: req.RemoteAddr, label: label[:min(len(label), maxLabel)]}
}

// relayed identifies the client of a relay. It includes the relay, so that nobody else can use that client's share.
func (s sender) relayed() string { return share.Client(s.remote) + " for " + s.label }
