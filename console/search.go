package console

import (
	"encoding/asn1"
	"encoding/base64"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxSearch     = 32 << 10 // bytes, which is enough for a short chain in PEM
	maxSearchText = 320      // bytes of anything but a certificate or a DID
	searchRows    = 25
)

// A search is the parsed text of the search box. It has a certificate, a DID or a text.
type search struct {
	certificate []byte // DER
	did         *did.DID
	text        string // a serial, ORG/SERIAL, a DNS name, an organisation's name or the start of one of these

	// The text can also have one of these meanings.
	index *uint64
	id    []byte // a hash or a batch id
}

// parseSearch parses the text of the search box. An error never quotes a text that might hold a private key.
func parseSearch(input string) (s search, err error) {
	input = strings.TrimSpace(input)
	switch {
	case strings.Contains(input, "PRIVATE KEY") || isBareKey(input):
		return s, reason.New(reason.SearchPrivateKey, "")
	case len(input) > maxSearch:
		return s, reason.New(reason.BadSearch, "it is longer than %d bytes", maxSearch)
	case strings.HasPrefix(input, "did:"):
		u, err := did.ParseURL(input)
		if err != nil {
			return s, err
		}
		return search{did: &u.DID}, nil
	case strings.Contains(input, "-----BEGIN") || len(input) > maxSearchText:
		s.certificate, err = pastedCertificate(input)
		return s, err
	case !utf8.ValidString(input) || view.Clean(input) != input:
		return s, reason.New(reason.BadSearch, "it contains unprintable characters")
	}
	s.text = input
	if n, err := strconv.ParseUint(strings.TrimPrefix(input, "#"), 10, 63); err == nil {
		s.index = &n
	}
	if id, err := hex.DecodeString(strings.ReplaceAll(input, ":", "")); err == nil &&
		(len(id) == len(ledger.Hash{}) || len(id) == len(ledger.BatchID{})) {
		s.id = id
	}
	return s, nil
}

// isBareKey reports whether a text is a private key in base64, without its PEM lines. PKCS #8, PKCS #1 and SEC 1 keys
// are all a SEQUENCE that starts with the version 0 or 1.
func isBareKey(input string) bool {
	der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(input), ""))
	if err != nil {
		return false
	}
	var key struct {
		Version int
		Next    asn1.RawValue
	}
	_, err = asn1.Unmarshal(der, &key)
	return err == nil && len(der) > 32 && (key.Version == 0 || key.Version == 1)
}

// pastedCertificate returns the first certificate in PEM or bare base64. It does not use encoding/pem, because a
// browser removes the line breaks from what is pasted into a search box.
func pastedCertificate(input string) ([]byte, error) {
	if _, rest, ok := strings.Cut(input, "-----BEGIN CERTIFICATE-----"); ok {
		input, _, _ = strings.Cut(rest, "-----END")
	}
	der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(input), ""))
	if err != nil || len(der) == 0 || len(der) > ledger.MaxCertificate {
		return nil, reason.New(reason.BadSearch, "it is not a certificate in PEM or base64")
	}
	return der, nil
}

// searchPage redirects to the only match, or lists the matches. The box uses POST to keep a pasted key out of URLs and
// logs.
func searchPage(r *request) error {
	s, err := parseSearch(r.http.Form.Get("q"))
	if err != nil {
		return err
	}
	r.Title = r.T("Search")
	switch {
	case s.certificate != nil:
		r.redirect = r.findCertificate(s.certificate)
		r.Lead = r.T("This node's log does not have this certificate.")
	case s.did != nil:
		r.Search = s.did.String()
		r.redirect = r.findDID(*s.did)
		r.Lead = r.T("This node's log has no device or organisation with this DID.")
	case s.text == "":
		r.Lead = r.T("Enter a serial, a DNS name, a DID or a log index, or paste a certificate.")
	case r.http.Method == "POST":
		r.redirect = r.Base + "/search?q=" + url.QueryEscape(s.text)
	default:
		r.Search = s.text
		r.findText(s)
	}
	return nil
}

// findCertificate returns the path of a published certificate's entry, or "".
func (r *request) findCertificate(der []byte) string {
	hash := ledger.Sum(der)
	if index, found, err := record.FindOperatorCertificate(r.read.get, hash); r.ok(err) && found {
		return r.entryLink(index).Link
	}
	cert, err := profile.Read(der)
	if err != nil {
		r.ok(reason.New(reason.BadSearch, "it is not a certificate that the ledger can read"))
		return ""
	}
	if key, err := record.ReadKeyOf(r.read.get,
		ledger.CertificateName{Key: ledger.Sum(cert.SPKI), Certificate: hash}); r.ok(err) && key != nil {
		if c := key.Certificate(hash); c != nil {
			return r.path.certificate(key.Device, c.LogIndex)
		}
	}
	return ""
}

