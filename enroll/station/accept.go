package station

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A Request asks for a device's certificate. It has either CSR or Certificate, as PEM or as DER in base64.
type Request struct {
	Serial      string `json:"serial,omitempty"` // the default is the subject's serialNumber, or a CSR's commonName
	CSR         string `json:"csr,omitempty"`
	Certificate string `json:"certificate,omitempty"` // self-issued
}

// An Answer is the certificate of a device. It is the same for every repetition of a request, until a recall.
type Answer struct {
	Serial      string `json:"serial"`
	Certificate string `json:"certificate"`      // PEM
	Issuer      string `json:"issuer,omitempty"` // PEM of the CA's certificate, for a CSR
	// Possession is what the log records. It is self-signature, which the members verify, or attested for a CSR, which
	// only the station verifies.
	Possession string `json:"possession"`
}

func newAnswer(serial string, der, issuer []byte) Answer {
	a := Answer{
		Serial:      serial,
		Certificate: string(ca.EncodeCertificate(der)),
		Possession:  ledger.PossessionName(ledger.PossessionSelf),
	}
	if issuer != nil {
		a.Issuer = string(ca.EncodeCertificate(issuer))
		a.Possession = ledger.PossessionName(ledger.PossessionAttested)
	}
	return a
}

// A device is a serial with a key whose signature is valid. Either csr or der is set.
type device struct {
	serial string
	key    []byte // SHA-256 of the SubjectPublicKeyInfo
	csr    *batch.Request
	der    []byte
}

// accept returns the certificate for a request once that is durable.
func (s *Station) accept(ctx context.Context, in Request) (Answer, error) {
	if err := s.checkClock(ctx); err != nil {
		return Answer{}, err
	}
	d, err := s.parse(in)
	if err != nil {
		return Answer{}, err
	}
	answer, known, err := s.repeated(ctx, d)
	if err != nil {
		return Answer{}, err
	}
	if known {
		return answer, nil
	}
	if err := s.checkNotRecalled(ctx, d); err != nil {
		return Answer{}, err
	}

	der := d.der
	var issuer []byte
	var issuerID any // NULL for a self-issued certificate
	if d.csr != nil {
		if der, err = s.issuer.Issue(d.csr, d.serial, s.Now()); err != nil {
			return Answer{}, err
		}
		if refusal := ca.CheckReadable(der); refusal != nil && !s.cfg.AllowUnreadable {
			return Answer{}, refusal
		}
		issuer = s.issuer.CA().Raw
		issuerID = s.issuerID
	}
	stored, err := s.writer.Exec(ctx, `INSERT INTO certificates (serial, key, der, issuer, profile, client, accepted)
		VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT DO NOTHING`,
		d.serial, d.key, der, issuerID, s.cfg.profile.ID, admin.Caller(ctx).Name, s.Now().UnixMilli())
	if err != nil {
		return Answer{}, reason.New(reason.NotStored, "%v", err)
	}
	if !stored { // A concurrent request was faster, so this certificate never leaves the station.
		return s.accept(ctx, in)
	}
	// A removed board that returns with its key is no longer one for the admins to revoke.
	err = os.Remove(batch.RemovedPath(s.cfg.statePath(removedDir), batch.Item{Serial: d.serial, DER: der}))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.Log.Error("a board has returned, but is still listed as removed", "serial", d.serial, "error", err)
	}
	return newAnswer(d.serial, der, issuer), nil
}

// parse verifies a request, and checks that it names one of this line's devices.
func (s *Station) parse(in Request) (d device, err error) {
	data := []byte(in.CSR + in.Certificate)
	if der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(string(data)), "")); err == nil {
		data = der
	}
	switch {
	case (in.CSR == "") == (in.Certificate == ""):
		return d, reason.New(reason.BadRequest, "send either csr or certificate")
	case in.Certificate != "":
		if d, err = s.parseCertificate(data); err != nil {
			return d, err
		}
	case s.issuer == nil:
		return d, reason.New(reason.NoIssuingKey, "the station's configuration has no ca")
	default:
		if d.csr, err = batch.ParseRequest(data); err != nil {
			return d, err
		}
		d.serial = cmp.Or(d.csr.Serial, d.csr.CommonName)
		d.key = hashOf(d.csr.SPKI)
		// A subject without the prefix is the chip maker's, and the line names the device.
		if in.Serial != "" && !strings.HasPrefix(d.csr.Serial, s.cfg.SerialPrefix) {
			d.serial = in.Serial
		}
	}
	switch {
	case in.Serial != "" && in.Serial != d.serial:
		return d, reason.New(reason.SerialDiffers, "the subject has %q, and the request has %q", d.serial, in.Serial)
	case !strings.HasPrefix(d.serial, s.cfg.SerialPrefix):
		return d, reason.New(reason.SerialNotOwned, "%q does not begin with %q; name the device in the field serial",
			d.serial, s.cfg.SerialPrefix)
	}
	return d, nil
}

