package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet/roaming"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/slicing"
	"github.com/quorate-pki/quorate/slicing/gate"
)

func newSlicing() *cobra.Command {
	return &cobra.Command{
		Use:   "slicing",
		Short: "Show two operators linking 5G slices and tearing them down",
		Long: `Start a consortium and a gate for each of two operators. Send requests for PDU sessions through both
gates while the operators link two slices, suspend one, and end both. A small server stands in for the home network's
core.`,
		Example: "  quorate demo slicing",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runDemo(cmd, bootstrap.DefaultMembers, func(d *demo) error {
				return (&slicingDemo{demo: d, links: map[slicing.Slice]slicing.ID{}}).run()
			})
		},
	}
}

const (
	video   slicing.Slice = "1-000001"
	factory slicing.Slice = "2-000002"
)

// slicingDemo has op-one as the visited network and op-two as the home network.
type slicingDemo struct {
	*demo
	visited, home *roaming.Operator
	links         map[slicing.Slice]slicing.ID
	url           string // at which op-one's SEPP reaches its gate
	transport     *http.Transport
	stops         []func() error
}

func (d *slicingDemo) run() (err error) {
	defer func() {
		for _, stop := range d.stops {
			err = errors.Join(err, stop())
		}
	}()
	type result = func() (string, error)
	send := func(request roaming.Session, path string, want int) result {
		return func() (string, error) {
			cause, err := request.Await(d.ctx, d.transport, d.url+path, want)
			if err != nil {
				return "", err
			}
			return fmt.Sprintf("%d %s", want, cmp.Or(cause, http.StatusText(want))), nil
		}
	}
	ask := func(slice slicing.Slice, want int) result { return send(roaming.NewSession(slice), "", want) }
	release := roaming.Session{Body: "{}", Token: roaming.NewSession(factory).Token}
	then := func(act func(context.Context, slicing.Slice) error, slice slicing.Slice, want int) result {
		return func() (string, error) {
			if err := act(d.ctx, slice); err != nil {
				return "", err
			}
			return ask(slice, want)()
		}
	}
	steps := []step{
		{"bootstrap a consortium of four members", d.bootstrap},
		{"start it", d.start},
		{"each operator anchors its own CA and starts a gate", d.startGates},
		{"op-one asks op-two for a session in the video slice", ask(video, 403)},
		{"both sign a link for the video slice; ask again", then(d.link, video, 201)},
		{"ask for a session in the factory slice", ask(factory, 403)},
		{"both sign a link for the factory slice; ask again", then(d.link, factory, 201)},
		{"op-two suspends the factory slice; ask again", then(d.change(&d.home, slicing.Suspend), factory, 403)},
		{"op-two resumes it; ask again", then(d.change(&d.home, slicing.Resume), factory, 201)},
		{"op-one ends the video slice; ask again with the same token",
			then(d.change(&d.visited, slicing.End), video, 403)},
		{"ask for a session in the factory slice", ask(factory, 201)},
		{"op-two ends the factory slice; ask again", then(d.change(&d.home, slicing.End), factory, 403)},
		{"release a remaining session within the drain time", send(release, "/2/release", 200)},
	}
	return d.perform(steps, func(stepResult) error { return nil })
}

func (d *slicingDemo) startGates() (_ string, err error) {
	if d.visited, d.home, err = roaming.Pair(d.ctx, d.dir, d.client); err != nil {
		return "", err
	}
	core, err := roaming.StartCore()
	if err != nil {
		return "", err
	}
	d.transport = &http.Transport{Protocols: roaming.HTTP2()}
	d.stops = append(d.stops, core.Stop, func() error {
		d.transport.CloseIdleConnections()
		return nil
	})
	upstream := &url.URL{Scheme: "http", Host: core.Addr}
	home, err := d.home.StartGate(d.ctx, gate.Config{Upstream: upstream})
	if err != nil {
		return "", err
	}
	visited, err := d.visited.StartGate(d.ctx, gate.Config{
		Upstream: upstream,
		Partners: map[slicing.PLMN]gate.Partner{d.home.PLMN: {Address: home.Inbound}},
	})
	if err != nil {
		return "", errors.Join(err, home.Stop())
	}
	d.stops = append(d.stops, visited.Stop, home.Stop)
	d.url = "http://" + visited.Outbound + roaming.SessionsPath
	return fmt.Sprintf("PLMNs %s and %s", d.visited.PLMN, d.home.PLMN), nil
}

func (d *slicingDemo) link(ctx context.Context, slice slicing.Slice) (err error) {
	d.links[slice], err = d.visited.Link(ctx, d.home, slicing.DefaultTerms(d.visited.PLMN, d.home.PLMN, slice))
	return err
}

// change takes the address of the operator's field, because the steps are listed before the operators exist.
func (d *slicingDemo) change(by **roaming.Operator, action slicing.Action) func(context.Context, slicing.Slice) error {
	return func(ctx context.Context, slice slicing.Slice) error {
		return (*by).Change(ctx, action, d.links[slice])
	}
}
