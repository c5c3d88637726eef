package ledger

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// An Identifier says what identifies the devices of a CA. With the zero value, a device's serial comes from the names
// in its certificate, as [profile.ParseIssued] describes.
type Identifier struct {
	Source IdentifierSource `cbor:"1,keyasint"`
	// Attribute is the subject attribute for FromAttribute: a short name such as "OU", or a dotted OID.
	Attribute string `cbor:"2,keyasint,omitempty"`
	// Prefix begins every serial, and so places it in a serial namespace. It has at most 32 bytes.
	Prefix string `cbor:"3,keyasint,omitempty"`
}

// IdentifierSource is the part of a certificate that identifies a device.
type IdentifierSource uint64

const (
	FromNames        IdentifierSource = 0
	FromAttribute    IdentifierSource = 1 // one attribute of the subject
	FromSerialNumber IdentifierSource = 2 // the certificate's serial number
	FromKey          IdentifierSource = 3 // the certified key
)

// ParseIdentifier returns the Identifier with a prefix and a source as [Identifier.String] writes it: "names", "key",
// "serial-number" or "subject:ATTRIBUTE".
func ParseIdentifier(source, prefix string) (Identifier, error) {
	attribute := source[min(len(source), len("subject:")):]
	for _, id := range []Identifier{
		{FromNames, "", prefix},
		{FromAttribute, attribute, prefix},
		{FromSerialNumber, "", prefix},
		{FromKey, "", prefix},
	} {
		if id.String() == source {
			return id, id.Check()
		}
	}
	return Identifier{}, fmt.Errorf("%q is not names, key, serial-number or subject:ATTRIBUTE", source)
}

// String names the source, without the prefix.
func (id Identifier) String() string {
	return []string{"names", "subject:" + id.Attribute, "serial-number", "key", "unknown"}[min(id.Source, FromKey+1)]
}

// Check reports whether id is well formed. It does not check who owns the prefix.
func (id Identifier) Check() error {
	switch {
	case id.Source > FromKey:
		return fmt.Errorf("unknown source %d of device serials", id.Source)
	case (id.Source == FromAttribute) != (id.Attribute != ""), id.Attribute != "" &&
		!profile.ValidIssuedSerial(id.Attribute):
		return fmt.Errorf("invalid subject attribute %q", id.Attribute)
	case id.Prefix != "" && (id.Source == FromNames || len(id.Prefix) > 32 || !profile.ValidIssuedSerial(id.Prefix)):
		return fmt.Errorf("invalid serial prefix %q for the source %s", id.Prefix, id)
	}
	return nil
}

// Serial returns the device serial of a certificate. caKey is the SHA-256 of the issuing CA's SPKI. The serial is
//
//	FromKey           Prefix || hex(SHA-256(SPKI)[:16])
//	FromSerialNumber  Prefix || tag || "-" || hex(serial number)
//	FromAttribute     Prefix || tag || "-" || value, or only the value if Prefix is empty
//
// Hex is in upper case, and the serial number is written as OpenSSL prints it if it is positive. The tag is
// hex(SHA-256(caKey || issuer name)[:6]), which keeps the devices of different CAs apart. With FromNames, the result is
// cert.DeviceSerial, which may be empty. Every error is a *reason.Error.
func (id Identifier) Serial(cert *profile.Certificate, caKey Hash) (string, error) {
	if id.Source == FromNames {
		return cert.DeviceSerial, nil
	}
	tag := Sum(slices.Concat(caKey[:], cert.Issuer))
	serial := fmt.Sprintf("%s%X-", id.Prefix, tag[:6])
	switch id.Source {
	case FromKey:
		key := Sum(cert.SPKI)
		serial = fmt.Sprintf("%s%X", id.Prefix, key[:16])
	case FromSerialNumber:
		number := cert.Serial
		if len(number) > 1 && number[0] == 0 {
			number = number[1:]
		} else if number[0] >= 0x80 {
			serial += "N" // negative, and distinct from the positive number with the same octets
		}
		serial += fmt.Sprintf("%X", number)
	case FromAttribute:
		switch values := cert.AttributeValues(id.Attribute); {
		case len(values) == 0:
			return "", reason.New(reason.DeviceSerialMissing, "the CA identifies devices by %s, but the subject is %q",
				id, profile.FormatName(cert.Subject))
		case len(values) > 1:
			return "", reason.New(reason.DeviceSerialTwice, "%s is %q and %q", id, values[0], values[1])
		case id.Prefix == "":
			serial = values[0]
		default:
			serial += values[0]
		}
	}
	if !profile.ValidIssuedSerial(serial) {
		return "", reason.New(reason.DeviceSerialForm, "%q is too long", serial)
	}
	return serial, nil
}

// SerialOf returns the device serial of cert, whose publication has these effects.
func (e *Effects) SerialOf(cert *profile.Certificate) string {
	if e.Serial != "" {
		return e.Serial
	}
	return cert.DeviceSerial
}
