package console

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/verify"
)

// Limits of a device page. It shows the newest of each.
const (
	maxTimeline = 60
	maxKeys     = 8
)

const vendorAbsent = "The vendor took no part. Only the operator endorses this device."

// A certificate is a published certificate with its current status.
type certificate struct {
	*profile.Certificate
	entry logEntry
	state record.EntryStatus
}

// certificate reads the certificate at a log index. It returns nil after an error.
func (r *reader) certificate(at uint64, state record.EntryStatus) *certificate {
	c := &certificate{entry: r.entry(at), state: state}
	if a, ok := c.entry.args.(*ledger.Foreign); ok {
		c.Certificate = a.Identity()
		return c
	}
	p := ledger.PublicationOf(c.entry.args)
	if p == nil {
		r.ok(fmt.Errorf("entry %d publishes no certificate", at))
		return nil
	}
	var err error
	if c.Certificate, err = p.Parse(); !r.ok(err) {
		return nil
	}
	return c
}

// operatorCertificate returns nil after an error.
func (r *reader) operatorCertificate(at uint64) *certificate {
	rec, err := record.ReadOperatorCertificate(r.get, at, r.get.BulkRevocations)
	if !r.ok(err) {
		return nil
	}
	if rec == nil {
		r.ok(fmt.Errorf("entry %d has no operator certificate", at))
		return nil
	}
	return r.certificate(at, rec.EntryStatus)
}

// key reads a key's record and its certificates, newest first, with bulk revocations applied.
// It returns nil after an error, which the reader records.
func (r *reader) key(id ledger.Hash) (key *record.Key, certificates []*certificate) {
	key, err := record.ReadKey(r.get, id)
	if !r.ok(err) {
		return nil, nil
	}
	if key == nil {
		r.ok(fmt.Errorf("key %x is not published", id))
		return nil, nil
	}
	if !r.ok(key.ApplyBulkRevocations(r.get.BulkRevocations)) {
		return nil, nil
	}
	for _, info := range slices.Backward(key.Certificates) {
		certificates = append(certificates, r.certificate(info.LogIndex, info.EntryStatus))
	}
	return key, certificates
}

// A device is what the final state says about a device.
type device struct {
	*record.Key                // of its current key
	current     []*certificate // over that key, newest first
	earlier     []*certificate // over earlier keys, newest first
	operator    []*certificate // newest first
	steps       []uint64       // log indexes of its lifecycle steps, newest first
	activations []uint64
}

func (r *reader) device(hash ledger.Hash) (*device, error) {
	var rec record.Device
	if !r.record(record.KindDevice, hash[:], &rec) {
		return nil, ledger.ErrNotFound
	}
	newest, err := record.ReadPublication(r.get, rec.LogIndex)
	if err != nil {
		return nil, err
	}
	d := &device{}
	keys := 1
	d.Key, d.current = r.key(newest.Key)
	if r.err != nil {
		return nil, r.err
	}
	for key, step := range records[record.Lifecycle](r, record.KindLifecycle, hash[:], nil) {
		_, at, err := record.ParseLifecycleKey(key)
		if !r.ok(err) || len(d.steps) > maxTimeline {
			break
		}
		d.steps = append(d.steps, at)
		if step.Op == ledger.OpActivate {
			d.activations = append(d.activations, at)
		}
		if step.Op != ledger.OpRekey || keys == maxKeys {
			continue
		}
		if rekey, ok := r.entry(at).args.(*ledger.Rekey); ok {
			_, certificates := r.key(rekey.Target)
			d.earlier = append(d.earlier, certificates...)
			keys++
		}
	}
	for _, at := range slices.Backward(d.Issued) {
		d.operator = append(d.operator, r.operatorCertificate(at))
	}
	return d, r.err
}

func devicePage(r *request) error {
	hash, err := ledger.ParseHash(r.http.PathValue("hash"))
	if err != nil {
		return ledger.ErrNotFound
	}
	d, err := r.read.device(hash)
	if err != nil {
		return err
	}
	identities := slices.Concat(d.current, d.earlier)
	shown := identities[0]
	if wanted := r.http.Form.Get("certificate"); wanted != "" {
		i := slices.IndexFunc(identities, func(c *certificate) bool {
			return strconv.FormatUint(c.entry.LogIndex, 10) == wanted
		})
		if i >= 0 {
			shown = identities[i]
		} else {
			r.Lead = r.T("The requested certificate is not among this device's recent ones. The newest is shown.")
		}
	}
	r.deviceSummary(d)
	if r.Alert == nil { // A link can lead to a revoked certificate of a good device.
		r.alert("This certificate is %s", r.statusOf(shown), shown)
	}
	if d.Foreign == "" {
		r.receiptSection(shown)
		r.certificateSection("Identity certificate", "wide", shown)
	}
	r.timeline(d, slices.Concat(identities, d.operator))
	r.certificateTable("Operator certificates",
		d.operator).Empty = r.T("No operator has issued a certificate to this device.")
	if len(identities) > 1 && d.Foreign == "" {
		r.certificateTable("All identity certificates", identities)
	}
	return nil
}

