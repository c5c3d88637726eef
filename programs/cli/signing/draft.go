package signing

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// MainChannel holds the flags that identify the main channel. Its id comes from its genesis block. So do its members,
// unless a node and a trust policy are given to verify the current ones.
type MainChannel struct {
	cli.Remote
	genesis string
}

// Flags adds the flags to a command.
func (m *MainChannel) Flags(cmd *cobra.Command) {
	m.Remote.Flags(cmd)
	cmd.Flags().StringVar(&m.genesis, "main", "", "genesis block of the main channel")
}

// Given reports whether --main is on the command line.
func (m *MainChannel) Given() bool { return m.Cmd.Flags().Changed("main") }

// online reports whether a node is to be asked for the current members. The environment counts only if it has both a
// node and a policy, because the command also works with neither.
func (m *MainChannel) online() bool {
	hasNode, hasPolicy, flags := len(m.Nodes) > 0, m.Policy != "", m.Cmd.Flags()
	return hasNode && hasPolicy || hasNode && flags.Changed("node") || hasPolicy && flags.Changed("policy")
}

// Read returns the main channel with its initial members, or with its verified current members if m is online.
func (m *MainChannel) Read() (*member.Channel, error) {
	first, err := member.ReadGenesis(m.genesis)
	if err != nil || !m.online() {
		return first, err
	}
	c, err := m.Client()
	if err != nil {
		return nil, err
	}
	id, err := c.Channel(m.Cmd.Context())
	if err != nil {
		return nil, err
	}
	now, err := c.Members().Membership(m.Cmd.Context(), time.Hour, trustpolicy.CommandWait)
	if err != nil {
		return nil, err
	}
	if id != first.ID || now.Set.Consortium != first.Set.Consortium || now.Set.Channel != first.Set.Channel {
		return nil, input.Usage(fmt.Errorf("%s is the genesis block of %s/%s, id %x; the nodes and the policy are "+
			"for %s/%s, id %x",
			m.genesis, first.Set.Consortium, first.Set.Channel, first.ID, now.Set.Consortium, now.Set.Channel, id))
	}
	first.Set = now.Set
	return first, nil
}

// A Draft describes the draft of a consortium or a channel to the members who are asked to sign it.
type Draft struct {
	File        string         `json:"file,omitempty"` // the file that the command wrote
	Name        string         `json:"name"`
	Channel     string         `json:"channel"` // id
	Members     []string       `json:"members"`
	Fingerprint string         `json:"fingerprint"`
	Quorum      uint64         `json:"quorum"`
	Keys        []describe.Key `json:"keys"`
	Summary     string         `json:"summary"` // the text for people
}

// ShowDraft prints the description of a draft.
func ShowDraft(w io.Writer, d *Draft) error {
	_, err := io.WriteString(w, d.Summary)
	return err
}

// DescribeDraft describes a draft with every key in it. The draft may come from someone else and need not be valid.
func DescribeDraft(d *ledger.ChannelDraft, file string) (*Draft, error) {
	const width = len("organisation")
	w, set, end := new(strings.Builder), d.Members(), new(Ending)
	for _, m := range set.Members {
		cli.PrintLine(w, "member       %d %s", m.Number, m.Name)
		PrintKeys(w, width, describe.MemberKeys(m))
	}
	seed, names, all := d.Seed(), map[string]string{}, describe.MemberKeys(set.Members...)
	var unusual []string // the contracts that are not standard
	for i, body := range d.Bodies {
		o := wire.NewOperation(body, ledger.RecordID(seed, uint16(i)))
		if org := wire.ArgsOf[ledger.Organisation](o); org != nil {
			names[o.ID] = org.Name
		}
		x := describe.Operation(o, describe.Names{Record: func(id string) string { return names[id] }})
		if x.Err != nil {
			return nil, input.Usage(x.Err)
		}
		cli.PrintLine(&end.Effects, "operation    %s", x.Line())
		if a := wire.ArgsOf[ledger.Deploy](o); a != nil {
			origin := "the standard contract"
			if !bootstrap.IsStandard(a) {
				origin = "WARNING: this is not a standard contract of this version of Quorate"
				unusual = append(unusual, a.Name)
			}
			cli.PrintLine(&end.Effects, "contract     %s: %s", a.Name, origin)
		}
		PrintKeys(w, width, x.Keys)
		all, end.Operations = append(all, x.Keys...), append(end.Operations, x)
	}
	if printChannel(&end.Notes, d); len(unusual) > 0 {
		cli.PrintLine(&end.Notes, "! these contracts are not standard: %s", strings.Join(unusual, ", "))
	}
	end.Print(w)
	return &Draft{file, set.Channel, fmt.Sprintf("%x", d.ID()), set.Names(), fmt.Sprintf("%x", set.Fingerprint()),
		set.Quorum, all, w.String()}, nil
}

// printChannel prints which channel a draft creates, who can read it, and who its members are.
func printChannel(w io.Writer, d *ledger.ChannelDraft) {
	set := d.Members()
	cli.PrintLine(w, "channel      %s of %s", set.Channel, set.Consortium)
	cli.PrintLine(w, "id           %x", d.ID())
	if d.Main != (ledger.Hash{}) {
		cli.PrintLine(w, "created by   channel %x", d.Main)
		cli.PrintLine(w, "readers      %s",
			map[bool]string{
				true:  "only its organisations (private)",
				false: "anybody who reaches a node",
			}[d.Consortium().Private])
	}
	cli.PrintLine(w, "fingerprint  %x", set.Fingerprint())
	cli.PrintLine(w, "members      %s", strings.Join(set.Names(), ", "))
	cli.PrintLine(w, "quorum       %d of %d", set.Quorum, len(set.Members))
}

// PrintKeys prints one line for each key. width is the width of the column of labels.
func PrintKeys(w io.Writer, width int, keys []describe.Key) {
	for _, k := range keys {
		cli.PrintLine(w, "%-*s %s", width, "key", k)
	}
}

// CheckDraft checks the draft of an additional channel against the main channel.
func (m *MainChannel) CheckDraft(d *ledger.ChannelDraft) error {
	if err := cli.Needs(map[string]string{"main": m.genesis}); err != nil {
		return err
	}
	main, err := m.Read()
	if err != nil {
		return err
	}
	if err := main.CheckDraft(d); err != nil {
		return input.Usage(err)
	}
	return nil
}
