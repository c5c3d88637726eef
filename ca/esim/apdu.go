package esim

import (
	"errors"
	"fmt"
)

// Commands of ISO/IEC 7816-4 and their parameters.
const (
	insManageChannel = 0x70
	insSelect        = 0xa4
	insGetResponse   = 0xc0

	channelOpen      = 0x00
	channelClose     = 0x80
	selectByName     = 0x04
	classProprietary = 0x80
	maxChannel       = 19
)

// Commands of IoT SAFE and their parameters.
const (
	insSignInit        = 0x2a
	insSignUpdate      = 0x2b
	insGenerateKeyPair = 0xb9
	insGetData         = 0xcb
	insReadPublicKey   = 0xcd

	signingSession = 0x01 // the number of the only session that this package uses
	sessionOpen    = 0x00
	sessionClose   = 0x01
	lastBlock      = 0x80
	modePadAndSign = 0x03 // the caller supplies the digest
	hashSHA256     = 0x01
	algorithmECDSA = 0x04
	stateEmpty     = 0x00 // the specification calls it deactivated
	stateFilled    = 0x01
)

// Tags of IoT SAFE.
const (
	tagSignature          = 0x33
	tagPublicKey          = 0x34
	tagECCKey             = 0x49
	tagObjectState        = 0x4a
	tagPrivateKeyID       = 0x84
	tagPublicKeyID        = 0x85
	tagPoint              = 0x86
	tagHashAlgorithm      = 0x91
	tagSignatureAlgorithm = 0x92
	tagDigest             = 0x9e
	tagMode               = 0xa1
	tagPrivateKeyInfo     = 0xc1
)

var errMalformed = errors.New("the card's response is malformed")

// A status is the status word with which a card answered a command (ISO/IEC 7816-4, section 5.6).
type status uint16

const (
	statusOK          status = 0x9000
	statusUpdated     status = 0x63cf // a success, after the issuer has updated the applet remotely
	statusLength      status = 0x6700
	statusChannel     status = 0x6881
	statusConditions  status = 0x6985
	statusData        status = 0x6a80
	statusNoFile      status = 0x6a82
	statusParameters  status = 0x6a86
	statusNoData      status = 0x6a88
	statusInstruction status = 0x6d00
	statusClass       status = 0x6e00
)

func (s status) Error() string {
	text := fmt.Sprintf("the card answered %04X", uint16(s))
	switch s {
	case statusLength:
		return text + " (wrong length)"
	case statusChannel:
		return text + " (no such logical channel)"
	case statusConditions:
		return text + " (conditions of use not satisfied)"
	case statusData, statusParameters:
		return text + " (wrong parameters)"
	case statusNoFile, statusNoData:
		return text + " (not found)"
	case statusInstruction:
		return text + " (unknown instruction)"
	case statusClass:
		return text + " (unknown class)"
	}
	return text
}

// class returns the class byte that addresses a logical channel (ISO/IEC 7816-4, section 5.4.1).
func class(channel byte) byte {
	if channel < 4 {
		return channel
	}
	return 0x40 | (channel - 4)
}

// command returns an APDU in the form of the protocol T=0, in which the card announces its response with status 61.
func command(class, ins, p1, p2 byte, data []byte) []byte {
	return append([]byte{class, ins, p1, p2, byte(len(data))}, data...)
}

// expecting returns a copy of an APDU that asks for a response of this length.
func expecting(apdu []byte, length byte) []byte {
	end := 4
	if len(apdu) > 5 {
		end = 5 + int(apdu[4])
	}
	return append(apdu[:end:end], length)
}

func tlv(tag byte, value ...byte) []byte { return append([]byte{tag, byte(len(value))}, value...) }

// find returns the value with this tag in a sequence of objects with one-byte tags and lengths, or nil.
func find(objects []byte, tag byte) []byte {
	for len(objects) >= 2 && len(objects)-2 >= int(objects[1]) {
		end := 2 + int(objects[1])
		if objects[0] == tag {
			return objects[2:end]
		}
		objects = objects[end:]
	}
	return nil
}
