package installation

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/programs/member"
)

// resourceInterval is how often a node with a service looks for a port or a key that it lacks.
const resourceInterval = time.Second

// awaitResources returns the node's settings once its keys can be opened and its ports are free.
//
// A node without a service does not wait. It ends the process, which a supervisor starts again. A service keeps the
// process running, so nobody else would give its node another try.
func (n *startingNode) awaitResources(ctx context.Context) (*member.Config, error) {
	settings := n.cfg.Node
	err := n.cfg.nodeErr
	if n.within == nil {
		return settings, err
	}
	if errors.Is(err, keystore.ErrUnavailable) {
		n.reportDelay("the node waits for the module or agent that has its keys", err)
	}
	for errors.Is(err, keystore.ErrUnavailable) {
		if !daemon.Sleep(ctx, resourceInterval) {
			return nil, ctx.Err()
		}
		settings, err = member.ReadConfig(n.cfg.nodeFile)
	}
	if err != nil {
		return nil, err
	}

	busy := busyPort(settings.Listen, settings.ListenPeers)
	if busy != nil {
		n.reportDelay("the node waits for its port", busy)
	}
	for busy != nil {
		if !daemon.Sleep(ctx, resourceInterval) {
			return nil, ctx.Err()
		}
		busy = busyPort(settings.Listen, settings.ListenPeers)
	}
	return settings, nil
}

// reportDelay shows a message in the check "node". Anybody can read that, so only the log has the cause.
func (n *startingNode) reportDelay(message string, cause error) {
	n.within.Log.Error(message, "error", cause)
	health := func(context.Context) error { return errors.New(message) }
	n.health.Store(&health)
	select {
	case n.delayed <- struct{}{}:
	default:
	}
}

// busyPort returns an error if one of the addresses is in use, or is not yet one of this machine's. It leaves all other
// errors to the start of the node.
func busyPort(addresses ...string) error {
	for _, address := range addresses {
		if address == "" {
			continue
		}
		listener, err := net.Listen("tcp", address)
		if errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, syscall.EADDRNOTAVAIL) {
			return err
		}
		if err == nil {
			_ = listener.Close() // It has accepted nothing.
		}
	}
	return nil
}
