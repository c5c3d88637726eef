package profile

import (
	"slices"

	"github.com/quorate-pki/quorate/reason"
)

// NFTypes returns the certificate's network function types (RFC 9310), or nil if the extension is absent or malformed.
func (c *Certificate) NFTypes() []string {
	if len(c.nfTypes) == 0 { // the common case; avoid allocating an error
		return nil
	}
	types, err := c.readNFTypes()
	if err != nil {
		return nil
	}
	return types
}

// maxNFType is the maximum length of an NFType.
const maxNFType = 32

// readNFTypes parses NFTypes ::= SEQUENCE SIZE (1..MAX) OF IA5String (SIZE (1..32)). The types must be in ascending
// ASCII order without duplicates (RFC 9310 section 3). They may contain only capital letters, digits and underscores
// (TS 29.510 clause 6.1.6.3.3).
func (c *Certificate) readNFTypes() ([]string, *reason.Error) {
	d := &der{rest: c.nfTypes}
	list := d.inside(tagSequence)
	var types []string
	for list.err == nil && len(list.rest) > 0 {
		types = append(types, string(list.take(tagIA5String)))
	}
	list.close(d)
	d.end()
	if d.err != nil {
		return nil, reason.New(reason.NFTypesForm, "%v", d.err)
	}
	if len(types) == 0 {
		return nil, reason.New(reason.NFTypesForm, "an empty list")
	}
	for i, t := range types {
		switch {
		case t == "" || len(t) > maxNFType || !only(t, upper+digits+"_"):
			return nil, reason.New(reason.NFTypesForm, "%q", t)
		case i > 0 && t <= types[i-1]:
			return nil, reason.New(reason.NFTypesForm, "%q after %q", t, types[i-1])
		}
	}
	return types, nil
}

// networkFunction checks the nfTypes extension against RFC 9310 if the profile requires it.
func (p *Profile) networkFunction(c *Certificate) *reason.Error {
	switch {
	case !p.NFTypes:
		return nil
	case !slices.Contains(c.Extensions, extNFTypes):
		return reason.New(reason.NFTypesMissing, "")
	case c.nfTypesCritical:
		return reason.New(reason.NFTypesForm, "critical")
	}
	_, err := c.readNFTypes()
	return err
}
