package did

import (
	"strconv"
	"testing"
)

func TestCacheIsBounded(t *testing.T) {
	c := cache{limit: 10_000}
	a := &answer{body: make([]byte, 1000)}
	for i := range 100 {
		r := request{path: strconv.Itoa(i)}
		c.put(5, r, a)
		if c.get(5, r) != a || len(c.answers) > 10 {
			t.Fatalf("after %d answers the cache holds %d, or lacks the last", i+1, len(c.answers))
		}
	}
	c.put(4, request{path: "late"}, a)
	if c.get(5, request{path: "late"}) != nil {
		t.Error("an answer for an older checkpoint was stored")
	}
}
