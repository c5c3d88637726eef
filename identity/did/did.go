// Package did resolves the decentralised identifiers of the did:quorate method. docs/reference/did-method.md specifies
// it.
//
// A DID document is not stored. It is derived from log entries, whose receipts and status proofs travel in its
// metadata. [NewHandler] serves the HTTP binding of W3C DID Resolution on a node. [Verify] checks the proofs in an
// answer and derives the document again, and [Client] does that for each node that it asks.
//
// Each kind of subject has one function, which kindOf selects. The node runs it to collect the proofs, and the verifier
// runs the same function on those proofs.
package did

import (
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A kind is a kind of subject.
type kind struct {
	parts []string // the names of the parts that follow the kind in a DID
	// derive builds the subject's state. It runs on the node and again in the verifier, and must learn everything
	// through the resolution's evidence.
	derive func(*resolution) (*state, error)
}

// kindOf is the table of subjects. It returns nil for an unknown name.
func kindOf(name string) *kind {
	switch name {
	case "org":
		return &kind{[]string{"name"}, deriveOrganisation}
	case "device":
		return &kind{[]string{"org", "serial"}, deriveDevice(ledger.DeviceSerial)}
	case "nf":
		return &kind{[]string{"org", "instance id"}, deriveDevice(ledger.DeviceInstance)}
	case "foreign":
		return &kind{[]string{"operator", "vendor", "serial"}, deriveDevice(ledger.DeviceForeign)}
	case "person":
		return &kind{[]string{"id"}, derivePerson}
	}
	return nil
}

const (
	methodPrefix = "did:quorate:"
	maxURL       = 1024 // bytes of a DID URL
)

// A DID is a did:quorate identifier. Its fields are not percent-encoded.
type DID struct {
	Consortium string
	Kind       string   // "org", "device", "nf", "foreign" or "person"
	Parts      []string // for example, a vendor's name and a serial
}

// Organisation returns the DID of the organisation with this short name.
func Organisation(consortium, name string) DID { return DID{consortium, "org", []string{name}} }

// Device returns the DID of a vendor's device.
func Device(consortium, vendor, serial string) DID {
	return DID{consortium, "device", []string{vendor, serial}}
}

// Foreign returns the DID of an operator's foreign device, whose name is VENDOR/SERIAL.
func Foreign(consortium, operator, name string) DID {
	return DID{consortium, "foreign", append([]string{operator}, strings.SplitN(name, "/", 2)...)}
}

// String returns the only valid spelling of the DID.
func (d DID) String() string { return ledger.FormatDID(d.Consortium, d.Kind, d.Parts...) }

// anyDID is the syntax that all methods share (DID 1.1, section 3.1).
var anyDID = regexp.MustCompile(`^did:[a-z0-9]+:(?:[\w.:-]|%[0-9A-Fa-f]{2})*(?:[\w.-]|%[0-9A-Fa-f]{2})$`)

// Parse parses a DID. The error has the code reason.InvalidDID or reason.DIDMethodNotSupported.
func Parse(s string) (DID, error) {
	if len(s) > maxURL || !anyDID.MatchString(s) {
		return DID{}, reason.New(reason.InvalidDID, "%.100q does not have the syntax of a DID", s)
	}
	rest, ok := strings.CutPrefix(s, methodPrefix)
	if !ok {
		return DID{}, reason.New(reason.DIDMethodNotSupported, "%.100q does not start with %s", s, methodPrefix)
	}
	parts := strings.Split(rest, ":")
	for i := range parts {
		parts[i], _ = url.PathUnescape(parts[i]) // anyDID has checked the escapes
		if parts[i] == "" {
			return DID{}, reason.New(reason.InvalidDID, "%.100q has an empty part", s)
		}
	}
	if len(parts) < 2 || kindOf(parts[1]) == nil {
		return DID{}, reason.New(reason.InvalidDID,
			"want a kind of subject, such as org or device, after the consortium")
	}
	d := DID{Consortium: parts[0], Kind: parts[1], Parts: parts[2:]}
	if want := kindOf(d.Kind).parts; len(d.Parts) != len(want) {
		return DID{}, reason.New(reason.InvalidDID, "want %s<consortium>:%s:<%s>",
			methodPrefix, d.Kind, strings.Join(want, ">:<"))
	}
	if d.Kind == "foreign" && !ledger.ValidForeignName(d.Parts[1]) {
		return DID{}, reason.New(reason.InvalidDID, "%.100q is not the name of a foreign CA", d.Parts[1])
	}
	if d.String() != s {
		return DID{}, reason.New(reason.InvalidDID, "the percent-encoding is not canonical: write %s", d)
	}
	return d, nil
}

// A URL is a DID URL: a DID with optional parameters and a fragment. At most one of VersionID and VersionTime is set.
type URL struct {
	DID
	VersionID   uint64    // the index of the log entry that made the version; 0 if not given
	VersionTime time.Time // zero if not given
	Service     string    // selects a service by its id
	ServiceType string    // selects services by their type
	RelativeRef string    // a path or a query below the selected services' endpoints
	Fragment    string    // without the "#"
}

// ParseURL parses a DID or a DID URL. The error has a reason code.
func ParseURL(s string) (URL, error) {
	if len(s) > maxURL {
		return URL{}, reason.New(reason.InvalidDIDURL, "it is longer than %d bytes", maxURL)
	}
	s, fragment, _ := strings.Cut(s, "#")
	s, query, _ := strings.Cut(s, "?")
	s, _, hasPath := strings.Cut(s, "/")
	d, err := Parse(s)
	if err != nil {
		return URL{}, err
	}
	if hasPath {
		return URL{}, reason.New(reason.DIDNotFound,
			"did:quorate has no resources at paths; write a / in a serial as %%2F")
	}
	options, err := url.ParseQuery(query)
	if err != nil {
		return URL{}, reason.New(reason.InvalidDIDURL, "%v", err)
	}
	u := URL{DID: d, Fragment: fragment}
	return u, u.SetOptions(options)
}

// SetOptions applies resolution options or DID parameters. The error has the code reason.InvalidDIDOptions or
// reason.DIDFeatureNotSupported.
func (u *URL) SetOptions(options url.Values) error {
	for name, values := range options {
		value := values[0]
		if len(values) > 1 || value == "" {
			return reason.New(reason.InvalidDIDOptions, "%.40q must have exactly one value", name)
		}
		if (name == "versionId" || name == "versionTime") && u.versioned() {
			return reason.New(reason.InvalidDIDOptions, "give only one versionId or versionTime")
		}
		var err error
		switch name {
		case "versionId":
			if u.VersionID, err = strconv.ParseUint(value, 10, 64); err != nil || u.VersionID == 0 {
				return reason.New(reason.InvalidDIDOptions, "versionId %.40q is not a positive number", value)
			}
		case "versionTime":
			u.VersionTime, err = time.Parse(time.RFC3339, value)
			if err != nil || formatTime(u.VersionTime) != value || u.VersionTime.Unix() < 0 {
				return reason.New(reason.InvalidDIDOptions,
					"versionTime %.40q is not a time such as 2026-01-31T12:00:00Z", value)
			}
		case "service":
			u.Service = value
		case "serviceType":
			u.ServiceType = value
		case "relativeRef":
			u.RelativeRef = value
		case "noCache", "expandRelativeUrls": // Answers always follow the newest checkpoint, and have no relative URLs.
			if value != "true" && value != "false" {
				return reason.New(reason.InvalidDIDOptions, "%s must be true or false", name)
			}
		default:
			return reason.New(reason.DIDFeatureNotSupported, "option %.40q", name)
		}
	}
	if u.RelativeRef != "" && !u.selectsServices() {
		return reason.New(reason.InvalidDIDOptions, "relativeRef needs service or serviceType")
	}
	return nil
}

func (u URL) versioned() bool { return u.VersionID != 0 || !u.VersionTime.IsZero() }

// query returns the version as a query with its "?", or "".
func (u URL) query() string {
	switch {
	case u.VersionID != 0:
		return "?versionId=" + strconv.FormatUint(u.VersionID, 10)
	case !u.VersionTime.IsZero():
		return "?versionTime=" + formatTime(u.VersionTime)
	}
	return ""
}

// formatTime returns a time in the form that DID metadata requires: UTC, in whole seconds.
func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
