package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// DescribeChannel returns a line that describes a verified additional channel.
func DescribeChannel(f *verify.Further) string {
	return fmt.Sprintf("channel    %s, id %x, of %s: verified at log index %d of the main channel",
		f.Name, f.ID[:], strings.Join(f.Set.Names(), ", "), f.LogIndex)
}

// ReadChannelProof reads a file from "quorate channel proof" and verifies it against the main channel's members.
func ReadChannelProof(path string, main *verify.Trust) (*verify.Further, error) {
	raw, err := input.ReadSmall(path, ledger.MaxChannelProof)
	if err != nil {
		return nil, err
	}
	return verify.Channel(main, raw)
}

// ChannelOf returns the name of the channel in a log's origin, or "" if the origin is malformed.
func ChannelOf(origin string) string {
	parts := strings.Split(origin, "/")
	if len(parts) < 2 {
		return ""
	}
	return parts[len(parts)-2]
}

// Across runs a query on every channel of a consortium.
type Across struct {
	Out  io.Writer
	Main *client.Client
}

// Each calls ask for the main channel, and then for each additional channel that a node serves. It prints the channels
// that it had to skip, and returns the worst result.
func (x *Across) Each(ctx context.Context, main string, ask func(*client.Client) error) error {
	all, err := x.Main.Channels().List(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(x.Out, "channel    %s\n", main)
	answers := []error{ask(x.Main)}
	for _, f := range all {
		if !f.Proved { // The main channel's log does not confirm it.
			PrintLine(x.Out, "channel    %s was skipped: %s", f.Name, reason.ChannelNotCreated)
			continue
		}
		_, proved, err := x.Main.Channels().Proof(ctx, f.Name)
		code, _ := reason.CodeOf(err)
		if code == reason.UnknownChannel || code == reason.ReaderCredential || code == reason.NotAReader {
			fmt.Fprintf(x.Out, "channel    %s was skipped: %s\n", f.Name, code)
			continue
		}
		if err != nil {
			PrintLine(x.Out, "channel    %s could not be queried: %v", f.Name, err)
			answers = append(answers, Exit(ExitUnknown))
			continue
		}
		c, err := x.Main.Channels().Client(proved)
		if err != nil {
			return err
		}
		fmt.Fprintln(x.Out, DescribeChannel(proved))
		answers = append(answers, ask(c))
	}
	return worst(answers)
}

// errNotThere is the result when members report that a certificate is not published on a channel.
var errNotThere = fmt.Errorf("no such certificate: %w", Exit(ExitUnknown))

// NotThere returns the result for a certificate that was not found. If no member has signed a statement of its absence,
// the result is merely indeterminate.
func NotThere(p client.LookupResult) error {
	if len(p.Absent) == 0 {
		return Exit(ExitUnknown)
	}
	return errNotThere
}

// worst combines the results for one certificate on several channels. From highest to lowest precedence, a result is a
// definite no, indeterminate, valid, or not published.
func worst(answers []error) error {
	rank := func(err error) int {
		v, printed := errors.AsType[Exit](err)
		switch {
		case errors.Is(err, errNotThere):
			return 0
		case err == nil:
			return 1
		case printed && int(v) == ExitNo:
			return 3
		}
		return 2
	}
	return slices.MaxFunc(answers, func(a, b error) int { return rank(a) - rank(b) })
}

// ReadTrust reads a trust policy and, if members is not empty, a file of the member sets that follow the policy's.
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

// followFile verifies the member sets in a file and applies them to t. It returns t if the path is empty.
func followFile(t *verify.Trust, members string) (*verify.Trust, error) {
	if members == "" {
		return t, nil
	}
	raw, err := input.ReadSmall(members, ledger.MaxMemberChain)
	if err != nil {
		return nil, err
	}
	way, err := ledger.ParseMemberChain(raw)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", members, err))
	}
	return t.Follow(way)
}