func (r *request) deviceSummary(d *device) {
	var identities []index.Identity
	for _, c := range d.current {
		identities = append(identities, index.Identity{Status: c.state.Status, Expires: c.NotAfter})
	}
	status, expires := index.StatusOf(identities, d.Retired)
	newest := d.current[0]
	serial, instance := index.Serial(newest.Certificate, &newest.entry.effects)
	status = status.At(r.now.Unix(), expires)
	r.Kind = r.T("Device")
	r.Title = view.Clean(serial)
	r.Badge = r.Status(string(status))
	r.alert("This device is %s", status, d.current...)

	s := r.Add("Summary", "wide")
	r.Fact(s, "Owner", r.orgLink(d.Owner))
	r.Fact(s, "Holder", r.orgLink(d.Holder()))
	if f := newest.entry.Publication.ForeignDevice; f != nil {
		r.Fact(s, "Vendor", view.Text(r.T(vendorAbsent)))
		r.Fact(s, "Vendor's certificate (SHA-256)", view.Mono(f.Certificate))
		r.Fact(s, "Vendor's CA (SHA-256)", view.Mono(f.CA))
	} else if d.Independent() {
		r.Fact(s, "Activation", r.Status(d.Activation.Status.String()).Noting(r.T("%s, independent of the vendor",
			r.read.orgName(d.Activation.By))))
	} else if d.Activation != nil {
		r.Fact(s, "Activation", r.Status(d.Activation.Status.String()).Noting(r.read.orgName(d.Activation.By)))
	} else {
		r.Fact(s, "Activation", view.Text(r.T("not activated")))
	}
	r.Fact(s, "Profile", view.Text(profileName(newest.entry.effects.Profile)))
	r.Fact(s, "Published", view.Date(newest.entry.Publication.Time))
	r.Fact(s, "Expires", view.Date(time.Unix(expires, 0)))
	r.Fact(s, "Key", view.Mono(hexOf(ledger.Sum(newest.SPKI))))
	r.Fact(s, "Algorithm", view.Text(newest.Key.Kind.String()))
	if r.read.channel.Main == nil { // Only the main channel has DIDs.
		id := did.Device(r.read.channel.Consortium, r.read.orgName(d.Owner), serial)
		if instance {
			id.Kind = "nf"
		} else if d.Foreign != "" {
			id = did.Foreign(r.read.channel.Consortium, r.read.orgName(d.Owner), serial)
		}
		r.Fact(s, "DID", view.Mono(id.String()))
	}
}

// alert warns at the top of the page unless the status is good. It names the latest change of the certificates.
func (r *request) alert(format string, status index.Status, certificates ...*certificate) {
	if status == index.Good {
		return
	}
	r.Alert = &view.Alert{Tone: view.ToneOf(string(status)), Title: r.T(format, r.T(string(status)))}
	var cause uint64
	for _, c := range certificates {
		if c.state.Status != ledger.Good {
			cause = max(cause, c.state.Cause)
		}
	}
	if cause > 0 && status != index.Expired {
		r.Alert.Cause = new(r.moment(r.read.entry(cause), false))
	}
}

func (r *request) statusOf(c *certificate) index.Status {
	return index.Status(c.state.Status.String()).At(r.now.Unix(), c.NotAfter)
}

// status shows a certificate's status, with the reason if it is not good.
func (r *request) status(c *certificate) view.Cell {
	badge := r.Status(string(r.statusOf(c)))
	if c.state.Status == ledger.Revoked {
		return badge.Noting(ledger.ReasonName(c.state.Reason))
	}
	return badge
}

