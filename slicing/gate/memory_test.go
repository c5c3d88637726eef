package gate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

func TestOnePartnerCannotUseAllMemory(t *testing.T) {
	g, large := new(Gate), strings.Repeat(" ", slicing.MaxBody)
	read := func(n slicing.Network) (*memory, error) {
		m := g.memoryOf(n)
		_, err := m.read(strings.NewReader(large), -1, slicing.MaxBody)
		return m, err
	}
	first, err := read("a")
	for range partnerMemory / (parsedSize * slicing.MaxBody) {
		_, err = read("a")
	}
	if code, _ := reason.CodeOf(err); code != reason.RateLimited {
		t.Errorf("beyond the allowance, the error is %v", err)
	}
	if _, err := read("b"); err != nil {
		t.Errorf("another partner got %v", err)
	}
	first.release()
	if _, err := read("a"); err != nil {
		t.Errorf("after a request has ended, the partner got %v", err)
	}
}

func TestOnePartnerCannotFillTheSEPP(t *testing.T) {
	g := &Gate{senders: map[slicing.Network][]string{}}
	admits := func(i int, n slicing.Network) bool { return g.admitsSender(fmt.Sprint("sepp", i, ".", n.Domain())) }
	for i := range maxSenders + 1 {
		if admits(i, "001-001") != (i < maxSenders) {
			t.Errorf("the decision on the name %d is wrong", i)
		}
	}
	if !admits(0, "001-001") || !admits(0, "001-003") {
		t.Error("a known name or another partner is refused")
	}
}
