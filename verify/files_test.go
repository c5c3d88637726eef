package verify_test

import (
	"bytes"
	"encoding/pem"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/verify"
)

var update = flag.Bool("update", false, "regenerate testdata/vectors")

const vectorFiles = "../testdata/vectors"

// storedVectors maps directory names to the vectors that are kept as files, for verifiers in other languages.
var storedVectors = map[string]string{
	"good":                 "good",
	"post-quantum":         postQuantumPrefix + "good",
	"good-7-members":       "good: 7 members",
	"good-resumed":         "good: resumed, in the second chunk",
	"revoked":              "revoked, in the second chunk",
	"suspended":            "suspended",
	"one-member-twice":     "status: one member twice",
	"one-liar-of-four":     "one liar of four says that an old tree is new",
	"older-epoch":          "status: an older epoch under a newer checkpoint",
	"right-number":         "chunk: another with the right number",
	"smuggled":             "entry: a certificate within another",
	"transaction-posed":    "entry: a transaction posing as a publication",
	"policy-expired":       "terms: past its expiry",
	"policy-term-misspelt": "terms: no term 4",
	"log-1":                "log 1: by the policy of log 0",
	"log-7-revoked":        "log 7: revoked",
	"log-leading-zero":     "receipt: origin with leading zeros",
	"log-of-others":        "receipt: origin with another channel, log 1",
	"block-of-log-7":       "epoch: a block of log 7 under log 1",
	"lost-receipt":         "continuation: a lost receipt with a status",
	"lost-status":          "continuation: an epoch of an earlier block, as a status",
	"two-of-four-renew":    "a liar and a member that is behind say that an old tree is new",
	"private-name":         "names: db.internal of operator 1",
	"private-name-alone":   "names: db.internal of operator 0",
	"private-name-other":   "names: db.internal of operator 2",
	"snapshot-good":        "snapshot: ACME-R2",
	"snapshot-revoked":     "snapshot: ACME-K2",
	"snapshot-old-bits":    "snapshot: the chunks of an older epoch",
}

// files returns the contents of a vector's files, by file name.
func (v *vector) files() map[string][]byte {
	expected := fmt.Appendf(nil, "now %d\nmax-age %d\n", v.Now, v.MaxAge)
	if v.Host != "" {
		expected = fmt.Appendf(expected, "host %s\n", v.Host)
	}
	if v.Operator != "" {
		expected = fmt.Appendf(expected, "operator %s\n", v.Operator)
	}
	return map[string][]byte{
		"policy": v.Policy, "receipt.tlog-proof": v.Receipt, v.statusFile(): v.Status,
		"cert.pem": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: v.Cert}),
		"expected": fmt.Appendf(expected, "verdict %s\n", v.Want),
	}
}

func (v *vector) statusFile() string {
	if verify.IsSnapshot(v.Status) {
		return "status.snapshot"
	}
	return "status.tlog-proof"
}

// TestVectorFiles checks that the stored files match the vectors, and that the verifier gives the expected result for
// them.
func TestVectorFiles(t *testing.T) {
	for dir, name := range storedVectors {
		v := named(t, name)
		for file, want := range v.files() {
			path := filepath.Join(vectorFiles, dir, file)
			if *update {
				testkit.Check(t, os.MkdirAll(filepath.Dir(path), 0o755))
				testkit.Check(t, os.WriteFile(path, want, 0o644))
			}
			if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s differs from the vector %q (run go test ./verify -update): %v", path, name, err)
			}
		}
		der, err := ca.ReadCertificate(filepath.Join(vectorFiles, dir, "cert.pem"))
		testkit.Check(t, err)
		v.Cert = der
		if got := v.verify(); got != v.Want {
			t.Errorf("%s: %s, want %s", dir, got, v.Want)
		}
	}
	dirs, err := os.ReadDir(vectorFiles)
	testkit.Check(t, err)
	for _, d := range dirs {
		if d.IsDir() && storedVectors[d.Name()] == "" {
			t.Errorf("%s/%s belongs to no vector", vectorFiles, d.Name())
		}
	}
}