func (r *request) certificateSection(title, class string, c *certificate) *view.Section {
	s := r.Add(title, class)
	p := c.entry.Publication
	r.Fact(s, "Status", r.status(c))
	r.Fact(s, "Subject", view.Text(formatName(c.Subject)))
	if p.Foreign {
		r.Fact(s, "Vendor", view.Text(r.T(vendorAbsent)))
	}
	if p.CA != "" {
		r.Fact(s, "Issuer", view.Text(formatName(c.Issuer)))
	}
	r.Fact(s, "DNS names", view.Mono(strings.Join(verify.NamesOf(c.Certificate, &c.entry.effects).Endorsed, "\n")))
	if len(p.PrivateNames) > 0 {
		r.Fact(s, "Private DNS names (not endorsed)", view.Mono(strings.Join(p.PrivateNames, "\n")))
	}
	if p.ChallengeOnly {
		r.Fact(s, "Challenges alone",
			view.Text(r.T("The holder has passed ACME challenges, and has shown no credential.")))
	}
	if uris := c.URIs(); len(uris) > 0 {
		r.Fact(s, "URIs", view.Mono(strings.Join(uris, "\n")))
	}
	if zone := c.Zone(); zone != "" {
		r.Fact(s, "Zone (not endorsed)", view.Mono(zone))
	}
	if addresses := c.Addresses(); len(addresses) > 0 {
		r.Fact(s, "Private IP addresses (not endorsed)", view.Mono(strings.Join(addresses, "\n")))
	}
	r.Fact(s, "Valid from", view.Timestamp(time.Unix(c.NotBefore, 0)))
	r.Fact(s, "Valid until", view.Timestamp(time.Unix(c.NotAfter, 0)))
	r.Fact(s, "Log index", view.Text("#"+strconv.FormatUint(c.entry.LogIndex, 10)))
	r.Fact(s, "Batch", r.batchLink(p.Batch))
	r.Fact(s, "Endorsing key", view.ShortID(p.Endorser))
	r.Fact(s, "Serial number", view.Mono(hex.EncodeToString(c.Serial)))
	r.Fact(s, "SHA-256", view.Mono(p.Certificate))
	s.Links = []view.Cell{view.Text(r.T("Get the receipt")).To(r.path.receipt(c.entry.LogIndex))}
	return s
}

func (r *request) certificateTable(title string, certificates []*certificate) *view.Section {
	s := r.Table(title, "", "Subject", "Status", "Owner", "Published", "Expires", "Log index")
	for _, c := range certificates {
		link := r.entryLink(c.entry.LogIndex)
		s.Row(view.Text(formatName(c.Subject)).To(link.Link), r.status(c), r.orgLink(*c.entry.effects.Owner),
			view.Date(c.entry.Publication.Time), view.Date(time.Unix(c.NotAfter, 0)), link)
	}
	return s
}

// A receipt is what assets/receipt.js needs to verify a publication.
type receipt struct {
	view.Translator
	URL, PolicyURL string
	Index          uint64
	Certificate    string // DER in base64
}

func (r *request) receiptSection(c *certificate) {
	r.Add("Verification in this browser", "narrow").Part = &receipt{
		Translator:  r.Translator,
		URL:         r.path.receipt(c.entry.LogIndex),
		PolicyURL:   r.Base + "/policy",
		Index:       c.entry.LogIndex,
		Certificate: base64.StdEncoding.EncodeToString(c.Raw),
	}
}

// timeline adds the newest events of a device, of its certificates and of its activations.
func (r *request) timeline(d *device, certificates []*certificate) {
	entries := slices.Clone(d.steps)
	subjects := slices.Clone(d.activations)
	for _, c := range certificates {
		// The cause can be a bulk revocation, which has no record of a change.
		entries = append(entries, c.entry.LogIndex, c.state.Cause)
		subjects = append(subjects, c.entry.LogIndex)
	}
	for _, subject := range subjects {
		n := 0
		for key := range records[record.Change](r.read, record.KindChange, uint64Key(subject), nil) {
			_, at, err := record.ParseChangeKey(key)
			n++
			if !r.ok(err) || n > maxTimeline+1 {
				break
			}
			entries = append(entries, at)
		}
	}
	slices.Sort(entries)
	entries = slices.Compact(entries)
	s := r.Add("Timeline", "narrow")
	if len(entries) > maxTimeline {
		entries = entries[len(entries)-maxTimeline:]
		s.Note = r.T("Only the newest %d events are shown.", maxTimeline)
	}
	for _, at := range slices.Backward(entries) {
		s.Timeline = append(s.Timeline, r.moment(r.read.entry(at), false))
	}
}
