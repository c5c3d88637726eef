package policies

import (
	"math"
	"strings"

	"go.starlark.net/starlark"

	"github.com/quorate-pki/quorate/ledger"
)

// Facts returns the names of the facts that rules can read, as docs/guides/member/rules.md lists them. Adding one
// changes the protocol.
func Facts() []string {
	return strings.Fields(`
		kind time profile organisation organisation_id roles endorser namespaces name_evidence
		possession protection subject serial device_serial dns_names instance hardware_type nf_types
		key_kind key_bits signature not_before not_after never_expires key_usage extended_key_usage extensions`)
}

// factOf returns the named fact as a Starlark value, or nil if there is no such fact.
func factOf(c *ledger.Candidate, name string) starlark.Value {
	switch name {
	case "kind":
		return starlark.String(c.Kind)
	case "time":
		return millis(c.Time)
	case "profile":
		return starlark.String(c.Profile)
	case "organisation":
		return starlark.String(c.Organisation)
	case "organisation_id":
		return starlark.String(c.OrganisationID)
	case "roles":
		return stringList(c.Roles)
	case "endorser":
		return starlark.String(c.Endorser)
	case "namespaces":
		return stringList(c.Namespaces)
	case "name_evidence":
		return starlark.String(c.NameEvidence)
	case "possession":
		return starlark.String(c.Possession)
	case "protection":
		return starlark.String(c.Protection)
	case "subject":
		return attributes(c.Subject)
	case "serial":
		return starlark.String(c.Serial)
	case "device_serial":
		return starlark.String(c.DeviceSerial)
	case "dns_names":
		return stringList(c.DNSNames)
	case "instance":
		return starlark.String(c.Instance)
	case "hardware_type":
		return starlark.String(c.HardwareType)
	case "nf_types":
		return stringList(c.NFTypes)
	case "key_kind":
		return starlark.String(c.KeyKind)
	case "key_bits":
		return starlark.MakeInt(c.KeyBits)
	case "signature":
		return starlark.String(c.Signature)
	case "not_before":
		return starlark.MakeInt64(c.NotBefore)
	case "not_after":
		return starlark.MakeInt64(c.NotAfter)
	case "never_expires":
		return starlark.Bool(c.NeverExpires)
	case "key_usage":
		return stringList(c.KeyUsage)
	case "extended_key_usage":
		return stringList(c.ExtendedKeyUsage)
	case "extensions":
		return stringList(c.Extensions)
	}
	return nil
}

func millis(t ledger.Millis) starlark.Value {
	return starlark.MakeInt64(int64(min(uint64(t), math.MaxInt64)))
}

func stringList(s []string) starlark.Value {
	out := make([]starlark.Value, len(s))
	for i, x := range s {
		out[i] = starlark.String(x)
	}
	return starlark.NewList(out)
}

func attributes(list []ledger.Attribute) starlark.Value {
	d := starlark.NewDict(len(list))
	for _, a := range list {
		// SetKey cannot fail, because strings are hashable and the dict is not frozen.
		if err := d.SetKey(starlark.String(a.Type), starlark.String(a.Value)); err != nil {
			return starlark.None
		}
	}
	return d
}
