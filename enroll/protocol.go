package enroll

import (
	"context"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// Explain returns the reason code of an error, and a line for the client that starts with that code, as in
// "device-not-held (610): ...". The text of an internal failure goes only to the log.
func Explain(ctx context.Context, log *slog.Logger, err error) (reason.Code, string) {
	refusal, ok := errors.AsType[*reason.Error](err)
	switch {
	case errors.Is(err, ErrUnavailable), errors.Is(err, ErrPending), !ok && ctx.Err() != nil:
		refusal = &reason.Error{Code: reason.LedgerUnavailable}
	case !ok:
		log.ErrorContext(ctx, "an enrolment request failed", "error", err)
		refusal = &reason.Error{Code: reason.ServiceFailed}
	}
	log.DebugContext(ctx, "an enrolment request was refused", "reason", refusal.Code.String())
	detail := refusal.Detail
	if detail == "" {
		detail = reason.Of(refusal.Code).Sentence
	}
	return refusal.Code, fmt.Sprintf("%s (%d): %s", refusal.Code, refusal.Code, strings.ToValidUTF8(detail, "?"))
}

// Tags of the GeneralName choice (RFC 5280 section 4.2.1.6).
const (
	tagDNSName   = 2
	tagURI       = 6
	tagIPAddress = 7
)

// RequestedNames returns the names in the subject and the extensions of a PKCS #10 or CRMF request: DNS names, IP
// addresses, and a network function's "urn:uuid:" URI and nfTypes (RFC 9310). It ignores other kinds of name. The common
// name counts only if it is a DNS name and the request has no other DNS name or address.
func RequestedNames(subject pkix.Name, extensions []pkix.Extension) (Names, error) {
	var names Names
	var alternatives []asn1.RawValue
	for _, extension := range extensions {
		var rest []byte
		var err error
		switch extension.Id.String() {
		case "2.5.29.17":
			rest, err = asn1.Unmarshal(extension.Value, &alternatives)
		case "1.3.6.1.5.5.7.1.34":
			rest, err = asn1.Unmarshal(extension.Value, &names.NFTypes)
		}
		if err != nil || len(rest) > 0 {
			return Names{}, reason.New(reason.RequestMalformed, "the requested extension %v is not valid DER", extension.Id)
		}
	}
	for _, name := range alternatives {
		text := strings.ToLower(string(name.Bytes))
		address, isAddress := netip.AddrFromSlice(name.Bytes)
		switch id, isInstance := strings.CutPrefix(text, "urn:uuid:"); {
		case name.Tag == tagDNSName && !slices.Contains(names.DNS, text):
			names.DNS = append(names.DNS, text)
		case name.Tag == tagIPAddress && isAddress && !slices.Contains(names.IP, address.Unmap()):
			names.IP = append(names.IP, address.Unmap())
		case name.Tag == tagURI && isInstance:
			names.NFInstanceID = id
		}
	}
	if name := strings.ToLower(subject.CommonName); len(names.DNS)+len(names.IP) == 0 && profile.ValidDNSName(name) {
		names.DNS = []string{name}
	}
	return names, nil
}
