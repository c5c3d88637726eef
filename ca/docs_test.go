package ca_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
)

const page = "../docs/reference/profiles.md"

func readPage(t *testing.T) string {
	t.Helper()
	data, err := os.ReadFile(page)
	testkit.Check(t, err)
	return string(data)
}

// example returns the documentation's fenced block that starts with ```<language> <name>.
func example(t *testing.T, name string) string {
	t.Helper()
	m := regexp.MustCompile("(?ms)^```[a-z]+ "+regexp.QuoteMeta(name)+"\n(.*?)^```$").FindAllStringSubmatch(readPage(t),
		-1)
	if len(m) != 1 {
		t.Fatalf("%s has the example %q %d times", page, name, len(m))
	}
	return m[0][1]
}
