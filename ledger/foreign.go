package ledger

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
)

// OpForeign publishes a foreign device.
const OpForeign Op = 14

// ForeignPrefix starts the name that an operator gives to a vendor outside the consortium. No organisation's name has
// it.
const ForeignPrefix = "foreign-"

// ForeignContext is the domain separation prefix of [Foreign.ID].
const ForeignContext = "quorate/foreign/1\n"

// Foreign publishes a foreign device: one whose vendor takes no part. An operator's service key with RightActivate
// signs it, and so attests that the device has authenticated with a certificate of that vendor.
//
// The operation publishes no certificate, so the device has no CertID and no lookup by certificate finds it. Its record
// has an id that only this operator can produce, and reserves nothing outside the operator. The device needs no
// activation, does not expire, and cannot be transferred or rekeyed.
type Foreign struct {
	Operator    OrgID  `cbor:"1,keyasint"`
	Vendor      string `cbor:"2,keyasint"` // the operator's name for the vendor's CA; see ValidForeignName
	Serial      string `cbor:"3,keyasint"`
	Profile     uint64 `cbor:"4,keyasint"` // the profile that the operator treats the device as
	SPKI        []byte `cbor:"5,keyasint"` // the device's public key
	Certificate Hash   `cbor:"6,keyasint"` // SHA-256 of the vendor's certificate for that key
	CA          Hash   `cbor:"7,keyasint"` // SHA-256 of the vendor's CA certificate that the operator trusts
}

// ValidForeignName reports whether s may name a foreign vendor's CA.
func ValidForeignName(s string) bool {
	return ValidName(s) && strings.HasPrefix(s, ForeignPrefix) && !strings.HasSuffix(s, "-")
}

func (a *Foreign) check() error {
	if !ValidForeignName(a.Vendor) || !profile.ValidIssuedSerial(a.Serial) {
		return fmt.Errorf("invalid name of a foreign device: %.200q", a.Name())
	}
	_, err := profile.ParseCertifiedKey(a.SPKI)
	return err
}

// Name returns VENDOR/SERIAL, which names the device among those of its operator.
func (a *Foreign) Name() string { return a.Vendor + "/" + a.Serial }

// Device returns the device hash.
func (a *Foreign) Device() Hash { return Device(a.Operator, DeviceForeign, a.Name()) }

// ID returns the id of the device's record.Key: SHA-256(ForeignContext || device hash || key id).
func (a *Foreign) ID() Hash { return ForeignID(a.Device(), Sum(a.SPKI)) }

// ForeignID returns [Foreign.ID] for a device hash and a key id.
func ForeignID(device, key Hash) Hash {
	return sha256.Sum256(slices.Concat([]byte(ForeignContext), device[:], key[:]))
}

// Identity returns the device's key, name and validity in the form of a certificate, for code that describes devices.
// The other fields are empty.
func (a *Foreign) Identity() *profile.Certificate {
	key, _ := profile.ParseCertifiedKey(a.SPKI) // ParseBody has checked it
	return &profile.Certificate{SPKI: a.SPKI, Key: key, DeviceSerial: a.Name(), NotAfter: profile.Latest}
}

// ForeignIn returns the foreign device that a log entry publishes, or nil.
func ForeignIn(entry []byte) *Foreign {
	a, _ := OperationIn(entry).(*Foreign)
	return a
}
