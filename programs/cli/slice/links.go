package slice

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/slicing"
)

func newAnchor() *cobra.Command {
	var s signing
	var plmnText string
	var withdraw bool
	cmd := &cobra.Command{
		Use:   "anchor --signer KEY --plmn PLMN [--withdraw] CACERT [ROOT]",
		Short: "Make a CA a trust anchor of a PLMN, or withdraw it",
		Long: `Make the CA that issues this operator's SEPP certificates a trust anchor of its PLMN. The admins must
have registered that CA for the PLMN with "quorate org ca register". A PLMN can have several anchors during a
rollover.

Add the certificates above the CA if partners use "quorate slice sync", because nginx and HAProxy need the root.`,
		Example: "  quorate slice anchor --signer service.key --plmn 001-01 issuing.pem root.pem",
		Args:    cobra.MinimumNArgs(1),
	}
	s.flags(cmd, slicing.RoleAnchor)
	cmd.Flags().StringVar(&plmnText, "plmn", "", "this operator's PLMN, such as 001-01")
	cmd.Flags().BoolVar(&withdraw, "withdraw", false,
		"withdraw the anchor; partners close the connections that rest on it")
	return cli.Command(cmd, func(cmd *cobra.Command, files []string) (*cli.Summary, error) {
		plmn, err := slicing.ParsePLMN(plmnText)
		if err != nil {
			return nil, input.Usage(fmt.Errorf("--plmn: %w", err))
		}
		chain, err := input.ReadChain(files...)
		if err != nil {
			return nil, err
		}
		o, err := s.orchestrator()
		if err != nil {
			return nil, err
		}
		result := "anchored"
		if withdraw {
			result = "withdrawn"
			err = o.Withdraw(cmd.Context(), plmn, chain[0])
		} else {
			err = o.Anchor(cmd.Context(), plmn, chain)
		}
		if err != nil {
			return nil, err
		}
		hash := fmt.Sprintf("%x", sha256.Sum256(chain[0].Raw))
		return cli.Summarise(map[string]any{"result": result, "plmn": plmn, "sha256": hash}, "%s  %s  %s",
			result, plmn, chain[0].Subject), nil
	}, cli.ShowSummary)
}

// A linkResult is what a command that changes a link prints with --json.
type linkResult struct {
	Result string         `json:"result"`
	ID     slicing.ID     `json:"id"`
	To     string         `json:"to,omitempty"` // the organisation that can accept an offer
	Terms  *slicing.Terms `json:"terms,omitempty"`
}

// offerForm holds the flags that make up an offer.
type offerForm struct {
	signing
	visited, home, evidence, replaces string
	slices, toHome, toVisited         []string
	notBefore, expires                time.Time
	drain, valid                      time.Duration
}

func newOffer() *cobra.Command {
	var f offerForm
	cmd := &cobra.Command{
		Use:   "offer --signer KEY --visited PLMN --home PLMN --slice S-NSSAI... FILE",
		Short: "Sign the terms of a link for the other operator to accept",
		Long: `Sign the terms of a link and write them to FILE. Either the visited or the home operator can make the
offer. Nothing reaches the ledger until the other operator runs "quorate slice accept" on the file. The file has the
terms in clear, so send it over a confidential channel.`,
		Example: "  quorate slice offer --signer service.key --visited 001-01 --home 001-02 --slice 1-000001 offer.json",
		Args:    cobra.ExactArgs(1),
	}
	f.flags(cmd, slicing.RoleLink)
	x := cmd.Flags()
	defaults := slicing.DefaultTerms("", "")
	x.StringVar(&f.visited, "visited", "", "PLMN that the subscribers visit")
	x.StringVar(&f.home, "home", "", "PLMN that has the subscribers and the slices")
	x.StringSliceVar(&f.slices, "slice", nil, "S-NSSAI of the home network, as SST or SST-SD; may be repeated")
	x.StringSliceVar(&f.toHome, "to-home", defaults.ToHome, "API paths that the visited network may call")
	x.StringSliceVar(&f.toVisited, "to-visited", defaults.ToVisited, "API paths that the home network may call")
	cli.TimeFlag(cmd, &f.notBefore, "not-before", "when the link becomes valid (default: at once)")
	cli.TimeFlag(cmd, &f.expires, "expires", "when the link stops being valid (default: never)")
	x.DurationVar(&f.drain, "drain", time.Duration(defaults.DrainSeconds)*time.Second,
		"how long releases still pass after the link has stopped")
	x.StringVar(&f.evidence, "evidence", "", "file of the commercial contract, whose hash becomes part of the terms")
	x.StringVar(&f.replaces, "replaces", "", "link that ends at the moment when this one is accepted")
	x.DurationVar(&f.valid, "valid", 7*24*time.Hour, "how long the offer can be accepted")
	cli.Require(cmd, "visited", "home")
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (*cli.Summary, error) {
		return f.run(args[0])
	}, cli.ShowSummary)
}

