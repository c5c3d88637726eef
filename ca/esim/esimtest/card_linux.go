package esimtest

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"slices"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// A Trait is one way in which a card or a modem differs from the plainest one.
type Trait string

// The traits of a card. Its private key has the id 01.
const (
	Filled         Trait = "filled"          // it has its key from the start
	PublicApart    Trait = "public-apart"    // the public key has the id 02, and 01 is another key
	NoPublic       Trait = "no-public"       // it has no public key object
	Quiet          Trait = "quiet"           // generating returns no public key
	DER            Trait = "der"             // signatures are in DER
	LongLength     Trait = "long-length"     // a signature's length has two bytes
	Updated        Trait = "63CF"            // the applet reports success with 63CF
	OldStatus      Trait = "9Fxx"            // it announces a response with 9F
	WantsLength    Trait = "6Cxx"            // GET DATA needs the length of its response
	Interindustry  Trait = "class-0x"        // the applet takes only the class 0X, and not 8X
	ResponseClass  Trait = "response-8x"     // GET RESPONSE takes only the class 8X, and not 0X
	LastingSession Trait = "lasting-session" // a signing session stays open until it is closed
	Locked         Trait = "locked"          // it refuses to sign and to read, but not to generate
	Deactivated    Trait = "deactivated"     // it refuses to sign, and reports the same state as for an empty slot
	NoState        Trait = "no-state"        // GET DATA omits the slot's state
	NoGetData      Trait = "no-get-data"     // it refuses GET DATA
)

// State is what a test can see of the card.
type State struct {
	Key         *ecdsa.PrivateKey // nil if the slot is empty
	Generations int               // how often the card has generated a key
	Channels    [4]bool           // the open logical channels
	Signing     bool              // a signing session is open
}

// Idle reports whether no channel and no signing session is open.
func (s State) Idle() bool { return !s.Signing && s.Channels == [4]bool{} }

type card struct {
	traits  []Trait
	state   State
	waiting []byte // for GET RESPONSE; any other command discards it
}

func (c *card) has(t Trait) bool { return slices.Contains(c.traits, t) }

func newKey() *ecdsa.PrivateKey { return testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func object(tag byte, value ...byte) []byte { return append([]byte{tag, byte(len(value))}, value...) }

func publicObject(key *ecdsa.PrivateKey) []byte {
	return object(0x34, object(0x49, object(0x86, testkit.Must(key.PublicKey.Bytes())...)...)...)
}

// openChannel returns the number of a new channel, or 0 if none is free.
func (c *card) openChannel() byte {
	for number := byte(1); number <= 3; number++ {
		if !c.state.Channels[number] {
			c.state.Channels[number] = true
			return number
		}
	}
	return 0
}

// execute returns the response to a command.
func (c *card) execute(apdu []byte) []byte {
	channel, proprietary := apdu[0]&3, apdu[0]&0x80 != 0
	ins, p1, p2 := apdu[1], apdu[2], apdu[3]
	waiting := c.waiting
	c.waiting = nil
	switch {
	case ins == 0x70 && p1 == 0:
		number := c.openChannel()
		if number == 0 {
			return []byte{0x6a, 0x81}
		}
		return []byte{number, 0x90, 0}
	case ins == 0x70:
		c.state.Channels[p2] = false
		return []byte{0x90, 0}
	case !c.state.Channels[channel]:
		return []byte{0x6d, 0}
	case ins == 0xa4:
		return []byte{0x90, 0}
	case ins == 0xc0 && proprietary != c.has(ResponseClass):
		return []byte{0x6e, 0}
	case ins == 0xc0 && waiting == nil:
		return []byte{0x69, 0x85}
	case ins == 0xc0:
		return waiting
	case proprietary == c.has(Interindustry):
		return []byte{0x6e, 0}
	case ins == 0xcb && c.has(WantsLength) && len(apdu) == 5+int(apdu[4]):
		return []byte{0x6c, 8}
	}
	data, ok := c.applet(ins, p1, apdu[5:5+apdu[4]])
	if !ok {
		return []byte{0x69, 0x85}
	}
	success := []byte{0x90, 0}
	if c.has(Updated) {
		success = []byte{0x63, 0xcf}
	}
	if len(data) == 0 {
		return success
	}
	c.waiting = append(data, success...)
	if c.has(OldStatus) {
		return []byte{0x9f, byte(len(data))}
	}
	return []byte{0x61, byte(len(data))}
}

// applet returns the data of the applet's response, or false if it refuses the command.
func (c *card) applet(ins, p1 byte, body []byte) ([]byte, bool) {
	privateID, publicID := object(0x84, 1), object(0x85, 1)
	if c.has(PublicApart) {
		publicID = object(0x85, 2)
	}
	namesKey := bytes.HasPrefix(body, privateID)
	usable := c.state.Key != nil && !c.has(Locked)
	switch {
	case ins == 0xcb && p1 == 0xc1 && namesKey && !c.has(NoGetData):
		state := object(0x4a, 0)
		if c.state.Key != nil && !c.has(Deactivated) {
			state = object(0x4a, 1)
		}
		if c.has(NoState) {
			state = nil
		}
		return object(0xc1, slices.Concat(privateID, state)...), true
	case ins == 0xb9 && namesKey:
		c.state.Key = newKey()
		c.state.Generations++
		if c.has(Quiet) {
			return slices.Concat(privateID, publicID), true
		}
		return slices.Concat(privateID, publicID, publicObject(c.state.Key)), true
	case ins == 0xcd && usable && !c.has(NoPublic):
		if !bytes.Equal(body, publicID) {
			return publicObject(newKey()), true
		}
		return publicObject(c.state.Key), true
	case ins == 0x2a && p1 == 1 && c.state.Signing:
		c.state.Signing = false
		return nil, true
	case ins == 0x2a && p1 == 0 && namesKey && usable && !c.state.Signing && !c.has(Deactivated):
		c.state.Signing = true
		return nil, true
	case ins == 0x2b && c.state.Signing && bytes.HasPrefix(body, []byte{0x9e, 32}):
		c.state.Signing = c.has(LastingSession)
		response := object(0x33, c.sign(body[2:])...)
		if c.has(LongLength) {
			response = slices.Insert(response, 1, 0)
		}
		return response, true
	}
	return nil, false
}

func (c *card) sign(digest []byte) []byte {
	if c.has(DER) {
		return testkit.Must(ecdsa.SignASN1(rand.Reader, c.state.Key, digest))
	}
	r, s, err := ecdsa.Sign(rand.Reader, c.state.Key, digest)
	if err != nil {
		panic(err)
	}
	return append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)
}
