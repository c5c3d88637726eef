package backup

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestDecide(t *testing.T) {
	backup, later := time.Unix(1e9, 0), errors.New("a later set")
	with := func(n nodeFacts) facts { return facts{backupTime: backup, node: &n} }
	without := func(n nodeFacts) facts { return facts{node: &n} }
	sole, several := &nodeFacts{best: FromBackup, members: 1}, &nodeFacts{best: FromBackup, members: 4}
	for name, c := range map[string]struct {
		facts     facts
		step      Step
		database  Origin
		endAccess bool
		refusal   string
	}{
		"a sole member":     {facts: with(*sole), step: NewLog},
		"a copied folder":   {facts: without(nodeFacts{best: FromFolder, members: 1, intact: true}), step: NewLog},
		"a known applicant": {facts: with(nodeFacts{best: FromBackup, members: 1, peerKnown: true}), step: NewLog},
		"a named peer that is silent": {
			facts: with(nodeFacts{best: FromBackup, members: 1, peerNamed: true, peerKnown: true}), step: Fetch,
		},
		"an outgrown copy": {
			facts: with(nodeFacts{best: FromBackup, members: 1, outgrown: later}), refusal: "a later set",
		},
		"an outgrown folder and a peer": {
			facts: with(nodeFacts{best: FromFolder, members: 1, intact: true, outgrown: later, peerKnown: true}),
			step:  Fetch,
		},
		"one of four":        {facts: with(*several), step: Fetch},
		"its data is intact": {facts: with(nodeFacts{best: FromFolder, members: 4, intact: true}), step: Keep},
		"no loss":            {facts: without(nodeFacts{best: FromFolder, intact: true}), refusal: "nothing"},
		"no backup":          {facts: without(nodeFacts{peerKnown: true}), step: Fetch},
		"no peer":            {facts: without(nodeFacts{}), refusal: "--peer"},
		"bad data":           {facts: without(nodeFacts{damaged: true, peerKnown: true}), refusal: "no valid log"},
		"a replica":          {facts: without(nodeFacts{replica: true}), step: Fetch},
		"only a service":     {refusal: "name a backup"},
		"a newer database": {
			facts: facts{backupTime: backup, node: sole, database: FromFolder}, step: NewLog, database: FromFolder,
		},
		"a sole member's database goes back": {
			facts: facts{backupTime: backup, node: sole, database: FromFolder, replace: true},
			step:  NewLog, database: FromBackup, endAccess: true,
		},
		"its PostgreSQL has gone back": {
			facts: facts{backupTime: backup, node: sole, database: InPostgres, replace: true},
			step:  NewLog, database: InPostgres, endAccess: true,
		},
		"no other service accepts itself": {
			facts: facts{backupTime: backup, node: several, database: FromBackup}, step: Fetch, database: FromBackup,
		},
	} {
		p, err := decide(c.facts)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: got the error %v, want %q", name, err, c.refusal)
		}
		if p.Step != c.step || p.Database != c.database || p.EndAccess != c.endAccess {
			t.Errorf("%s: got %+v", name, p)
		}
	}
}
