// Package phone holds the command "phone", which acts as a subscriber's phone.
package phone

import (
	"bufio"
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// New returns the command "phone".
func New() *cobra.Command {
	return cli.Noun("phone", "Act as a subscriber's phone", newApprove(), newPort(), newPresent())
}

const issuerHelp = "the home operator's issuer; default: the one in the environment of quorate up that knows the card"

type approveFlags struct {
	card, issuer, scan string
	choice             phone.Choice
	yes, deny          bool
	wait               time.Duration
}

func newApprove() *cobra.Command {
	var f approveFlags
	cmd := &cobra.Command{
		Use:   "approve --card CARD [--yes] [--code CODE] [--decline CLAIM]... [--scan LINK]",
		Short: "Approve the newest login request with the key on a card",
		Long: `Fetch the newest login request for the card's owner, show all of its terms, and ask before
signing. With --yes the command asks nothing, not even for the matching code, so use it only in tests.`,
		Example: "  quorate phone approve --card alice.card --yes --decline name",
	}
	cmd.Flags().StringVar(&f.card, "card", "", esim.NameHelp)
	cmd.Flags().StringVar(&f.issuer, "issuer", "", issuerHelp)
	cmd.Flags().StringVar(&f.scan, "scan", "", "the content of a QR code")
	cmd.Flags().StringVar(&f.choice.Code, "code", "", "the matching code that the browser shows")
	cmd.Flags().StringSliceVar(&f.choice.Declined, "decline", nil, "a claim to withhold; may be repeated")
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "approve without asking")
	cmd.Flags().BoolVar(&f.deny, "reject", false, "refuse the request without asking")
	cmd.Flags().DurationVar(&f.wait, "wait", 5*time.Second, "how long to wait for a request")
	cli.Require(cmd, "card")
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		return f.run(cmd)
	}, cli.ShowSummary)
}

func (f *approveFlags) run(cmd *cobra.Command) (*cli.Summary, error) {
	for _, claim := range f.choice.Declined {
		if !slices.Contains(oidc.Claims(), claim) {
			known := strings.Join(oidc.Claims(), ", ")
			return nil, input.Usage(fmt.Errorf("--decline: %q is not a claim; use one of %s", claim, known))
		}
	}
	key, err := esim.Open(f.card)
	if err != nil {
		return nil, err
	}
	ctx := cmd.Context()
	out := cli.Notes(cmd)
	client, err := homeOf(ctx, f.issuer, key)
	if err != nil {
		return nil, err
	}
	r, err := f.fetch(ctx, client)
	if err != nil {
		return nil, err
	}
	describeRequest(out, r)
	approved, err := f.decide(&prompter{bufio.NewScanner(cmd.InOrStdin()), out}, r)
	if err != nil {
		return nil, err
	}
	result := map[string]any{"app": r.Approval.AppOrigin, "approved": approved}
	if approved {
		return cli.Summarise(result, "Approved."), client.Approve(ctx, r, f.choice)
	}
	return cli.Summarise(result, "Denied."), client.Deny(ctx, r)
}

// issuerURLs returns --issuer, or else the variables NAME_ISSUER that quorate up writes next to NAME_SERVICE.
func issuerURLs(flag string) (list []string) {
	if flag != "" {
		return []string{flag}
	}
	for _, variable := range slices.Sorted(slices.Values(os.Environ())) {
		name, value, _ := strings.Cut(variable, "=")
		if prefix, ok := strings.CutSuffix(name, "_ISSUER"); ok && os.Getenv(prefix+"_SERVICE") != "" {
			list = append(list, value)
		}
	}
	return list
}

// homeOf returns a client for the operator that knows the card. The flag is the value of --issuer.
func homeOf(ctx context.Context, flag string, key crypto.Signer) (*phone.Client, error) {
	failure := input.Usage(errors.New("--issuer is needed, or the environment that quorate up writes"))
	for i, issuer := range issuerURLs(flag) {
		client, err := phone.New(phone.Config{Issuer: issuer, Card: key})
		if err != nil {
			return nil, err
		}
		if _, err = client.Pending(ctx); err == nil {
			return client, nil
		}
		if code, _ := reason.CodeOf(err); i == 0 || code != reason.UnknownPerson {
			failure = err
		}
	}
	return nil, failure
}

func (f *approveFlags) fetch(ctx context.Context, client *phone.Client) (*phone.Request, error) {
	if f.scan != "" {
		return client.Scan(ctx, f.scan)
	}
	for deadline := time.Now().Add(f.wait); ; {
		switch requests, err := client.Pending(ctx); {
		case err != nil:
			return nil, err
		case len(requests) > 0:
			return &requests[0], nil
		case time.Now().After(deadline):
			return nil, reason.New(reason.LoginNotPending, "no request is waiting for this card; start a login first")
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(250 * time.Millisecond):
		}
	}
}

func describeRequest(out io.Writer, r *phone.Request) {
	line := func(label, value string) { cli.PrintFields(out, 8, label, value) }
	s := r.Summary()
	line("App", s.AppOrigin)
	line("Name", s.AppName)
	line("Message", s.BindingMessage)
	switch r.Kind {
	case phone.Account:
		line("Purpose", "open your account page")
	case phone.AddKey:
		line("Purpose", "add a passkey that can sign in as you")
	default:
		line("Purpose", cmp.Or(s.Purpose, "sign in"))
		line("Claims", cmp.Or(strings.Join(s.Claims, ", "), "none"))
		line("Declined", strings.Join(r.Declined, ", "))
		line("Consent", fmt.Sprintf("for %d days", s.ConsentDays))
	}
	if s.OfflineAccess {
		line("Offline", "the app keeps its access for 30 days, even while you are not using it")
	}
	if slices.Contains(s.Claims, phone.ProofClaim) {
		line("Warning", "login_proof reveals your DID and public key, so apps that receive it can link you")
	}
}

// decide completes f.choice and reports whether the person approves.
func (f *approveFlags) decide(p *prompter, r *phone.Request) (bool, error) {
	if f.yes || f.deny {
		f.choice.Code = cmp.Or(f.choice.Code, r.Code)
		return !f.deny, nil
	}
	approved, err := p.confirm("Approve?")
	if err != nil {
		return false, err
	}
	if !approved {
		return false, nil
	}
	for _, claim := range r.Approval.Claims {
		if slices.Contains(f.choice.Declined, claim) {
			continue
		}
		share, err := p.confirm("Share " + cli.Printable(claim) + "?")
		if err != nil {
			return false, err
		}
		if share {
			f.choice.TurnedOn = append(f.choice.TurnedOn, claim)
		} else {
			f.choice.Declined = append(f.choice.Declined, claim)
		}
	}
	if r.Code != "" && f.choice.Code == "" {
		f.choice.Code, err = p.ask("Code shown in the browser:")
		if err != nil {
			return false, err
		}
	}
	return true, nil
}

// A prompter asks questions on a terminal.
type prompter struct {
	in  *bufio.Scanner
	out io.Writer
}

func (p *prompter) ask(question string) (string, error) {
	fmt.Fprint(p.out, question, " ")
	if !p.in.Scan() {
		fmt.Fprintln(p.out)
		return "", input.Usage(errors.New("the input ended without an answer; pass --yes to approve without asking"))
	}
	return strings.TrimSpace(p.in.Text()), nil
}

func (p *prompter) confirm(question string) (bool, error) {
	answer, err := p.ask(question + " [y/N]")
	if err != nil {
		return false, err
	}
	return strings.EqualFold(answer, "y") || strings.EqualFold(answer, "yes"), nil
}
