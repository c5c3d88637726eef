package batch

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// maxSingle is the size up to which a file may be one certificate in any encoding. A larger file is a PEM stream.
const maxSingle = 64 << 10

// ImporterConfig says how certificates are added to a batch.
type ImporterConfig struct {
	Profile uint64
	CAs     [][]byte // DER certificates of the registered CAs that issued some of the certificates; optional
	Known   *File    // optional: certificates that it has are not added again
	// Issuer, if not nil, signs certificate requests at the time Now. It must have the same profile.
	Issuer *Issuer
	Now    time.Time
}

// An Importer adds existing certificates to a batch. It reports each certificate to its sink, and also each file or PEM
// block that should be a certificate but is damaged. It does not validate certificates: see File.Check.
type Importer struct {
	Ignored  int // files that are not meant to be certificates, such as keys and notes
	Repeated int // certificates that the batch had already
	Unsigned int // files of requests that were found in a directory or an archive, and skipped for lack of an Issuer

	w       *Writer
	sink    Sink
	profile uint64
	cas     []*profile.Authority
	issuer  *Issuer
	now     time.Time
	seen    map[[16]byte]struct{} // by the start of the SHA-256 of a certificate or a deviceName
	buffer  []byte
}

// NewImporter returns an Importer that adds to w.
func NewImporter(w *Writer, cfg ImporterConfig, sink Sink) (*Importer, error) {
	im := &Importer{w: w, sink: sink, profile: cfg.Profile, issuer: cfg.Issuer, now: cfg.Now,
		seen: map[[16]byte]struct{}{}, buffer: make([]byte, maxSingle)}
	for _, der := range cfg.CAs {
		a, err := profile.ParseAuthority(der)
		if err != nil {
			return nil, fmt.Errorf("the CA's certificate: %w", err)
		}
		im.cas = append(im.cas, a)
	}
	if cfg.Known != nil {
		for it, err := range cfg.Known.Items() {
			if err != nil {
				return nil, err
			}
			im.isNew(it.DER)
			if im.issuer == nil {
				continue
			}
			if cert, err := profile.Read(it.DER); err == nil {
				im.isNew(deviceName(cert.DeviceSerial, cert.SPKI))
			}
		}
	}
	return im, nil
}

// AddPath adds a file, or all files below a directory in the order of their names. It skips hidden files there.
func (im *Importer) AddPath(ctx context.Context, path string) error {
	return im.path(ctx, path, false)
}

// AddStream adds one certificate, a stream of PEM blocks, or a tar archive of such files. Each may be compressed by
// gzip.
func (im *Importer) AddStream(ctx context.Context, name string, r io.Reader) error {
	return im.stream(ctx, name, r, false, 0)
}

// path adds a file or directory. found means that it was found in a directory, and that the user did not name it.
func (im *Importer) path(ctx context.Context, path string, found bool) error {
	if found {
		link, err := os.Lstat(path)
		if err == nil && !link.IsDir() && !link.Mode().IsRegular() {
			// A link to a directory could form a loop, and a pipe could block.
			if target, err := os.Stat(path); err == nil && !target.Mode().IsRegular() {
				im.Ignored++
				return nil
			}
		}
	}
	f, err := os.Open(path)
	if err != nil && found {
		return im.sink(failure(path, err))
	} else if err != nil {
		return err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.IsDir() {
		return im.stream(ctx, path, f, found, 0)
	}
	names, err := f.Readdirnames(-1)
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		if !strings.HasPrefix(name, ".") {
			if err := im.path(ctx, filepath.Join(path, name), true); err != nil {
				return err
			}
		}
	}
	return nil
}

// stream adds the content of a file. depth counts the archives and compressions around it.
func (im *Importer) stream(ctx context.Context, name string, r io.Reader, found bool, depth int) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if found && isAccessory(name) {
		im.Ignored++
		return nil
	}
	n, err := io.ReadFull(r, im.buffer)
	if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return im.sink(failure(name, err))
	}
	head := bytes.Clone(im.buffer[:n])
	whole := io.MultiReader(bytes.NewReader(head), r)
	switch {
	case depth < 3 && bytes.HasPrefix(head, []byte{0x1f, 0x8b}):
		z, err := gzip.NewReader(whole)
		if err != nil {
			return im.sink(failure(name, err))
		}
		return im.stream(ctx, name, z, false, depth+1)
	case depth < 3 && n >= 512 && string(head[257:262]) == "ustar":
		return im.archive(ctx, name, tar.NewReader(bufio.NewReader(whole)), depth+1)
	}
	blocks := bytes.Count(head, []byte(pemBegin))
	switch label, isRequest := requestLabel(head); {
	case blocks > 0 || !isRequest && !strings.EqualFold(filepath.Ext(name), ".csr"):
	case found && im.issuer == nil:
		im.Unsigned++
		return nil
	case label == "":
		return im.addRequest(name, head)
	default:
		return im.blocks(ctx, name, whole, label, im.addRequest)
	}
	if blocks > 0 && (n == maxSingle || blocks != bytes.Count(head, []byte(pemEnd))) {
		return im.blocks(ctx, name, whole, "CERTIFICATE", im.addBlock)
	}
	der, err := ca.DecodeCertificate(head)
	switch {
	case err == nil:
		return im.add(name, der)
	case blocks > 1 && !errors.Is(err, ca.ErrAmbiguous):
		return im.blocks(ctx, name, whole, "CERTIFICATE", im.addBlock)
	case found && blocks == 0 && errors.Is(err, ca.ErrNotCertificate):
		im.Ignored++
		return nil
	}
	return im.sink(failure(name, err))
}

