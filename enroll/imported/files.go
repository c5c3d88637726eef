package imported

import (
	"bufio"
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/profile"
)

const (
	maxCRLFile = 128 << 20 // bytes
	maxDepth   = 8         // of folders, which also ends a loop of symbolic links
	pemBegin   = "-----BEGIN "
)

// Files are the files that [ReadFiles] reads.
type Files struct {
	// Paths are files and folders. A file has any number of certificates in PEM, any number of CRLs in PEM, or one of
	// either in DER. Of a folder, all files and subfolders are read, except those whose names start with a dot.
	Paths []string
	// Issuers are the CAs, one of which must have signed each CRL.
	Issuers []*x509.Certificate
	// Credential is attached to every certificate. It may be empty.
	Credential string
}

// errStopped ends the reading when the consumer wants no more items.
var errStopped = errors.New("stopped")

// ReadFiles returns the items in files. It holds one certificate or one file of CRLs at a time. The stream ends with a
// refusal at the first file that has anything else, or nothing.
func ReadFiles(files Files) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		r := newFileReader(files, func(item Item) bool { return yield(item, nil) })
		for _, path := range files.Paths {
			if err := r.readPath(path, 0); err != nil {
				if !errors.Is(err, errStopped) {
					yield(Item{}, err)
				}
				return
			}
		}
	}
}

type fileReader struct {
	Files
	buffer *bufio.Reader
	yield  func(Item) bool
}

func newFileReader(files Files, yield func(Item) bool) *fileReader {
	return &fileReader{files, bufio.NewReader(nil), yield}
}

func (r *fileReader) emit(item Item) error {
	if !r.yield(item) {
		return errStopped
	}
	return nil
}

func (r *fileReader) readPath(path string, depth int) error {
	file, err := os.Open(path)
	if err != nil {
		return refuse(path, "%v", errors.Unwrap(err))
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || !info.IsDir() {
		return r.readFile(path, file)
	}
	if depth == maxDepth {
		return refuse(path, "it lies below more than %d folders", maxDepth)
	}
	for {
		names, err := file.Readdirnames(pageRows)
		for _, name := range names {
			if strings.HasPrefix(name, ".") {
				continue
			}
			if err := r.readPath(filepath.Join(path, name), depth+1); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return refuse(path, "%v", err)
		}
	}
}

// readFile decides by a file's first PEM block what the file has. It reads the file once, so that a pipe works too.
func (r *fileReader) readFile(path string, file io.Reader) error {
	r.buffer.Reset(file)
	limited := &io.LimitedReader{R: r.buffer, N: maxCRLFile + 1}
	// A DER SEQUENCE of more than 127 bytes starts like this, and no text does.
	if start, _ := r.buffer.Peek(2); len(start) == 2 && start[0] == 0x30 && start[1] > 0x80 {
		der, err := readAll(path, limited)
		switch {
		case err != nil:
			return err
		case profile.CheckShape(der) == nil:
			return r.emit(Item{Source: path, Certificate: &Certificate{DER: der, Credential: r.Credential}})
		}
		return r.readCRL(path, der)
	}
	for {
		line, err := r.buffer.ReadSlice('\n')
		begin := bytes.NewReader(bytes.Clone(line))
		switch {
		case bytes.Contains(line, []byte(pemBegin+"X509 CRL")):
			text, err := readAll(path, io.MultiReader(begin, limited))
			if err != nil {
				return err
			}
			return r.readCRLs(path, text)
		case bytes.Contains(line, []byte(pemBegin)):
			return r.readCertificates(path, io.MultiReader(begin, r.buffer))
		case errors.Is(err, io.EOF):
			return refuse(path, "it has neither a certificate nor a CRL")
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return refuse(path, "%v", err)
		}
	}
}

func readAll(path string, file io.Reader) ([]byte, error) {
	data, err := io.ReadAll(file)
	if err != nil {
		return nil, refuse(path, "%v", err)
	}
	if len(data) > maxCRLFile {
		return nil, refuse(path, "a file of CRLs may have at most %d bytes", maxCRLFile)
	}
	return data, nil
}

func (r *fileReader) readCertificates(path string, text io.Reader) error {
	count := 0
	for der, err := range ca.Stream(text) {
		source := path
		count++
		if count > 1 {
			source = fmt.Sprintf("%s, block %d", path, count)
		}
		if err != nil {
			return refuse(source, "%v", err)
		}
		err = r.emit(Item{Source: source, Certificate: &Certificate{DER: der, Credential: r.Credential}})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *fileReader) readCRLs(path string, text []byte) error {
	text = bytes.TrimPrefix(text, []byte("\uFEFF"))
	for range bytes.Count(text, []byte(pemBegin)) { // pem.Decode would skip a damaged block.
		var block *pem.Block
		block, text = pem.Decode(text)
		if block == nil || block.Type != "X509 CRL" {
			return refuse(path, "it starts with a CRL, but has a PEM block that is damaged or is not a CRL")
		}
		if err := r.readCRL(path, block.Bytes); err != nil {
			return err
		}
	}
	return nil
}

func (r *fileReader) readCRL(path string, der []byte) error {
	list, err := crl.Read(der, r.Issuers)
	if err != nil {
		return refuse(path, "%v", err)
	}
	issuer := IssuerKey(list.Signer)
	if list.Number != nil {
		if err := r.emit(Item{Source: path, CRLNumber: &CRLNumber{issuer, list.Number.Text(16)}}); err != nil {
			return err
		}
	}
	for _, e := range list.Entries {
		revocation := &Revocation{issuer, e.Serial.Text(16), e.Since, e.Reason, e.InvalidSince}
		if err := r.emit(Item{Source: path, Revocation: revocation}); err != nil {
			return err
		}
	}
	return nil
}