// findDID returns the path of a DID's subject, or "". Persons have no page.
func (r *request) findDID(d did.DID) string {
	if d.Consortium != r.read.channel.Consortium || d.Kind == "person" {
		return ""
	}
	if d.Kind != "org" {
		return r.findDevice(d.Parts[0], strings.Join(d.Parts[1:], "/"))
	}
	if id, org := r.read.orgNamed(d.Parts[0]); org != nil {
		return r.orgLink(id).Link
	}
	return ""
}

// findDevice returns the path of a vendor's device, or "". It does not need the index.
func (r *request) findDevice(vendor, serial string) string {
	if id, org := r.read.orgNamed(vendor); org != nil {
		for _, kind := range []uint8{ledger.DeviceSerial, ledger.DeviceInstance, ledger.DeviceForeign} {
			if hash := ledger.Device(id, kind, serial); r.read.record(record.KindDevice, hash[:], new(record.Device)) {
				return r.path.device(hash)
			}
		}
	}
	return ""
}

// findExact returns links to everything that a text names exactly, apart from serials and DNS names.
func (r *request) findExact(s search) (matches []view.Fact) {
	match := func(label, link string) {
		if link != "" {
			matches = append(matches, view.Fact{Label: r.T(label), Value: view.Mono(s.text).To(link)})
		}
	}
	if s.index != nil && *s.index < r.head.Size {
		match("Log entry", r.entryLink(*s.index).Link)
	}
	if vendor, serial, ok := strings.Cut(s.text, "/"); ok {
		match("Device", r.findDevice(vendor, serial))
	} else if id, org := r.read.orgNamed(s.text); org != nil {
		match("Organisation", r.orgLink(id).Link)
	}
	if len(s.id) == len(ledger.BatchID{}) && r.read.record(record.KindBatch, s.id, new(record.Batch)) {
		match("Batch", r.path.devices("batch", hex.EncodeToString(s.id)))
	}
	if len(s.id) == len(ledger.Hash{}) {
		if r.read.record(record.KindDevice, s.id, new(record.Device)) {
			match("Device", r.path.device(ledger.Hash(s.id)))
		}
		unproven, err := record.UnprovenIDs(r.read.get, ledger.Hash(s.id))
		r.ok(err)
		for _, id := range append([]ledger.Hash{ledger.Hash(s.id)}, unproven...) {
			if key, err := record.ReadKey(r.read.get, id); r.ok(err) && key != nil {
				match("Device", r.path.device(key.Device))
			}
		}
	}
	return matches
}

func (r *request) findText(s search) {
	exact := r.findExact(s)
	devices, err := r.c.Index.BySerial(r.ctx, s.text, r.now, searchRows)
	if code, _ := reason.CodeOf(err); code == reason.IndexUnavailable && len(exact) > 0 {
		r.redirect = exact[0].Value.Link
		return
	}
	r.ok(err)
	names, err := r.c.Index.ByName(r.ctx, s.text, r.now, searchRows)
	r.ok(err)
	switch {
	case len(exact)+len(devices)+len(names) == 0:
		r.Lead = r.T("Nothing matches. Enter a serial, a DNS name, a DID or a log index, or paste a certificate.")
	case len(exact) == 1 && len(devices)+len(names) == 0:
		r.redirect = exact[0].Value.Link
	case len(exact) == 0 && len(devices) == 1 && strings.EqualFold(devices[0].Serial, s.text):
		r.redirect = r.path.device(devices[0].Hash)
	case len(exact)+len(devices) == 0 && len(names) == 1 && strings.EqualFold(names[0].Name, s.text):
		r.redirect = r.entryLink(names[0].Entry).Link
	case len(devices) == searchRows || len(names) == searchRows:
		r.Lead = r.T("Only the first %d matches of each kind are shown. Type more to narrow the search.", searchRows)
	}
	if len(exact) > 0 {
		r.Add("Exact matches", "").Facts = exact
	}
	if len(devices) > 0 {
		r.deviceTable("Devices", devices)
	}
	if len(names) > 0 {
		table := r.Table("DNS names", "", "DNS name", "Status", "Owner", "Log index")
		for _, n := range names {
			name := view.Mono(n.Name).To(r.entryLink(n.Entry).Link)
			if n.Private {
				name = name.Noting(r.T("private, not endorsed"))
			}
			table.Row(name, r.Status(string(n.Status)), r.orgLink(n.Owner), r.entryLink(n.Entry))
		}
	}
}
