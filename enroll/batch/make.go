package batch

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/pem"
	"fmt"
	"io"
	"net/url"
	"runtime"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// MakeConfig says which certificates to generate.
type MakeConfig struct {
	// Template holds what all certificates share. Make sets the key and the names. A row's serial is the instance id if
	// the profile has one.
	Template   ca.SelfIssueConfig
	KeyKind    profile.KeyKind
	DNSSuffix  string    // a row without names gets <serial>.<suffix>, if the profile requires a name
	KeyArchive io.Writer // receives a tar archive with SERIAL/key.pem and SERIAL/cert.pem
}

// made is a generated device, or the reason why it could not be generated.
type made struct {
	result  Result
	der     []byte
	archive []byte // its entries of the tar archive
}

// Make generates a key and a self-issued certificate for each row, on all processors, and adds the certificates to w. A
// row that is invalid or repeats a serial is reported to sink and left out.
func Make(ctx context.Context, w *Writer, rows *Rows, cfg MakeConfig, sink Sink) error {
	work := func(_ context.Context, rows []Row) ([]made, error) {
		out := make([]made, len(rows))
		for i, row := range rows {
			var err error
			if out[i], err = cfg.device(row); err != nil {
				out[i].result = failure(row.Serial, err)
			}
		}
		return out, nil
	}
	seen := newIndex()
	use := func(d made) error {
		if d.result.Code == reason.Accepted && seen.add([]byte(d.result.Serial), 1) != 0 {
			d.result.Code = reason.DuplicateSerial
		}
		if d.result.Code == reason.Accepted {
			if _, err := cfg.KeyArchive.Write(d.archive); err != nil {
				return err
			}
			err := w.Add(Item{Serial: d.result.Serial, DER: d.der}, uint64(cfg.Template.Profile.ID), nil)
			if err != nil {
				return err
			}
		}
		return sink(d.result)
	}
	err := pipeline(ctx, runtime.GOMAXPROCS(0), chunks(rows.All, 128), work, func(devices []made) error {
		for _, d := range devices {
			if err := use(d); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if rows.err != nil {
		return fmt.Errorf("reading the serials: %w", rows.err)
	}
	return tar.NewWriter(cfg.KeyArchive).Close() // writes the end of the archive
}

func (cfg *MakeConfig) device(row Row) (d made, err error) {
	if row.Err != nil {
		return d, row.Err
	}
	c := cfg.Template
	c.Serial = row.Serial
	c.DNSNames = row.DNS
	c.Rand = rand.Reader
	// Verifying each new signature would be slow. "quorate batch check" and the members verify it later.
	c.SkipVerify = true
	if c.Profile.Instance {
		c.Serial = ""
		c.Instance = row.Serial
	}
	if len(c.DNSNames) == 0 && c.Profile.SANRequired {
		name, err := ca.DefaultName(row.Serial, cfg.DNSSuffix)
		if err != nil {
			return d, err
		}
		c.DNSNames = []string{name}
	}
	if c.Key, err = ca.GenerateKey(cfg.KeyKind, rand.Reader); err != nil {
		return d, err
	}
	if d.der, err = ca.SelfIssue(c); err != nil {
		return d, err
	}
	key, err := ca.MarshalKey(c.Key)
	if err != nil {
		return d, err
	}
	d.result.Serial = row.Serial
	d.archive, err = archive(row.Serial, key, d.der, c.NotBefore)
	return d, err
}

// archive returns the tar entries of one device.
func archive(serial string, key, cert []byte, modified time.Time) ([]byte, error) {
	dir := url.PathEscape(serial)
	if strings.HasPrefix(dir, ".") {
		dir = "%2E" + dir[1:]
	}
	out := bytes.NewBuffer(make([]byte, 0, 2560))
	w := tar.NewWriter(out)
	for _, f := range []struct {
		name string
		mode int64
		data []byte
	}{
		{"/key.pem", 0o600, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})},
		{"/cert.pem", 0o644, ca.EncodeCertificate(cert)},
	} {
		err := w.WriteHeader(&tar.Header{Name: dir + f.name, Mode: f.mode, Size: int64(len(f.data)), ModTime: modified})
		if err != nil {
			return nil, err
		}
		if _, err := w.Write(f.data); err != nil {
			return nil, err
		}
	}
	err := w.Flush()
	return out.Bytes(), err
}
