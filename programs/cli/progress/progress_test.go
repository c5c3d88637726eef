package progress_test

import (
	"bytes"
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli/progress"
)

// A page remembers the last progress that it was told.
type page struct {
	bytes.Buffer
	last atomic.Value
}

func (p *page) Progress(done, total int) { p.last.Store([2]int{done, total}) }

func TestAPageGetsNumbersInPlaceOfLines(t *testing.T) {
	p := new(page)
	bar := progress.New(p, 10)
	bar.Add(3)
	testkit.Eventually(t, "3 of 10", func() bool { return p.last.Load() == [2]int{3, 10} })
	if bar.Stop(); p.Len() > 0 {
		t.Errorf("the bar has printed %q", p.String())
	}
}
