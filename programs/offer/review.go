package offer

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
)

// maxListed is the length in bytes after which a review stops naming the targets on a line, and counts the others.
const maxListed = 120

// A group has operations that differ only in their target.
type group struct {
	operations []any
	// targets has the names of the targets for each line of the summary.
	targets map[describe.Detail][]string
	holders map[string]bool
}

// Review returns what a signer must read about the operations: one description for each effect, with the names that d
// knows. Operations that differ only in their target are one effect, and so are a contract and its parts.
func (f *File) Review(d *Directory) (effects []describe.Description) {
	if source, ok := f.contract(); ok {
		x := d.Describe(f.Operations[len(f.Operations)-1])
		x.Text = source
		return []describe.Description{*x}
	}
	if key, changes, ok := f.rights(); ok && len(changes) > 1 {
		for _, op := range f.Operations[:len(f.Operations)-len(changes)] {
			effects = append(effects, *d.Describe(op))
		}
		return append(effects, *d.describeRights(key, changes))
	}
	var groups []*group
	byEffect := map[string]*group{}
	for _, op := range f.Operations {
		x := d.Describe(op)
		effect := effectOf(x)
		if byEffect[effect] == nil {
			byEffect[effect] = &group{targets: map[describe.Detail][]string{}, holders: map[string]bool{}}
			groups = append(groups, byEffect[effect])
		}
		byEffect[effect].add(d, op, x)
	}
	for _, g := range groups {
		effects = append(effects, *g.describe(d))
	}
	return effects
}

// Describe describes one operation, with the names that d knows and the warnings for a signer.
func (d *Directory) Describe(op any) *describe.Description {
	x := describe.Args(op, d.names())
	if x.Advice != "" {
		x.Details = append(x.Details, describe.Detail{Label: "warning", Value: x.Advice})
	}
	if warning := d.revival(op); warning != "" {
		x.Details = append(x.Details, describe.Detail{Label: "warning", Value: warning})
	}
	if d.CheckCurrent(op) != nil {
		x.Details = append(x.Details, describe.Detail{Label: "warning", Value: "changed since the offer was written"})
	}
	return x
}

// effectOf returns a text that is equal for two operations only if they differ in nothing but their target.
func effectOf(x *describe.Description) string {
	if x.Plural != nil {
		x = x.Plural("", "")
	}
	return x.Line()
}

// add adds an operation with its description. Its target is listed with those of the same owner and holder, and again
// under each of its warnings. So a stranger among the targets gets a line of its own. Likewise, the DNS names of a
// certificate are listed by their namespace, its subject by attribute, and its validity by the months of its ends.
func (g *group) add(d *Directory, op any, x *describe.Description) {
	g.operations = append(g.operations, op)
	if x.Plural == nil {
		return
	}
	line := describe.Detail{Label: "keys", Value: "of no known device"}
	name := d.DeviceName(x.Target)
	if p, ok := op.(*ledger.Publish); ok {
		line = describe.Detail{Label: "certificates", Value: "in all"}
		name = certificateName(p.Certificate)
	} else if _, ok := op.(*ledger.AdvanceStatus); ok {
		line = describe.Detail{Label: "hashes", Value: "of unpublished targets"}
		name = fmt.Sprintf("%x", x.Target)
	} else if device := d.devices[x.Target]; device != nil {
		holder := d.orgName(device.Holder)
		line = describe.Detail{Label: "devices", Value: "of " + d.orgName(device.Owner) + ", held by " + holder}
		g.holders[holder] = true
	} else if d.keys[x.Target] != nil {
		line.Value = "× " + d.KeyName(x.Target)
	}
	g.targets[line] = append(g.targets[line], name)
	for _, detail := range x.Details {
		list := func(heading, item string) {
			line := describe.Detail{Label: detail.Label, Value: heading}
			g.targets[line] = append(g.targets[line], item)
		}
		switch detail.Label {
		case "warning":
			list("× "+detail.Value, name)
		case "DNS name":
			list("in "+d.domainOf(detail.Value), pattern(detail.Value, name))
		case "valid":
			list("× "+dayAndTime.ReplaceAllString(detail.Value, ""), name)
		case "subject":
			for _, text := range attribute.FindAllString(detail.Value, -1) {
				if kind, value, _ := strings.Cut(text, "="); value != name {
					list("× "+kind, pattern(value, name))
				}
			}
		}
	}
}

