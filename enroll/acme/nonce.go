package acme

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// A nonce is its creation time (8 bytes), 12 random bytes and a MAC of both (16 bytes). Creating one needs no write,
// and any instance can check it. The database records only the nonces that have been used.
const (
	nonceBodySize = 20
	nonceMACSize  = 16
	nonceLifetime = 10 * time.Minute
	// maxClockSkew is how far the clocks of two instances may differ. A used nonce is kept this much longer.
	maxClockSkew = 10 * time.Minute
)

// nonceTime encodes a time so that byte order is time order.
func nonceTime(t time.Time) []byte { return binary.BigEndian.AppendUint64(nil, uint64(t.UnixMilli())) }

func (s *Server) nonceMAC(body []byte) []byte {
	mac := hmac.New(sha256.New, s.nonceKey)
	mac.Write(body)
	return mac.Sum(nil)[:nonceMACSize]
}

func (s *Server) newNonce() string {
	body := make([]byte, nonceBodySize)
	n := copy(body, nonceTime(s.now()))
	rand.Read(body[n:])
	return encode(append(body, s.nonceMAC(body)...))
}

// checkNonce returns the part of a valid nonce that useNonce records.
func (s *Server) checkNonce(nonce string) ([]byte, error) {
	raw, err := decode(nonce)
	if err != nil || len(raw) != nonceBodySize+nonceMACSize ||
		!hmac.Equal(raw[nonceBodySize:], s.nonceMAC(raw[:nonceBodySize])) {
		return nil, refuse(reason.RequestReplayed, "the request has no nonce from this service")
	}
	if created := time.UnixMilli(int64(binary.BigEndian.Uint64(raw))); s.now().Sub(created) > nonceLifetime {
		return nil, refuse(reason.RequestReplayed, "the nonce has expired")
	}
	return raw[:nonceBodySize], nil
}

// useNonce accepts a request's nonce once. It returns after the use is durable, so that a restart does not allow a
// replay.
func (s *Server) useNonce(ctx context.Context, r *request) error {
	fresh, err := s.db.insertNonce(ctx, r.nonce)
	if err == nil && !fresh {
		return refuse(reason.RequestReplayed, "the nonce has been used before")
	}
	return err
}

func (s *Server) serveNonce(w http.ResponseWriter, r *http.Request) error {
	w.Header().Set("Replay-Nonce", s.newNonce())
	if r.Method != http.MethodHead {
		w.WriteHeader(http.StatusNoContent)
	}
	return nil
}
