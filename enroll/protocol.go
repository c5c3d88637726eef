package enroll

import (
	"context"
	"crypto/subtle"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"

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

// ReadBody reads a request's body of at most limit bytes. The error has the code reason.RequestTooLarge or
// reason.RequestMalformed.
func ReadBody(w http.ResponseWriter, body io.ReadCloser, limit int64) ([]byte, error) {
	data, err := io.ReadAll(http.MaxBytesReader(w, body, limit))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, reason.New(reason.RequestTooLarge, "the limit is %d bytes", limit)
	} else if err != nil {
		return nil, reason.New(reason.RequestMalformed, "the request is incomplete or wrongly encoded")
	}
	return data, nil
}

// Password returns the proof for [Issuer.AuthenticateCredential] of a client that sends the secret itself.
func Password(sent string) func(secret string) bool {
	return func(secret string) bool { return subtle.ConstantTimeCompare([]byte(secret), []byte(sent)) == 1 }
}

// Tags of the GeneralName choice (RFC 5280 section 4.2.1.6).
const (
	tagDNSName   = 2
	tagURI       = 6
	tagIPAddress = 7
)

// ReadNames sets Names and CommonName from the subject and the extensions of a PKCS #10 or CRMF request. It reads DNS
// names, IP addresses, and a network function's "urn:uuid:" URI and nfTypes (RFC 9310), and ignores other kinds of
// name. It does nothing unless the request's Client has a credential, because no other client chooses its names.
func (r *Request) ReadNames(subject pkix.Name, extensions []pkix.Extension) error {
	if r.Client.Credential == "" {
		return nil
	}
	names, err := namesInExtensions(extensions)
	if err != nil {
		return err
	}
	r.Names = names
	r.CommonName = subject.CommonName
	return nil
}

// oidAltNames identifies the extension subjectAltName.
const oidAltNames = "2.5.29.17"

// namesInExtensions returns the names that ReadNames describes.
func namesInExtensions(extensions []pkix.Extension) (names Names, _ error) {
	var alternatives []asn1.RawValue
	for _, extension := range extensions {
		var rest []byte
		var err error
		switch extension.Id.String() {
		case oidAltNames:
			rest, err = asn1.Unmarshal(extension.Value, &alternatives)
		case "1.3.6.1.5.5.7.1.34":
			rest, err = asn1.Unmarshal(extension.Value, &names.NFTypes)
		}
		if err != nil || len(rest) > 0 {
			return Names{}, reason.New(reason.RequestMalformed, "the requested extension %v is not valid DER",
				extension.Id)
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
	return names, nil
}
