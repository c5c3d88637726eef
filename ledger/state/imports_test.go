package state_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestNoUnstableParserImports checks that validation uses neither crypto/x509 nor encoding/asn1. The input that they
// accept changes between Go releases, and verdicts must not.
func TestNoUnstableParserImports(t *testing.T) {
	list := func(args ...string) []string {
		t.Helper()
		out, err := exec.Command("go", append([]string{"list"}, args...)...).Output()
		if err != nil {
			t.Fatal(err)
		}
		return strings.Fields(string(out))
	}
	if slices.Contains(list("-deps", "."), "crypto/x509") {
		t.Error("package state depends on crypto/x509")
	}
	for _, pkg := range []string{".", "..", "../../ca/profile"} {
		if slices.Contains(list("-f", "{{join .Imports \" \"}}", pkg), "encoding/asn1") {
			t.Errorf("%s imports encoding/asn1", pkg)
		}
	}
}
