package esim

import (
	"encoding/hex"
	"fmt"
	"strings"
)

// NameHelp describes the names that Open takes, for the help of a flag.
const NameHelp = "a software card's file, at:DEVICE for a modem, or pcsc:[READER]"

// Open connects to the card with one of these names:
//
//	alice.card, file:alice.card   a software card
//	at:/dev/ttyUSB2               the card in a modem, through AT+CSIM
//	pcsc:, pcsc:Omnikey           the card in the first PC/SC reader whose name contains the text
//
// A name with a prefix may end with [Options] in hexadecimal, as in
// at:/dev/ttyUSB2?aid=A0000005590010&key=02&public-key=05. PC/SC needs a build with the tag pcsc.
func Open(name string) (*Card, error) { return open(name, false) }

// Create is like Open, but a software card's file need not exist. It is created when the card generates a key.
func Create(name string) (*Card, error) { return open(name, true) }

func open(name string, create bool) (*Card, error) {
	scheme, address, options, err := parseName(name)
	if err != nil {
		return nil, err
	}
	var t Transport
	switch scheme {
	case "at":
		t, err = openModem(address)
	case "pcsc":
		t, err = openReader(address)
	default:
		t, err = openSoftCard(address, create)
	}
	if err != nil {
		return nil, fmt.Errorf("opening the card: %w", err)
	}
	return Connect(t, options)
}

func parseName(name string) (scheme, address string, o Options, err error) {
	scheme, address, found := strings.Cut(name, ":")
	query := ""
	if found && (scheme == "file" || scheme == "at" || scheme == "pcsc") {
		address, query, _ = strings.Cut(address, "?")
	} else {
		scheme, address = "file", name
	}
	if address == "" && scheme != "pcsc" {
		return "", "", o, fmt.Errorf("%q does not name a card; want %s", name, NameHelp)
	}
	fields := map[string]*[]byte{"aid": &o.AID, "key": &o.KeyID, "public-key": &o.PublicKeyID}
	for option := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		key, text, _ := strings.Cut(option, "=")
		value, err := hex.DecodeString(text)
		if fields[key] == nil || err != nil || len(value) == 0 {
			return "", "", o, fmt.Errorf("%q is not a card option; want aid, key or public-key with a hexadecimal value", option)
		}
		*fields[key] = value
	}
	return scheme, address, o, nil
}
