package offer

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
)

// A group has the operations that do the same to devices with the same owner and holder.
type group struct {
	effect  string
	details []describe.Detail
	devices []string
}

// Summarise is like Describe for the offer of a lot. After the first full operations, it merges transfers and status
// changes that differ only in their device into one description, which names all those devices. It leaves no operation
// out.
func (f *File) Summarise(d *Directory, full int) (out []describe.Description) {
	var groups []*group
	byText := map[string]*group{}
	for i, x := range f.Describe(d) {
		effect, target := d.effectOf(f.Operations[i])
		device := d.devices[target]
		if i < full || effect == "" || device == nil {
			out = append(out, x)
			continue
		}
		details := slices.DeleteFunc(x.Details, func(detail describe.Detail) bool {
			return slices.Contains([]string{"key", "owner", "holder"}, detail.Label)
		})
		details = append(details, describe.Detail{Label: "owner", Value: d.orgName(device.Owner)},
			describe.Detail{Label: "holder", Value: d.orgName(device.Holder)})
		text := fmt.Sprintf("%q %#v", effect, details)
		if byText[text] == nil {
			byText[text] = &group{effect: effect, details: details}
			groups = append(groups, byText[text])
		}
		byText[text].devices = append(byText[text].devices, d.DeviceName(target))
	}
	for _, g := range groups {
		x := describe.Description{Summary: fmt.Sprintf("and %d more: %s", len(g.devices), g.effect), Details: g.details}
		for line := range slices.Chunk(ranges(g.devices), 4) {
			x.Details = append(x.Details, describe.Detail{Label: "devices", Value: strings.Join(line, ", ")})
		}
		out = append(out, x)
	}
	return out
}

// effectOf says what a transfer or a status change does, without naming the device, and returns the device's key. The
// effect is empty for any other operation.
func (d *Directory) effectOf(op any) (effect string, target ledger.Hash) {
	switch op := op.(type) {
	case *ledger.Transfer:
		return "transfer to " + d.orgName(op.To), op.Target
	case *ledger.StatusChange:
		return fmt.Sprintf("%s, with the scope %s", op.Action, op.Scope), op.Target
	}
	return "", ledger.Hash{}
}

// ranges lists serials in their order, and writes consecutive ones as FIRST..LAST.
func ranges(serials []string) (parts []string) {
	for first, last := 0, 0; first < len(serials); first = last + 1 {
		for last = first; last+1 < len(serials) && serials[last+1] == successor(serials[last]); {
			last++
		}
		if last == first {
			parts = append(parts, serials[first])
		} else {
			parts = append(parts, serials[first]+".."+serials[last])
		}
	}
	return parts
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
