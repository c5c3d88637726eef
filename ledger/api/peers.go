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
