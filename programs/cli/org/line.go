package org

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli/signing"
)

// grantLine adds the rights, profiles, namespaces and ranges of a line key to its registration.
func (f *keyForm) grantLine(s *signing.Session, l *ledger.LineKey, warnings io.Writer) (err error) {
	l.Rights = ledger.RightPublish
	if !f.publishOnly {
		l.Rights |= ledger.RightSuspend
	}
	if l.Profiles, err = input.ProfileIDs(f.profiles); err != nil {
		return err
	}
	var types []uint64
	for _, name := range f.namespaces {
		n, err := s.Namespace(name)
		if err != nil {
			return err
		}
		l.Namespaces = append(l.Namespaces, n.ID)
		types = append(types, n.Type)
	}
	for _, text := range f.ranges {
		r, err := parseRange(text)
		if err != nil {
			return err
		}
		l.Ranges = append(l.Ranges, r)
	}
	if len(l.Ranges) > 0 && len(l.Namespaces) == 0 {
		return input.Usage(errors.New("--range limits only serials, so the key could use every DNS name of the organisation; add --namespace for each namespace that it needs"))
	}
	if len(l.Namespaces) == 0 {
		l.Coverage = ledger.AllNamespaces
		return nil
	}
	profiles := l.Profiles
	if len(profiles) == 0 {
		profiles = s.Orgs[l.Owner].Profiles
	}
	for _, warning := range coverageWarnings(profiles, types) {
		fmt.Fprintln(warnings, "warning:", warning)
	}
	return nil
}

func parseRange(text string) (ledger.Range, error) {
	at := strings.LastIndex(text, ":")
	low, high, ok := strings.Cut(text[at+1:], "-")
	from, lowErr := strconv.ParseUint(low, 10, 64)
	to, highErr := strconv.ParseUint(high, 10, 64)
	if at < 0 || !ok || lowErr != nil || highErr != nil {
		return ledger.Range{}, input.Usage(fmt.Errorf("--range %q is invalid; use PREFIX:LOW-HIGH, such as ACME-:1-5000", text))
	}
	return ledger.Range{Prefix: text[:at], Low: from, High: to}, nil
}

// coverageWarnings returns a warning for each name that a profile requires and that no namespace of the given types can
// contain.
func coverageWarnings(profiles, types []uint64) (warnings []string) {
	hasDNS := slices.Contains(types, ledger.NamespaceDNS) || slices.Contains(types, ledger.NamespacePLMN)
	for _, p := range profile.All() {
		if !slices.Contains(profiles, uint64(p.ID)) {
			continue
		}
		const format = "the key cannot publish %s certificates, because they have %s; add --namespace %s"
		if p.DeviceSerial && !slices.Contains(types, ledger.NamespaceSerial) {
			warnings = append(warnings, fmt.Sprintf(format, p.Name, "a serial", "serial:PREFIX"))
		}
		if !hasDNS && (p.HomeDomain || p.SANRequired && slices.Equal(p.SANs, []profile.SANKind{profile.SANDNS})) {
			warnings = append(warnings, fmt.Sprintf(format, p.Name, "a DNS name", "dns:DOMAIN"))
		}
	}
	return warnings
}
