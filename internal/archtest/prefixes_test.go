package archtest

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// domainPrefix matches a domain separation string, such as "quorate/seal/1" or "quorate batch 1", at the start of a
// text.
var domainPrefix = regexp.MustCompile(`^quorate([/-][a-z/-]+/[0-9]+| [a-z]+ [0-9]+\n)`)

// TestDomainPrefixesAreDistinct checks that each domain separation string is written only once in the source, and that
// none is the start of another. A signature or hash for one purpose is then never valid for another.
func TestDomainPrefixesAreDistinct(t *testing.T) {
	enterRoot(t)
	type use struct{ text, where string }
	var uses []use
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		for text, where := range stringLiterals(path, source) {
			if text == "/1\n" {
				t.Errorf("%s: write the whole prefix as one string, so that this test can see it", where)
			}
			if domainPrefix.MatchString(text) {
				uses = append(uses, use{text, where})
			}
		}
		return err
	})
	if err != nil || len(uses) < 25 {
		t.Fatalf("found %d prefixes, want at least 25: %v", len(uses), err)
	}
	for i, a := range uses {
		for j, b := range uses {
			if i != j && strings.HasPrefix(b.text, domainPrefix.FindString(a.text)) {
				t.Errorf("%q at %s is not distinct from %q at %s", a.text, a.where, b.text, b.where)
			}
		}
	}
}

// stringLiterals yields the value and the position of each string literal in a Go file.
func stringLiterals(path string, source []byte) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		file := token.NewFileSet().AddFile(path, -1, len(source))
		var s scanner.Scanner
		s.Init(file, source, nil, 0)
		for pos, kind, literal := s.Scan(); kind != token.EOF; pos, kind, literal = s.Scan() {
			text, err := strconv.Unquote(literal)
			if kind == token.STRING && err == nil && !yield(text, file.Position(pos).String()) {
				return
			}
		}
	}
}
