package joining

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/reason"
)

func TestCheckMain(t *testing.T) {
	former, current := &ledger.MemberSet{Number: 1}, &ledger.MemberSet{Number: 2}
	own := &installation.Further{MainID: ledger.Hash{1}, MainSet: current}
	hash := func(set *ledger.MemberSet) *ledger.Hash { return new(ledger.Sum(ledger.Encode(set))) }
	if err := checkMain(&record.Channel{Main: &own.MainID, MainSet: hash(current)}, own); err != nil {
		t.Errorf("the applicant's own main channel: %v", err)
	}
	for name, channel := range map[string]*record.Channel{
		"another ledger": {Main: &ledger.Hash{2}, MainSet: hash(current)},
		"former members": {Main: &own.MainID, MainSet: hash(former)},
		"no members":     {Main: &own.MainID},
	} {
		if code, _ := reason.CodeOf(checkMain(channel, own)); code != reason.OtherMain {
			t.Errorf("%s: got %s, want %s", name, code, reason.OtherMain)
		}
	}
}
