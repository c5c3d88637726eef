package esim

import (
	"crypto"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// NameHelp describes the names that Open takes, for the help of a flag.
const NameHelp = "a software card's file, at:DEVICE for a modem, or pcsc:[READER]"

// Open returns the key on the card with one of these names:
//
//	alice.card, file:alice.card   a software card
//	at:/dev/ttyUSB2               the card in a modem
//	pcsc:, pcsc:Omnikey           the card in the first PC/SC reader whose name contains the text
//
// A name with a prefix may end with ids in hexadecimal, as in at:/dev/ttyUSB2?aid=A0000005590010&key=01. These are the
// defaults for the applet and for the private key. The public key's id, as in public-key=02, only saves one signature.
// PC/SC needs a build with the tag pcsc.
//
// The key signs SHA-256 digests, and is safe for concurrent use. Unless the name is malformed, an error has the code
// reason.CardUnreachable, reason.CardHasNoKey or reason.CardKeyUnusable.
func Open(name string) (crypto.Signer, error) {
	k, _, err := open(name, false)
	return k, err
}

// OpenOrGenerate is like [Open], but generates the key if the card says that its slot is empty. It never replaces a
// key. A software card's file need not exist.
func OpenOrGenerate(name string) (_ crypto.Signer, generated bool, _ error) { return open(name, true) }

// NewSoftKey returns the key of a new software card in memory.
func NewSoftKey() (crypto.Signer, error) {
	card := newSoftCard()
	k := &key{options: defaultOptions(), connect: func() (transport, error) { return card, nil }}
	if _, err := k.load(true); err != nil {
		return nil, err
	}
	return k, nil
}

func open(name string, mayGenerate bool) (crypto.Signer, bool, error) {
	scheme, address, o, err := parseName(name)
	if err != nil {
		return nil, false, err
	}
	k := &key{options: o}
	k.connect = func() (transport, error) {
		switch scheme {
		case "at":
			return openModem(address)
		case "pcsc":
			return openReader(address)
		}
		return openSoftCard(address, mayGenerate)
	}
	generated, err := k.load(mayGenerate)
	if err != nil {
		return nil, false, err
	}
	return k, generated, nil
}

func parseName(name string) (scheme, address string, o options, err error) {
	scheme, address, found := strings.Cut(name, ":")
	scheme = strings.ToLower(scheme)
	query := ""
	if found && (scheme == "file" || scheme == "at" || scheme == "pcsc") {
		address, query, _ = strings.Cut(address, "?")
	} else {
		scheme = "file"
		address = name
	}
	if address == "" && scheme != "pcsc" {
		return "", "", o, fmt.Errorf("%q does not name a card; want %s", name, NameHelp)
	}
	o = defaultOptions()
	fields := map[string]*[]byte{"aid": &o.aid, "key": &o.keyID, "public-key": &o.publicKeyID}
	for option := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		key, text, _ := strings.Cut(option, "=")
		value, err := hex.DecodeString(text)
		if fields[key] == nil || err != nil || len(value) == 0 {
			return "", "", o, fmt.Errorf("%q is not a card option; want aid, key or public-key with a hexadecimal value", option)
		}
		*fields[key] = value
	}
	if len(o.aid) > 16 || len(o.keyID) > 20 || len(o.publicKeyID) > 20 {
		return "", "", o, errors.New("an applet's id has at most 16 bytes, and a key's id at most 20")
	}
	return scheme, address, o, nil
}
