package api

import (
	"net/http"

	"github.com/quorate-pki/quorate/reason"
)

// peers serves the members' announced addresses, and says which members this node cannot reach.
func (a *api) peers(w http.ResponseWriter, _ *http.Request) error {
	if a.cfg.Peers == nil {
		return reason.New(reason.NotFound, "a replica has no peers; ask a member's node")
	}
	w.Header().Set("Cache-Control", "no-store")
	return writeJSON(w, a.cfg.Peers())
}

// withUnreachable adds the unreachable members to a refusal which says that a transaction has to wait.
func (a *api) withUnreachable(why *reason.Error) *reason.Error {
	if why.Code != reason.Busy && why.Code != reason.Timeout || a.cfg.Peers == nil {
		return why
	}
	switch r := a.cfg.Peers().Reachability; {
	case len(r.Unreachable) == 0:
		return why
	case why.Detail == "":
		return reason.New(why.Code, "%s", r)
	default:
		return reason.New(why.Code, "%s (%s)", why.Detail, r)
	}
}
