package org

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

func TestCoverageWarnings(t *testing.T) {
	const serial, dns, plmn = ledger.NamespaceSerial, ledger.NamespaceDNS, ledger.NamespacePLMN
	for _, test := range []struct {
		profile string
		types   []uint64
		want    string // the namespaces that are suggested
	}{
		{"small-cell", []uint64{serial, dns}, ""},
		{"small-cell", []uint64{serial, plmn}, ""},
		{"small-cell", []uint64{serial}, "dns:DOMAIN"},
		{"small-cell", []uint64{ledger.NamespaceHardware}, "serial:PREFIX dns:DOMAIN"},
		{"iot", []uint64{serial}, ""},
		{"iot", []uint64{dns}, "serial:PREFIX"},
		{"nf", []uint64{plmn}, ""},
		{"nf", []uint64{serial}, "dns:DOMAIN"},
	} {
		p, _ := profile.ByName(test.profile)
		var got []string
		for _, warning := range coverageWarnings([]uint64{uint64(p.ID)}, test.types) {
			_, suggestion, _ := strings.Cut(warning, "--namespace ")
			got = append(got, suggestion)
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%s with the types %v: suggested %q, want %q", test.profile, test.types, got, test.want)
		}
	}
}