// isAccessory reports whether a file's name says that it is not a certificate.
func isAccessory(name string) bool {
	return slices.Contains([]string{
		".key", ".pub", ".csv", ".json", ".log", ".md", ".txt", ".tlog-proof", ".batch", ".receipts", ".part",
	},
		strings.ToLower(filepath.Ext(name)))
}

func (im *Importer) archive(ctx context.Context, name string, r *tar.Reader, depth int) error {
	for {
		h, err := r.Next()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return im.sink(failure(name, fmt.Errorf("the rest of the archive cannot be read: %w", err)))
		case h.Typeflag == tar.TypeReg && !strings.HasPrefix(filepath.Base(h.Name), "."):
			if err := im.stream(ctx, name+":"+h.Name, r, true, depth); err != nil {
				return err
			}
		}
	}
}

const (
	pemBegin = "-----BEGIN CERTIFICATE-----"
	pemEnd   = "-----END CERTIFICATE-----"
)

// blocks passes the blocks of a PEM stream that have a label to add. A damaged block does not affect the next one.
func (im *Importer) blocks(
	ctx context.Context, name string, r io.Reader, label string, add func(name string, block []byte) error,
) error {
	s := bufio.NewScanner(r)
	s.Buffer(nil, 2*maxSingle)
	s.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		return splitBlocks(data, atEOF, "-----BEGIN "+label+"-----", "-----END "+label+"-----")
	})
	for n := 1; s.Scan() && ctx.Err() == nil; n++ {
		if err := add(fmt.Sprintf("%s:%d", name, n), s.Bytes()); err != nil {
			return err
		}
	}
	if ctx.Err() == nil && s.Err() != nil {
		return im.sink(failure(name, fmt.Errorf("the rest of the stream cannot be read: %w", s.Err())))
	}
	return ctx.Err()
}

// addBlock adds the certificate in a PEM block.
func (im *Importer) addBlock(name string, block []byte) error {
	der, err := ca.DecodeCertificate(block)
	if err != nil {
		return im.sink(failure(name, err))
	}
	return im.add(name, der)
}

// splitBlocks is like a bufio.SplitFunc. A token starts at a BEGIN line and stops after its END line or before the next
// BEGIN line. An END line without a BEGIN line is a token too, so that it is reported.
func splitBlocks(data []byte, atEOF bool, pemBegin, pemEnd string) (advance int, token []byte, err error) {
	begin := bytes.Index(data, []byte(pemBegin))
	end := bytes.Index(data, []byte(pemEnd))
	if end >= 0 && (begin < 0 || end < begin) {
		return end + len(pemEnd), []byte(pemEnd), nil
	}
	if begin < 0 {
		return max(0, len(data)-len(pemBegin)), nil, nil
	}
	stop := len(data)
	if end >= 0 {
		stop = end + len(pemEnd)
	}
	if next := bytes.Index(data[begin+1:stop], []byte(pemBegin)); next >= 0 {
		stop = begin + 1 + next
	} else if end < 0 && !atEOF && stop-begin < maxSingle {
		return begin, nil, nil
	}
	return stop, data[begin:stop], nil
}

func (im *Importer) add(name string, der []byte) error {
	if !im.isNew(der) {
		im.Repeated++
		return nil
	}
	it := Item{Serial: name, DER: der}
	var issuer []byte
	if cert, err := profile.Read(der); err == nil {
		if serial := serialOf(cert); serial != "" {
			it.Serial = serial
		}
		issuer = im.issuerOf(cert)
		if cert.Issued() && issuer == nil {
			return im.sink(failure(it.Serial, fmt.Errorf("the CA %s issued it; name that CA's certificate with --ca",
				profile.FormatName(cert.Issuer))))
		}
	} else if cert, err := x509.ParseCertificate(der); err == nil && cert.Subject.SerialNumber != "" {
		it.Serial = cert.Subject.SerialNumber // the ledger will refuse it, and the report should name the device
	}
	it.Serial = strings.ToValidUTF8(it.Serial, "?")
	if err := im.w.Add(it, im.profile, issuer); err != nil {
		return err
	}
	return im.sink(Result{Serial: it.Serial})
}

// issuerOf returns the DER of the CA that a certificate names as its issuer, or nil.
func (im *Importer) issuerOf(cert *profile.Certificate) []byte {
	for _, a := range im.cas {
		// CAs may share a name, and a certificate need not have an authority key identifier.
		if cert.Issued() && bytes.Equal(cert.Issuer, a.Subject) && (len(im.cas) == 1 || cert.IssuedBy(a.Key)) {
			return a.Raw
		}
	}
	return nil
}

func (im *Importer) isNew(der []byte) bool {
	sum := ledger.Sum(der)
	_, known := im.seen[[16]byte(sum[:])]
	im.seen[[16]byte(sum[:])] = struct{}{}
	return !known
}

// serialOf returns the device serial or the instance id of a certificate, or "".
func serialOf(cert *profile.Certificate) string {
	if id, ok := cert.Instance(); ok && cert.DeviceSerial == "" {
		return id.String()
	}
	return cert.DeviceSerial
}
