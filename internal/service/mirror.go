package service

import (
	"slices"
	"time"

	"github.com/quorate-pki/quorate/internal/service/persons"
	"github.com/quorate-pki/quorate/ledger/mirror"
)

// mirrorPause lets the mirror read a busy log in pages. A request that waits for its own write does not wait for it.
const mirrorPause = 100 * time.Millisecond

// openMirror opens the one copy of the log that the issuer and all components read.
func (s *Service) openMirror(cfg *Config) error {
	env := &s.Env
	hooks := []mirror.Hook{{Name: serialsHook, Apply: recordSerial}}
	if !slices.Contains(cfg.Disabled, "persons") {
		hooks = append(hooks, persons.Hook())
	}
	m, err := mirror.Open(mirror.Config{Client: env.Ledger, Dir: env.Path("mirror"), MaxAge: maxLedgerAge,
		Owner: env.Organisation.ID, Hooks: hooks, Rebuild: true, Pause: mirrorPause, Log: env.Logger})
	if err != nil {
		return err
	}
	env.Mirror = m
	s.OnClose(m.Close)
	s.Go(m.Run)
	s.Follows(m)
	return nil
}
