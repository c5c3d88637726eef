package devnet

import (
	"context"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// CreateChannel creates the private channel that a genesis file describes, with new keys, in a directory with the
// layout of "quorate up". The channel imports devices from main, and is ready to start.
func CreateChannel(
	ctx context.Context, main *client.Client, mainNodes []string, dir string, genesis []byte, now func() time.Time,
) (*Consortium, error) {
	g, err := bootstrap.ParseGenesisFile(genesis)
	if err != nil {
		return nil, err
	}
	set, rec, err := main.Members().Latest(ctx)
	if err != nil {
		return nil, err
	}
	g.Consortium = set.Consortium
	g.MainNodes = mainNodes
	g.Within(rec.Channel, set)
	if err := bootstrap.Create(dir, g, now()); err != nil {
		return nil, err
	}
	c, err := Open(dir, bootstrap.QuietLog())
	if err != nil {
		return nil, err
	}
	c.Now = now
	return c, nil
}
