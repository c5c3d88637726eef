// Package subjects commits to a table of personal records, so that one person's records can be checked without showing
// the others.
//
// The table's digest is the root of a Merkle tree (RFC 6962 section 2.1) with one leaf for each row. Each leaf has its
// own salt, which derives from the provider's secret. So neither the digest nor a proof can confirm a guessed id.
package subjects

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// A Record is one row of a table, with the proof that the table's digest covers it.
type Record struct {
	Fields map[string]string `json:"fields"` // by the column's title in lower case
	Index  uint64            `json:"index"`
	Salt   scenarios.Hex     `json:"salt"`
	Path   scenarios.Hex     `json:"path"` // the hashes of the audit path, concatenated
}

func (r Record) leaf() tlog.Hash {
	return tlog.LeafHash(ledger.Encode([]any{"quorate/circulation/record/1", []byte(r.Salt), r.Fields}))
}

// Verify checks that the record is one of the rows of the table with a digest. An error has the code
// reason.NotIncluded.
func (r Record) Verify(digest []byte, rows uint64) error {
	if len(r.Path)%sha256.Size != 0 || len(digest) != sha256.Size {
		return reason.New(reason.NotIncluded, "a path of %d bytes cannot lead to a digest of %d bytes",
			len(r.Path), len(digest))
	}
	var path []tlog.Hash
	for i := 0; i < len(r.Path); i += sha256.Size {
		path = append(path, tlog.Hash(r.Path[i:]))
	}
	return tlog.VerifyInclusion(path, r.Index, rows, r.leaf(), tlog.Hash(digest))
}

// A Table is a CSV file in which one column has the id of the person whom a row is about.
type Table struct {
	column  string
	records []Record // without paths
	tree    *tlog.ChunkTree
}

// Read parses a table in which every row has a value in the column. The secret is 32 random bytes that only the
// provider knows. An error never quotes a row.
func Read(data []byte, column string, secret []byte) (*Table, error) {
	t := &Table{column: strings.ToLower(column)}
	rows, err := scenarios.ReadTable(data, t.column)
	if err != nil {
		return nil, fmt.Errorf("reading the records: %w", err)
	}
	leaves := make([]tlog.Hash, len(rows))
	for i, row := range rows {
		mac := hmac.New(sha256.New, secret)
		mac.Write(binary.BigEndian.AppendUint64(nil, uint64(i)))
		t.records = append(t.records, Record{Fields: row.Fields, Index: uint64(i), Salt: mac.Sum(nil)})
		leaves[i] = t.records[i].leaf()
	}
	t.tree = tlog.NewChunkTree(leaves)
	return t, nil
}

// Digest returns the 32 bytes that stand for the table on the ledger.
func (t *Table) Digest() []byte {
	root := t.tree.Root()
	return root[:]
}

// Find returns a subject's records in the order of the file.
func (t *Table) Find(subject string) (found []Record) {
	for _, r := range t.records {
		if r.Fields[t.column] != subject {
			continue
		}
		for _, hash := range t.tree.Path(r.Index) {
			r.Path = append(r.Path, hash[:]...)
		}
		found = append(found, r)
	}
	return found
}
