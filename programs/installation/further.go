package installation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/ledger"
)

// Further has what the founder of a further channel, or an applicant, must give. It is zero for a main channel.
type Further struct {
	// MainNodes are the URLs of the main channel's nodes. The folder's node relays proofs from them.
	MainNodes []string
	// MainPolicy is the path of the organisation's own trust policy for the main channel.
	MainPolicy string
	// TLS is optional. With it, the node of a private channel serves readers on other machines.
	TLS daemon.TLSFiles

	// ReadMain sets the fields below.

	MainName string
	MainID   ledger.Hash
	MainSet  *ledger.MemberSet // the current members
}

// Given reports whether f names a main channel.
func (f *Further) Given() bool { return len(f.MainNodes) > 0 || f.MainPolicy != "" }

// ReadMain verifies the id and the current members of the main channel against the trust policy.
func (f *Further) ReadMain(ctx context.Context) error {
	if len(f.MainNodes) == 0 || f.MainPolicy == "" {
		return input.Usage(errors.New("a further channel needs --main-node and --main-policy, which are a node and your own trust policy of the main channel"))
	}
	policy, err := input.ReadPolicy(f.MainPolicy)
	if err != nil {
		return err
	}
	f.MainName = path.Base(path.Dir(policy.Origin)) // An origin is CONSORTIUM/CHANNEL/NUMBER.
	main, err := client.New(client.Config{Nodes: f.MainNodes, Policy: policy, Channel: f.MainName})
	if err != nil {
		return input.Usage(fmt.Errorf("--main-node: %w", err))
	}
	now, err := main.Members().Membership(ctx, time.Hour, trustpolicy.CommandWait)
	if err != nil {
		return fmt.Errorf("verifying the main channel: %w", err)
	}
	f.MainSet = now.Set
	f.MainID, err = main.Channel(ctx)
	if err != nil {
		return fmt.Errorf("verifying the main channel: %w", err)
	}
	return nil
}

// Configure adds the main channel to the node in a new file. The node of a private channel serves other machines if it
// has a TLS certificate, and otherwise only its own.
func (f *Further) Configure(file *File, a Addresses, private bool) error {
	node := file.Node
	files := f.TLS
	node.MainNodes = f.MainNodes
	node.MainChannel = f.MainName
	if files == (daemon.TLSFiles{}) {
		if private {
			node.Listen = a.at(loopback, nodePort)
		}
		return nil
	}
	if !private || files.Certificate == "" || files.Key == "" {
		return input.Usage(errors.New("--tls-cert and --tls-key go together, and are only for a private channel"))
	}
	for _, name := range []*string{&files.Certificate, &files.Key} {
		abs, _ := filepath.Abs(*name)
		if _, err := os.Stat(abs); err == nil { // A key may also be a KMS URI.
			*name = abs
		}
	}
	public := a.endpoint("https", nodePort)
	node.TLS = &files
	node.Listen = public.Listen
	node.URLs = []string{public.URL}
	if err := node.Settings.CheckFiles(); err != nil {
		return input.Usage(err)
	}
	return nil
}
