package policies

import (
	"go.starlark.net/starlark"

	"github.com/quorate-pki/quorate/reason"
)

// meter tracks the cost of one evaluation.
type meter struct {
	work  int
	size  int
	steps uint64 // Starlark's instruction count, for tests of backstop
}

// charge adds units of work, and fails if that exceeds MaxWork. Call it before doing the work.
func (m *meter) charge(units int) error {
	if units < 0 || units > MaxWork-m.work {
		m.work = MaxWork
		return reason.New(reason.RuleWorkLimit, "more than %d units of work", MaxWork)
	}
	m.work += units
	return nil
}

// bytes charges for reading n bytes.
func (m *meter) bytes(n int) error { return m.charge(costCall + n/costBytes) }

// grow charges for allocating and writing n bytes. Call it before allocating.
func (m *meter) grow(n int) error {
	if n < 0 || n > MaxSize-m.size {
		m.size = MaxSize
		return reason.New(reason.RuleSizeLimit, "more than %d bytes of strings and lists", MaxSize)
	}
	m.size += n
	return m.charge(n / costBytes)
}

// deep charges for traversing a value and everything in it, as a comparison or search does. The recursion is bounded,
// because values can be nested only as deeply as the rule's literals.
func (m *meter) deep(v starlark.Value) error {
	switch v := v.(type) {
	case starlark.String:
		return m.bytes(len(v))
	case *starlark.List:
		for i := range v.Len() {
			if err := m.deep(v.Index(i)); err != nil {
				return err
			}
		}
	case starlark.Tuple:
		for _, x := range v {
			if err := m.deep(x); err != nil {
				return err
			}
		}
	case *starlark.Dict:
		for _, entry := range v.Items() {
			if err := m.deep(entry[0]); err != nil {
				return err
			}
			if err := m.deep(entry[1]); err != nil {
				return err
			}
		}
	}
	return m.charge(costCall)
}
