package cli

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/verify"
)

func TellChannel(w io.Writer, f *verify.Further) {
	fmt.Fprintf(w, "channel    %s, id %s, of %s: stated by leaf %d of the main channel\n", f.Name, hex.EncodeToString(f.ID[:]), strings.Join(bootstrap.MemberNames(f.Set), ", "), f.Leaf)
}

// ReadChannelProof reads a file that `channel proof` wrote and verifies it by what is trusted of the main channel.
func ReadChannelProof(path string, main *verify.Trust) (*verify.Further, error) {
	raw, err := input.ReadSmall(path, ledger.MaxChannelProof)
	if err != nil {
		return nil, err
	}
	return verify.Channel(main, raw)
}

// ChannelOf is the channel that a policy's log is of.
func ChannelOf(origin string) string {
	parts := strings.Split(origin, "/")
	if len(parts) < 2 {
		return ""
	}
	return parts[len(parts)-2]
}

// Across asks each channel in turn: the main one, and every further one that it created and one of the nodes serves. It
// tells those that could not be asked, and returns the worst of the answers about what was found; what no channel knows
// is unknown.
type Across struct {
	Out  io.Writer
	Main *client.Client
}

func (x *Across) Each(ctx context.Context, main string, ask func(*client.Client) error) error {
	all, err := x.Main.Channels(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(x.Out, "channel    %s\n", main)
	answers := []error{ask(x.Main)}
	for _, f := range all {
		if !f.Proved { // whatever a node tells of it
			PrintLine(x.Out, "channel    %s was not asked: %s", f.Name, reason.ChannelNotCreated)
			continue
		}
		_, proved, err := x.Main.ChannelProof(ctx, f.Name)
		if code, _ := reason.CodeOf(err); code == reason.UnknownChannel {
			fmt.Fprintf(x.Out, "channel    %s was not asked: %s\n", f.Name, code)
			continue
		}
		if err != nil {
			PrintLine(x.Out, "channel    %s could not be asked: %v", f.Name, err)
			answers = append(answers, Exit(ExitUnknown))
			continue
		}
		c, err := x.Main.Of(proved)
		if err != nil {
			return err
		}
		TellChannel(x.Out, proved)
		answers = append(answers, ask(c))
	}
	return worst(answers)
}

// errNotThere is the verdict that no such certificate is published on a channel.
var errNotThere = fmt.Errorf("no such certificate: %w", Exit(ExitUnknown))

// NotThere is the verdict where a certificate was not found: while no member says that there is none, that is not known
// either.
func NotThere(p client.Place) error {
	if len(p.Absent) == 0 {
		return Exit(ExitUnknown)
	}
	return errNotThere
}

// worst is the answer that counts when a certificate was asked for on several channels: that it stands nowhere when it
// does not stand somewhere; that this is not established when one of them that may know it did not say how it stands;
// that it stands when it does where it is known; that it is unknown when nobody knows it.
func worst(answers []error) error {
	rank := func(err error) int {
		v, told := errors.AsType[Exit](err)
		switch {
		case errors.Is(err, errNotThere):
			return 0
		case err == nil:
			return 1
		case told && int(v) == ExitNo: // a certain no is worse than what is not known
			return 3
		}
		return 2
	}
	return slices.MaxFunc(answers, func(a, b error) int { return rank(a) - rank(b) })
}

// ReadTrust reads a policy, and member sets that follow its own.
func ReadTrust(policy, members string) (*verify.Trust, error) {
	p, err := input.ReadPolicy(policy)
	if err != nil {
		return nil, err
	}
	t, err := verify.NewTrust(p, time.Now())
	if err != nil {
		return nil, err
	}
	return followFile(t, members)
}

// followFile follows the member sets in a file, if there is one, whoever it is from.
func followFile(t *verify.Trust, members string) (*verify.Trust, error) {
	if members == "" {
		return t, nil
	}
	raw, err := input.ReadSmall(members, ledger.MaxMemberChain)
	if err != nil {
		return nil, err
	}
	way, err := ledger.ParseProvenChain(raw)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", members, err))
	}
	return t.Follow(way)
}
