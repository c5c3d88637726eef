package ledger

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ledger/tlog"
)

// SnapshotLine is the first line of a status snapshot. It identifies the format and its version.
const SnapshotLine = "quorate/snapshot/1\n"

// SnapshotHead returns the header of a status snapshot: SnapshotLine, the length of proof in decimal, a line feed, and
// proof. proof is the receipt of the epoch that ends the tree. The rest of a snapshot is a gzip member with all
// status chunks. An update has the same header.
func SnapshotHead(proof []byte) []byte {
	return append([]byte(SnapshotLine+strconv.Itoa(len(proof))+"\n"), proof...)
}

// ReadSnapshotHead reads the header of a status snapshot and returns its proof, without verifying it. It reads at most
// two lines and tlog.MaxProof bytes. If the snapshot is truncated, the error wraps io.EOF or io.ErrUnexpectedEOF.
func ReadSnapshotHead(r *bufio.Reader) ([]byte, error) {
	first := make([]byte, len(SnapshotLine))
	if _, err := io.ReadFull(r, first); err != nil {
		return nil, fmt.Errorf("reading the first line: %w", err)
	}
	if string(first) != SnapshotLine {
		return nil, fmt.Errorf("the first line is not %s", strings.TrimSuffix(SnapshotLine, "\n"))
	}
	var digits []byte
	for {
		b, err := r.ReadByte()
		if err != nil {
			return nil, fmt.Errorf("reading the length of the proof: %w", err)
		}
		if b == '\n' {
			break
		}
		digits = append(digits, b)
		if len(digits) > 6 {
			return nil, fmt.Errorf("the second line is not a length of at most %d", tlog.MaxProof)
		}
	}
	n, err := strconv.ParseUint(string(digits), 10, 32)
	if err != nil || strconv.FormatUint(n, 10) != string(digits) || n > tlog.MaxProof {
		return nil, fmt.Errorf("%q is not a length of at most %d", digits, tlog.MaxProof)
	}
	proof := make([]byte, n)
	if _, err := io.ReadFull(r, proof); err != nil {
		return nil, fmt.Errorf("reading the proof: %w", err)
	}
	return proof, nil
}