func (f *offerForm) terms() (t slicing.Terms, err error) {
	t = slicing.Terms{
		Slices:       make([]slicing.Slice, len(f.slices)),
		ToHome:       f.toHome,
		ToVisited:    f.toVisited,
		DrainSeconds: int(f.drain.Seconds()),
		Start:        f.notBefore,
		End:          f.expires,
	}
	err = errors.Join(t.Visited.UnmarshalText([]byte(f.visited)), t.Home.UnmarshalText([]byte(f.home)))
	for i, text := range f.slices {
		err = errors.Join(err, t.Slices[i].UnmarshalText([]byte(text)))
	}
	if err != nil {
		return t, input.Usage(err)
	}
	if f.evidence != "" {
		document, err := os.ReadFile(f.evidence)
		if err != nil {
			return t, input.Usage(err)
		}
		hash := sha256.Sum256(document)
		t.Contract = hex.EncodeToString(hash[:])
	}
	return t, nil
}

func (f *offerForm) run(file string) (*cli.Summary, error) {
	terms, err := f.terms()
	if err != nil {
		return nil, err
	}
	var replaces slicing.ID
	if f.replaces != "" {
		if replaces, err = f.store.Resolve(f.replaces); err != nil {
			return nil, err
		}
	}
	o, err := f.orchestrator()
	if err != nil {
		return nil, err
	}
	partner, err := o.Partner(f.Cmd.Context(), terms)
	if err != nil {
		return nil, err
	}
	offer, err := o.Offer(f.Cmd.Context(), terms, partner, replaces, time.Now().Add(f.valid))
	if err != nil {
		return nil, err
	}
	if err := input.CheckNotPrivateKey(file); err != nil {
		return nil, err
	}
	if err := offer.WriteFile(file); err != nil {
		return nil, err
	}
	return cli.Summarise(linkResult{"offered", offer.ID, partner, &offer.Terms}, "offered  %s  send %s to %s",
		offer.ID.Short(), file, partner), nil
}

func newAccept() *cobra.Command {
	var s signing
	cmd := &cobra.Command{
		Use:   "accept --signer KEY FILE",
		Short: "Sign the other operator's offer and create the link",
		Long: `Sign the offer in FILE and submit it. Read its terms first: the file is JSON. The command returns when
the link is final. The ledger gets the two PLMNs and a salted commitment to the terms.`,
		Example: "  quorate slice accept --signer service.key offer.json",
		Args:    cobra.ExactArgs(1),
	}
	s.flags(cmd, slicing.RoleLink)
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (*cli.Summary, error) {
		data, err := input.ReadSmall(args[0], slicing.MaxOffer)
		if err != nil {
			return nil, err
		}
		offer, err := slicing.ParseOffer(data)
		if err != nil {
			return nil, err
		}
		o, err := s.orchestrator()
		if err != nil {
			return nil, err
		}
		if err := o.Accept(cmd.Context(), offer); err != nil {
			return nil, err
		}
		t := &offer.Terms
		return cli.Summarise(linkResult{Result: "linked", ID: offer.ID, Terms: t},
			"linked  %s  visited %s, home %s, slices %s", offer.ID.Short(), t.Visited, t.Home, sliceList(t)), nil
	}, cli.ShowSummary)
}

func newChange(action slicing.Action, result, short string) *cobra.Command {
	var s signing
	var local bool
	cmd := &cobra.Command{
		Use:     string(action) + " --signer KEY LINK",
		Short:   short,
		Long:    short + ". The other operator need not agree. LINK is the link's id, or its first digits.",
		Example: "  quorate slice " + string(action) + " --signer service.key 3fa85f645717",
		Args:    cobra.ExactArgs(1),
	}
	s.flags(cmd, slicing.RoleLink)
	if action != slicing.End {
		cmd.Flags().BoolVar(&local, "local", false,
			"act only on the gate and sync that use --dir; needs neither the ledger nor a key")
	} else {
		cli.Irreversible(cmd, "This ends the link ARGS for good.")
	}
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (*cli.Summary, error) {
		id, err := s.store.Resolve(args[0])
		if err != nil {
			return nil, err
		}
		result := result
		switch {
		case local && action == slicing.Suspend:
			result = "blocked"
			err = s.store.Block(id)
		case local:
			result = "unblocked"
			err = s.store.Unblock(id)
		default:
			var o *slicing.Orchestrator
			o, err = s.orchestrator()
			if err != nil {
				return nil, err
			}
			err = o.Change(cmd.Context(), action, id)
		}
		if err != nil {
			return nil, err
		}
		return cli.Summarise(linkResult{Result: result, ID: id}, "%s  %s", result, id.Short()), nil
	}, cli.ShowSummary)
}
