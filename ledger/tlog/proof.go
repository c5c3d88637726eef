package tlog

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

const (
	// MaxExtra is the maximum size of a proof's extra data, in bytes. Its base64 form fits in the 64 KiB lines that
	// other parsers accept.
	MaxExtra = 49_000

	// MaxPath is the maximum length of an audit path, which is the height of a tree of 2^63-1 leaves.
	MaxPath = 63

	// MaxProof is the maximum size of a proof file, in bytes. It allows for the largest checkpoint, path and extra
	// data.
	MaxProof = MaxNote + (70 << 10)

	proofHeader = "c2sp.org/tlog-proof@v1"
)

// A Proof shows that an entry is in a log (c2sp.org/tlog-proof). It consists of the entry's index, its audit path and a
// signed checkpoint.
type Proof struct {
	Extra []byte // optional and unauthenticated; at most MaxExtra bytes
	Index uint64 // zero-based index of the entry
	Path  []Hash // audit path from the leaf's sibling upwards; at most MaxPath hashes
	Note  []byte // the signed checkpoint; see ParseNote
}

// Format returns the proof in the tlog-proof file format.
func (p *Proof) Format() []byte {
	var b bytes.Buffer
	b.WriteString(proofHeader + "\n")
	if len(p.Extra) > 0 {
		b.WriteString("extra " + base64.StdEncoding.EncodeToString(p.Extra) + "\n")
	}
	b.WriteString("index " + strconv.FormatUint(p.Index, 10) + "\n")
	for _, h := range p.Path {
		b.WriteString(base64.StdEncoding.EncodeToString(h[:]) + "\n")
	}
	b.WriteByte('\n')
	b.Write(p.Note)
	return b.Bytes()
}

// ParseProof is the inverse of [Proof.Format] and accepts no other encoding. It does not verify the proof. An error has
// the code reason.BadProofFile, or reason.BadCheckpoint if only the checkpoint is malformed.
func ParseProof(data []byte) (*Proof, error) {
	p, err := parseProof(data)
	if err != nil {
		return nil, reason.New(reason.BadProofFile, "%v", err)
	}
	if _, _, err := ParseNote(p.Note); err != nil {
		return nil, err
	}
	return p, nil
}

func parseProof(data []byte) (*Proof, error) {
	if len(data) > MaxProof {
		return nil, fmt.Errorf("a proof of %d bytes, at most %d are allowed", len(data), MaxProof)
	}
	head, note, ok := strings.Cut(string(data), "\n\n")
	if !ok {
		return nil, errors.New("no empty line before the checkpoint")
	}
	p := &Proof{Note: []byte(note)}
	lines := strings.Split(head, "\n")
	if lines[0] != proofHeader {
		return nil, fmt.Errorf("the first line is not %s", proofHeader)
	}
	lines = lines[1:]
	if len(lines) > 0 {
		if encoded, ok := strings.CutPrefix(lines[0], "extra "); ok {
			extra, err := parseExtra(encoded)
			if err != nil {
				return nil, fmt.Errorf("extra line: %w", err)
			}
			p.Extra = extra
			lines = lines[1:]
		}
	}
	if len(lines) == 0 || !strings.HasPrefix(lines[0], "index ") {
		return nil, errors.New("no index line")
	}
	index, err := parseDecimal(strings.TrimPrefix(lines[0], "index "))
	if err != nil || index >= maxSize {
		return nil, fmt.Errorf("%.60q does not give an index below 2^63-1", lines[0])
	}
	p.Index = index
	lines = lines[1:]
	if len(lines) > MaxPath {
		return nil, fmt.Errorf("a path of %d hashes, at most %d are allowed", len(lines), MaxPath)
	}
	for i, line := range lines {
		h, err := parseHash(line)
		if err != nil {
			return nil, fmt.Errorf("hash %d of the path: %w", i, err)
		}
		p.Path = append(p.Path, h)
	}
	if !bytes.Equal(p.Format(), data) {
		return nil, errors.New("the encoding is not canonical")
	}
	return p, nil
}

func parseExtra(encoded string) ([]byte, error) {
	if len(encoded) > base64.StdEncoding.EncodedLen(MaxExtra) {
		return nil, fmt.Errorf("more than %d bytes", MaxExtra)
	}
	extra, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if err != nil {
		return nil, err
	}
	if len(extra) == 0 {
		return nil, errors.New("the line is empty; omit it if there is no extra data")
	}
	if len(extra) > MaxExtra {
		return nil, fmt.Errorf("more than %d bytes", MaxExtra)
	}
	return extra, nil
}

// Verify checks that trust accepts the proof's checkpoint, and that the checkpoint's tree has the hash leaf at p.Index.
// trust is usually a *Policy. The error comes from trust or has the code reason.NotIncluded. Verify does not
// authenticate p.Extra.
func (p *Proof) Verify(trust NoteVerifier, leaf Hash) (*Verified, error) {
	v, err := trust.Verify(p.Note)
	if err != nil {
		return nil, err
	}
	if err := VerifyInclusion(p.Path, p.Index, v.Size, leaf, v.Root); err != nil {
		return nil, err
	}
	return v, nil
}
