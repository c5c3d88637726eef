package cmp

import (
	"context"
	"encoding/asn1"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// Values of PKIStatus (RFC 9810 section 5.2.3).
const (
	statusAccepted        = 0
	statusGrantedWithMods = 1
	statusRejection       = 2
	statusWaiting         = 3
)

// A failBit is the number of a bit in PKIFailureInfo (RFC 9810 section 5.2.3).
type failBit int

const (
	badAlg             failBit = 0
	badMessageCheck    failBit = 1
	badRequest         failBit = 2
	badTime            failBit = 3
	badCertID          failBit = 4
	badDataFormat      failBit = 5
	badPOP             failBit = 9
	certRevoked        failBit = 10
	wrongIntegrity     failBit = 12
	badRecipientNonce  failBit = 13
	badSenderNonce     failBit = 18
	badCertTemplate    failBit = 19
	signerNotTrusted   failBit = 20
	transactionIDInUse failBit = 21
	unsupportedVersion failBit = 22
	notAuthorized      failBit = 23
	systemUnavail      failBit = 24
	systemFailure      failBit = 25
)

type statusInfo struct {
	Status   int
	Text     []asn1.RawValue `asn1:"optional"` // UTF8Strings
	FailInfo asn1.BitString  `asn1:"optional"`
}

func (s statusInfo) granted() bool {
	return s.Status == statusAccepted || s.Status == statusGrantedWithMods
}

// A failure is a refusal whose failInfo is more specific than its reason code implies.
type failure struct {
	bit     failBit
	refusal *reason.Error
}

func (f *failure) Error() string { return f.refusal.Error() }
func (f *failure) Unwrap() error { return f.refusal }

func refuse(bit failBit, code reason.Code, format string, args ...any) error {
	return &failure{bit, reason.New(code, format, args...)}
}

func failBitOf(code reason.Code) failBit {
	switch code {
	case reason.RequestMalformed:
		return badDataFormat
	case reason.RequestReplayed:
		return transactionIDInUse
	case reason.ClientUnauthenticated, reason.CredentialRefused:
		return badMessageCheck
	case reason.BadProofOfPossession:
		return badPOP
	case reason.KeyNotAccepted, reason.KeyRevokedAsCompromised, reason.NameNotAllowed, reason.TemplateNotAllowed,
		reason.DeviceNameTaken:
		return badCertTemplate
	case reason.ClientNotPublished, reason.ClientSuspended, reason.ClientExpired:
		return signerNotTrusted
	case reason.ClientRevoked, reason.CertificateAlreadyRevoked:
		return certRevoked
	case reason.DeviceNotHeld, reason.NotOwnCertificate, reason.CredentialSpent, reason.NotInInventory:
		return notAuthorized
	case reason.CertificateNotIssued:
		return badCertID
	case reason.LedgerUnavailable, reason.RequestAbandoned, reason.IssuanceLimitReached:
		return systemUnavail
	case reason.ServiceFailed, reason.TemplateInvalid, reason.ChainInvalid, reason.CANotUsable:
		return systemFailure
	}
	return badRequest
}

// rejection turns an error into the status for the client.
func (s *server) rejection(ctx context.Context, err error) statusInfo {
	code, text := enroll.Explain(ctx, s.Logger, err)
	bit := failBitOf(code)
	if f, ok := errors.AsType[*failure](err); ok {
		bit = f.bit
	}
	failInfo := asn1.BitString{Bytes: make([]byte, bit/8+1), BitLength: int(bit) + 1}
	failInfo.Bytes[bit/8] = 0x80 >> (bit % 8)
	return statusInfo{statusRejection, freeText(text), failInfo}
}

func freeText(text string) []asn1.RawValue {
	return []asn1.RawValue{{Tag: asn1.TagUTF8String, Bytes: []byte(text)}}
}

// err is the inverse of rejection. It returns a *reason.Error if the status string starts with a reason code.
func (s statusInfo) err() error {
	var text string
	if len(s.Text) > 0 {
		text = string(s.Text[0].Bytes)
	}
	var slug string
	var code uint16
	if _, err := fmt.Sscanf(text, "%s (%d):", &slug, &code); err != nil {
		return fmt.Errorf("the server answered with status %d: %q", s.Status, text)
	}
	_, detail, _ := strings.Cut(text, ": ")
	return &reason.Error{Code: reason.Code(code), Detail: detail}
}