// parseCertificate validates a self-issued certificate as the members will, apart from grants and namespaces.
func (s *Station) parseCertificate(data []byte) (device, error) {
	der, err := ca.DecodeCertificate(data)
	if err != nil {
		return device{}, reason.New(reason.NotACertificate, "%v", err)
	}
	cert, err := profile.Parse(der)
	if err != nil {
		return device{}, err
	}
	if err := cert.CheckSelfSignature(); err != nil {
		return device{}, err
	}
	grant := profile.Grant{LegacyRSA2048: true, SM2: true}
	if err := s.cfg.profile.Check(cert, uint64(ledger.MillisOf(s.Now())), grant); err != nil {
		return device{}, err
	}
	if err := batch.CheckDNSNames(cert.DNSNames, s.cfg.DNSSuffix); err != nil {
		return device{}, err
	}
	return device{serial: cert.DeviceSerial, key: hashOf(cert.SPKI), der: der}, nil
}

// repeated answers a request whose key or serial the station knows. It reports false if it knows neither.
func (s *Station) repeated(ctx context.Context, d device) (_ Answer, known bool, err error) {
	rows, err := s.rows(ctx, `key = $1 OR serial = $2`, d.key, d.serial)
	if err != nil {
		return Answer{}, false, err
	}
	if len(rows) == 0 {
		return Answer{}, false, nil
	}
	first := rows[len(rows)-1]
	if bytes.Equal(rows[0].key, d.key) {
		first = rows[0]
	}
	if err := s.noticeRecall(ctx, &first); err != nil {
		return Answer{}, true, err
	}
	switch {
	case !bytes.Equal(first.key, d.key):
		err = reason.New(reason.DuplicateSerial, "%s has another key, and is %s; a supervisor can remove it",
			d.serial, first.State)
	case first.State == "held" || first.State == "revoke" || first.State == "blocked":
		err = reason.New(reason.DuplicateKey, "%s", first.Detail)
	case first.Serial != d.serial:
		err = s.holdBack(ctx, first.Serial, d)
	case first.State == "recalled", first.Code == reason.BatchRevoked:
		err = reason.New(reason.BoardRecalled, "%s: %s", d.serial, first.Detail)
	case d.csr == nil && !bytes.Equal(first.der, d.der), d.csr != nil && first.issuer == nil:
		err = reason.New(reason.DuplicateSerial,
			"%s has another certificate for this key; fetch that one, or have a supervisor remove it", d.serial)
	}
	return newAnswer(first.Serial, first.der, first.issuer), true, err
}

// holdBack stops the device named first, because d has the same key. It returns the refusal for d.
func (s *Station) holdBack(ctx context.Context, first string, d device) error {
	detail := fmt.Sprintf("%s and %s have the same key, so both are held back", first, d.serial)
	if d.csr != nil && d.serial != cmp.Or(d.csr.Serial, d.csr.CommonName) {
		detail += fmt.Sprintf("; only the client %s named the second, so it may have replayed the first one's CSR",
			admin.Caller(ctx).Name)
	}
	_, err := s.writer.ExecThen(ctx, func(tx *store.Tx) { markStale(tx, first) },
		`UPDATE certificates SET state = IIF(batch = '', 'held', 'revoke'), code = $2, detail = $3 WHERE key = $1`,
		d.key, reason.DuplicateKey, detail)
	s.Log.Error("two devices have the same key", "first", first, "second", d.serial, "client", admin.Caller(ctx).Name)
	if err != nil {
		return errors.Join(reason.New(reason.NotStored, "%s", detail), err)
	}
	return reason.New(reason.DuplicateKey, "%s", detail)
}
