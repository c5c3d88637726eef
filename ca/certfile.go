package ca

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
)

// EncodeCertificate returns a DER certificate as PEM.
func EncodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// WriteCertificate writes a new certificate file. It never overwrites.
func WriteCertificate(path string, der []byte) error {
	return durable.Create(path, EncodeCertificate(der), 0o644)
}

// maxCertificateFile is the maximum size in bytes of a file with one certificate. It allows for the largest certificate
// in PEM, preceded by the output of `openssl x509 -text`.
const maxCertificateFile = 64 << 10

// ErrNotCertificate is wrapped by the error for a file that holds something other than a certificate, such as a private
// key. The error for a damaged certificate does not wrap it.
var ErrNotCertificate = errors.New("not a certificate")

// ErrAmbiguous is wrapped by the error for a file in which different programs may find different certificates.
var ErrAmbiguous = errors.New("other programs may read another certificate from this file")

const pemBegin = "-----BEGIN "

// plainBlock matches the one form of a PEM certificate that every program reads: the label CERTIFICATE, and nothing but
// lines of base64 (RFC 7468 section 5.1).
var plainBlock = regexp.MustCompile(
	`(?m)^-----BEGIN CERTIFICATE-----[ \t\r]*\n([A-Za-z0-9+/=]+[ \t\r]*\n)+-----END CERTIFICATE-----`)

// ReadCertificate reads a file with one DER certificate or one PEM chain, and returns the DER of the first certificate.
// OpenSSL reads the same certificate from every file that ReadCertificate accepts, so a program may check a stranger's
// file and then pass it on. The result always passes profile.CheckShape, so it is never a key and has no key appended.
//
// A PEM file may also hold text, the certificate's private key and, after the certificate, the chain of CAs that issued
// it. Any other content fails with reason.BadCertificateFile.
func ReadCertificate(path string) ([]byte, error) {
	return readCertificate(path, func(data []byte) ([]byte, error) {
		der, err := DecodeCertificate(data)
		if err != nil {
			return nil, err
		}
		if !isPlain(data, der) {
			return nil, errors.New("only imports read this format; convert the file to plain PEM or DER")
		}
		return der, nil
	})
}

// isPlain reports whether a file that DecodeCertificate has accepted is the DER itself, or has it in a plainBlock.
func isPlain(file, der []byte) bool {
	block, _ := pem.Decode(plainBlock.Find(file))
	return bytes.Equal(file, der) || block != nil && bytes.Equal(block.Bytes, der)
}

// ImportCertificate is like ReadCertificate, but also reads the formats of DecodeCertificate. It is for an
// organisation's own files.
func ImportCertificate(path string) ([]byte, error) { return readCertificate(path, DecodeCertificate) }

func readCertificate(path string, decode func([]byte) ([]byte, error)) ([]byte, error) {
	data, err := readFile(path, maxCertificateFile, func(info fs.FileInfo) error {
		if info.Size() > maxCertificateFile {
			return reason.New(reason.BadCertificateFile, "%s: %d bytes", path, info.Size())
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	der, err := decode(data)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", reason.New(reason.BadCertificateFile, "%s", path), err)
	}
	return der, nil
}

// DecodeCertificate returns the DER of the certificate in a file's content. Besides PEM and DER, it reads PKCS#7, bare
// base64, text with a byte order mark or in UTF-16, and DER that is padded with 0x00 or 0xff. For PKCS#12 the error
// gives the command that converts the file. Its errors have no reason code.
func DecodeCertificate(data []byte) (der []byte, err error) {
	switch {
	case bytes.Contains(data, []byte(pemBegin)): // OpenSSL looks for PEM first, even inside DER.
		der, err = certificateInPEM(data)
	case isDER(data):
		der, err = certificateInDER(data)
	default:
		der, err = certificateInPEM(plainText(data))
	}
	if err != nil {
		return nil, err
	}
	if err := checkShape(der); err != nil {
		return nil, err
	}
	return der, nil
}

// isDER reports whether data starts like a DER SEQUENCE. Text can start with the same byte, '0', so a SEQUENCE with a
// short length, such as an elliptic curve key, counts only if the data has no PEM header.
func isDER(data []byte) bool {
	return len(data) > 1 && data[0] == 0x30 && (data[1] >= 0x80 || !bytes.Contains(data, []byte(pemBegin)))
}

// checkShape calls profile.CheckShape. It returns ErrNotCertificate for another kind of structure, and a different
// error for a damaged certificate.
func checkShape(der []byte) error {
	err := profile.CheckShape(der)
	switch code, _ := reason.CodeOf(err); {
	case err == nil:
		return nil
	case code == reason.DERTag:
		return ErrNotCertificate
	default:
		return fmt.Errorf("not exactly one DER certificate (%v)", err)
	}
}

// isBinary reports whether data has a control character that text does not have. Every DER certificate has one, and so
// does PEM in UTF-16.
func isBinary(data []byte) bool {
	return slices.ContainsFunc(data, func(b byte) bool { return b < '\t' })
}

// PEMBlocks returns the blocks of a PEM file. It refuses a file from which another program could take another first
// certificate. Programs differ in which labels they know and which damage they tolerate, and they all go on to the next
// block without an error.
func PEMBlocks(text []byte) (blocks []*pem.Block, _ error) {
	text = bytes.TrimRight(bytes.TrimPrefix(text, []byte(byteOrderMark)), "\x00")
	if isBinary(text) && bytes.Contains(text, []byte(pemBegin)) {
		return nil, fmt.Errorf("%w: it has both PEM and binary data", ErrAmbiguous)
	}
	certificates := 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block)
		if strings.HasSuffix(block.Type, "CERTIFICATE") || block.Type == "PKCS7" || block.Type == "CMS" {
			certificates++
		}
	}
	switch {
	case len(blocks) != bytes.Count(text, []byte(pemBegin)):
		return nil, errors.New("a PEM block is damaged")
	case certificates > 1 && certificates != len(plainBlock.FindAllIndex(text, -1)):
		return nil, errors.New("each certificate of a chain must be a block CERTIFICATE without headers or empty lines")
	}
	return blocks, nil
}

