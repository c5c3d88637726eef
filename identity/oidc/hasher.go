package oidc

import (
	"crypto/aes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
)

// A hasher derives values from the one secret of the provider that never changes. It hides phone numbers and addresses
// in the database, and derives pairwise identifiers.
type hasher struct {
	key []byte
}

// sum returns the keyed hash of a text. Each use starts its texts with a word of its own, apart from numbers and
// addresses.
func (h *hasher) sum(text string) string { return keyedHash(h.key, text) }

// target returns the name under which requests for a phone number wait. Sending a request does not look the number up,
// so neither the response nor its timing can depend on whether the number belongs to a subscriber.
func (h *hasher) target(number string) string { return h.sum(number) }

// sessionID returns the claim sid: the id of a session, encrypted with a key of the recipient's own. Two apps
// therefore cannot link a person by it.
func (h *hasher) sessionID(browser, recipient string) string {
	return h.cryptSessionID(browser, recipient, true)
}

// browserID is the inverse of sessionID.
func (h *hasher) browserID(sid, recipient string) string {
	return h.cryptSessionID(sid, recipient, false)
}

func (h *hasher) cryptSessionID(id, recipient string, encrypt bool) string {
	block, err := hex.DecodeString(id)
	if err != nil || len(block) != aes.BlockSize {
		return ""
	}
	cipher, _ := aes.NewCipher(digest(h.sum("sid " + recipient))) // The key has 32 bytes.
	if encrypt {
		cipher.Encrypt(block, block)
	} else {
		cipher.Decrypt(block, block)
	}
	return hex.EncodeToString(block)
}

// numberSalt returns the salt of this holder's statements. It needs no record, so it outlasts the person's return.
func (h *hasher) numberSalt(number, did string) string {
	return h.sum("salt " + number + " " + did)
}

// approvalToken returns the end of the link to a backchannel request. The session's id is not enough, because the app
// knows it. The page shows what the number's owner has declined, which would tell the app that they are its user.
func (h *hasher) approvalToken(id string) string {
	return id + h.sum("approval " + id)[:22]
}

// onboardingToken returns the token of a session's link. It starts with the number, which the database must not have.
func (h *hasher) onboardingToken(s *session, number string) string {
	mac := h.sum("onboarding " + s.id + " " + number + " " + s.AskedAt.UTC().Format("20060102150405"))
	return number[1:] + "-" + mac[:22]
}

// portingLinkID names the row that has the expiry of a number's newest link.
func (h *hasher) portingLinkID(number string) []byte {
	return digest(h.sum("porting link " + number))
}

func keyedHash(key []byte, text string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}
