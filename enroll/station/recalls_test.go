package station

import (
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// recall recalls a board from the station's state directory.
func (f *factory) recall(serial string) {
	boards := batch.NewBoards(f.net.Client, f.registration().Owner, batch.Selection{serial: false})
	testkit.Check(f.t, AddBoards(f.t.Context(), f.cfg.statePath(), boards))
	err := batch.NewRecall(boards, ledger.PrivilegeWithdrawn).Run(f.t.Context(), f.net.AdminKeys(f.t, "acme-cells"),
		func([][]byte) error { return nil }, func(r batch.Result) error {
			if r.Code != reason.Accepted {
				f.t.Errorf("the recall of %s: %+v", serial, r)
			}
			return nil
		})
	testkit.Check(f.t, err)
}

// awaitListed is like await, but reads the stored state, so that the station asks no node.
func (f *factory) awaitListed(serial, state string) {
	f.eventually(serial+" is listed as "+state, func() bool {
		return testkit.Must(f.find(f.t.Context(), Device{serial})).State == state
	})
}

func TestFixtureLearnsOfARecall(t *testing.T) {
	f := newFactory(t)
	f.start()
	early, late := csr("ACME-1", newKey()), csr("ACME-2", newKey())
	f.send(early, reason.Accepted)
	f.send(late, reason.Accepted)
	f.recall("ACME-1")
	f.online.Store(true)
	f.awaitListed("ACME-1", "recalled")
	f.send(early, reason.BoardRecalled)

	f.await("ACME-2", "published")
	f.recall("ACME-2")
	if r := f.await("ACME-2", "recalled"); r.Receipt != "" {
		t.Error("a recalled board has a receipt")
	}
	f.send(late, reason.BoardRecalled)
	call[Record](f, "certificates/remove", Device{"ACME-2"}, reason.Accepted)
	f.send(late, reason.BoardRecalled)

	// Offline, the station refuses the board that it knows. It learns of the other one from the upload.
	f.online.Store(false)
	f.send(early, reason.BoardRecalled)
	f.send(late, reason.Accepted)
	f.online.Store(true)
	f.awaitListed("ACME-2", "recalled")
}

func TestRemovedBoardIsKeptUntilItReturns(t *testing.T) {
	f := newFactory(t)
	f.start()
	kept := func() int { return len(testkit.Must(filepath.Glob(f.cfg.statePath(removedDir, "ACME-1-*.pem")))) }
	request := csr("ACME-1", newKey())
	f.send(request, reason.Accepted)
	r := call[Record](f, "certificates/remove", Device{"ACME-1"}, reason.Accepted)
	if kept() != 1 || r.NextStep == "" {
		t.Errorf("after the removal, the station keeps %d certificates and advises %q", kept(), r.NextStep)
	}
	f.send(request, reason.Accepted)
	if kept() != 0 {
		t.Error("the admins would revoke a board that has returned")
	}
}

func TestRecalledBoardStillWaitsForItsUpload(t *testing.T) {
	f := newFactory(t)
	f.cfg.BatchSize = 2
	f.cfg.BatchAge = "1h"
	testkit.Check(t, f.cfg.Check())
	f.online.Store(true)
	f.start()
	f.send(csr("ACME-1", newKey()), reason.Accepted)
	f.recall("ACME-1")
	f.await("ACME-1", "recalled")
	f.send(csr("ACME-2", newKey()), reason.Accepted)
	f.await("ACME-2", "published")
	if f.await("ACME-1", "recalled").LogIndex == 0 {
		t.Error("the recalled certificate is not published, so no CRL can list it")
	}
}