// certificateInPEM returns the device certificate in PEM text, and checks that the other blocks belong with it.
func certificateInPEM(text []byte) ([]byte, error) {
	if !bytes.Contains(text, []byte(pemBegin)) {
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(string(text)), ""))
		if err == nil && isDER(der) {
			return certificateInDER(der)
		}
		return nil, errors.New("no certificate in PEM or DER")
	}
	blocks, err := PEMBlocks(text)
	if err != nil {
		return nil, err
	}
	var all [][]byte
	var other bool
	for _, block := range blocks {
		switch block.Type {
		case "CERTIFICATE", "X509 CERTIFICATE", "PKCS7", "CMS":
			all = append(all, block.Bytes)
		case "TRUSTED CERTIFICATE": // OpenSSL appends trust settings
			first, _ := splitDER(block.Bytes)
			all = append(all, first)
		default:
			other = other ||
				!strings.HasSuffix(block.Type, "PRIVATE KEY") && !strings.HasSuffix(block.Type, " PARAMETERS")
		}
	}
	switch {
	case len(all) == 0:
		return nil, ErrNotCertificate
	case other:
		return nil, errors.New("a PEM block is not a certificate")
	}
	for i := 1; i < len(all); i++ {
		if !issued(all[i], all[i-1]) {
			return nil, errNoChain
		}
	}
	return certificateInDER(all[0])
}

var errNoChain = errors.New("found several certificates that do not form a chain")

// issued reports whether issuer is a CA certificate whose subject is the issuer name in der. It verifies no signature.
func issued(issuer, der []byte) bool {
	above, err := ParseIssuer(issuer)
	return err == nil && above.IsCA && bytes.Equal(issuerName(der), above.RawSubject)
}

// Stream reads certificates one after another from a PEM stream of any length. It ignores text between them. A block
// that is of another type, truncated, indented, too long or fails profile.CheckShape ends the stream with an error, so
// that no certificate is skipped silently and no key is returned.
func Stream(r io.Reader) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		lines := bufio.NewScanner(r)
		lines.Buffer(nil, 4*profile.MaxCertificate)
		var block bytes.Buffer
		inside := false
		for lines.Scan() {
			line := strings.TrimPrefix(strings.TrimRight(lines.Text(), "\r"), byteOrderMark)
			if isBinary(bytes.TrimRight(lines.Bytes(), "\x00")) {
				yield(nil, reason.New(reason.BadCertificateFile, "the stream has binary data; convert it to PEM"))
				return
			}
			begin := strings.Contains(line, pemBegin)
			end := strings.Contains(line, "-----END ")
			// BEGIN is valid only outside a block, and END only inside one.
			if begin == inside && (begin || end) {
				yield(nil,
					reason.New(reason.BadCertificateFile, "a BEGIN without END or an END without BEGIN in the stream"))
				return
			}
			if begin {
				inside = true
				block.Reset()
			}
			if !inside {
				continue
			}
			block.WriteString(line + "\n")
			if block.Len() > 2*profile.MaxCertificate {
				yield(nil, reason.New(reason.DERTooLarge, "a PEM block in the stream"))
				return
			}
			if !end {
				continue
			}
			inside = false
			p, _ := pem.Decode(block.Bytes())
			if p == nil || p.Type != "CERTIFICATE" {
				yield(nil,
					reason.New(reason.BadCertificateFile, "the stream contains a PEM block that is not a certificate"))
				return
			}
			if err := checkShape(p.Bytes); err != nil {
				yield(nil, reason.New(reason.BadCertificateFile, "a CERTIFICATE block in the stream is %v", err))
				return
			}
			if !yield(p.Bytes, nil) {
				return
			}
		}
		if err := lines.Err(); err != nil {
			yield(nil, fmt.Errorf("reading certificates: %w", err))
			return
		}
		if inside {
			yield(nil, errors.New("reading certificates: the stream ends inside a certificate"))
		}
	}
}
