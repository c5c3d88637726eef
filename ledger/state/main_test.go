package state_test

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

// TestMain checks, after a full run, that the tests produced every reason code about ownership, authority, lifecycle
// and governance. Only clients produce rule-refuses-all. With -freeze, it also stores the tests' blocks.
func TestMain(m *testing.M) {
	code := m.Run()
	if code == 0 && flag.Lookup("test.run").Value.String() == "" && flag.Lookup("test.fuzz").Value.String() == "" {
		for _, r := range reason.All() {
			if (r.Code >= 200 && r.Code <= 279 && r.Code != reason.BadGenesis ||
				r.Code >= 300 && r.Code < 340 || r.Code >= 350 && r.Code < reason.RuleRefusesAll) && !covered[r.Code] {
				fmt.Printf("no test produced the refusal %d %s\n", r.Code, r.Slug)
				code = 1
			}
		}
	}
	if code == 0 && *freeze != "" {
		if err := recorder.write(*freeze); err != nil {
			fmt.Println(err)
			code = 1
		}
	}
	os.Exit(code)
}