var (
	// attribute matches one attribute of a distinguished name, in the form of RFC 4514.
	attribute = regexp.MustCompile(`(?s)(\\.|[^,+\\])+`)
	// dayAndTime matches what follows the month in a time of RFC 3339.
	dayAndTime = regexp.MustCompile(`-\d\dT\S+`)
)

// domainOf returns the DNS namespace that contains a name.
func (d *Directory) domainOf(name string) string {
	for ; name != ""; _, name, _ = strings.Cut(name, ".") {
		if d.domains[name] {
			return name
		}
	}
	return "no known DNS namespace"
}

// pattern writes SERIAL for the label of a DNS name that is its device's serial. The usual names of a batch are then
// equal, and any other stands out. No real name looks like that, because names are in lower case.
func pattern(name, serial string) string {
	labels := strings.Split(name, ".")
	if i := slices.Index(labels, strings.ToLower(serial)); i >= 0 {
		labels[i] = "SERIAL"
	}
	return strings.Join(labels, ".")
}

// describe describes a single operation in full, and summarises several.
func (g *group) describe(d *Directory) *describe.Description {
	x := d.Describe(g.operations[0])
	if len(g.operations) == 1 || x.Plural == nil { // Without a target, the operations are the same.
		return x
	}
	x = x.Plural(describe.Number(len(g.operations)), strings.Join(slices.Sorted(maps.Keys(g.holders)), ", "))
	for _, line := range slices.SortedFunc(maps.Keys(g.targets), func(a, b describe.Detail) int {
		return cmp.Or(cmp.Compare(a.Label, b.Label), cmp.Compare(a.Value, b.Value))
	}) {
		names := g.targets[line]
		line.Value = fmt.Sprintf("%s %s: %s", describe.Number(len(names)), line.Value, Ranges(names))
		x.Details = append(x.Details, line)
	}
	return x
}

// describeRights describes several changes to the rights of one key, each on a line.
func (d *Directory) describeRights(key ledger.Hash, changes []any) *describe.Description {
	const format = "change the rights of a key"
	all := &describe.Description{Summary: format, Format: format,
		Details: []describe.Detail{{Label: "key", Value: fmt.Sprintf("%s %x", d.KeyName(key), key)}}}
	for _, op := range changes {
		x := d.Describe(op)
		x.Details = slices.DeleteFunc(x.Details, func(detail describe.Detail) bool {
			return detail.Label == "key" || detail.Label == "appointee"
		})
		all.Details = append(all.Details, describe.Detail{Label: "change", Value: x.Line()})
	}
	return all
}

// certificateName returns the serial of a certificate's device, or else its first DNS name or its hash.
func certificateName(der []byte) string {
	cert, err := profile.Read(der)
	switch {
	case err == nil && cert.DeviceSerial != "":
		return cert.DeviceSerial
	case err == nil && len(cert.DNSNames) > 0:
		return cert.DNSNames[0]
	}
	return fmt.Sprintf("SHA-256 %x", ledger.Sum(der))
}

// Ranges sorts serials and lists the first of them, each once. It writes consecutive ones as FIRST..LAST.
func Ranges(serials []string) string {
	slices.SortFunc(serials, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	serials = slices.Compact(serials)
	var text string
	for first := 0; first < len(serials); {
		if len(text) > maxListed {
			return text + "and " + describe.Number(len(serials)-first) + " more"
		}
		last := first
		for last+1 < len(serials) && serials[last+1] == successor(serials[last]) {
			last++
		}
		text += serials[first]
		if last > first {
			text += ".." + serials[last]
		}
		text += ", "
		first = last + 1
	}
	return strings.TrimSuffix(text, ", ")
}

// successor returns the serial with the next number, or "" if the serial does not end with a number.
func successor(serial string) string {
	prefix := strings.TrimRight(serial, "0123456789")
	n, err := strconv.ParseUint(serial[len(prefix):], 10, 63)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%s%0*d", prefix, len(serial)-len(prefix), n+1)
}
