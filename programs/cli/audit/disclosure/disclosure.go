// Package disclosure holds the command "audit disclosure", which reveals the person behind one account to a regulator.
package disclosure

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/disclosure"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/operator/signin"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// New returns the command "audit disclosure".
func New() *cobra.Command {
	cmd := cli.Noun("disclosure", "Reveal the person behind one account to a regulator",
		newRequest(), newList(), newShow(), newApprove(), newFetch())
	cmd.Long = `Reveal the person behind one account to a regulator. The regulator files a request, the admins of the
app's operator and of the person's home operator approve it, and the regulator fetches the result. See
docs/guides/operator/identity-services.md.`
	return cmd
}

// A view is a request as the commands print it.
type view struct {
	*disclosure.Request
	Status  string `json:"status"`
	Subject string `json:"sub,omitempty"` // known only from a request file
	// Preview is what the regulator would learn, as the admin's own service reports it. NoPreview says why it is
	// missing.
	Preview   *disclosure.Result `json:"preview,omitempty"`
	NoPreview string             `json:"no_preview,omitempty"`

	opening disclosure.Opening
}

// load returns the verified request that an argument names, which is an id or a request file.
func load(ctx context.Context, c *client.Client, name string) (*view, error) {
	opening := disclosure.Opening{ID: name}
	isFile := !login.ValidID(name)
	if isFile {
		if err := input.ReadJSON(name, &opening); err != nil {
			return nil, err
		}
	}
	r, err := disclosure.Get(ctx, c, opening.ID)
	if err != nil {
		return nil, err
	}
	if isFile && !r.Opens(opening) {
		return nil, reason.New(reason.DisclosureMismatch, "the sub or the salt in %s differs", name)
	}
	return &view{Request: r, Subject: opening.Subject, opening: opening}, nil
}

func printFields(w io.Writer, pairs ...string) { cli.PrintFields(w, 15, pairs...) }

func expiryOf(r *disclosure.Request) string {
	return time.Unix(r.Expires, 0).UTC().Format(time.RFC3339)
}

func printView(w io.Writer, v *view) error {
	printFields(w, "request", v.ID, "regulator", v.Regulator, "reference", v.Reference, "encrypted to",
		v.Recipient, "app", v.App,
		"sub", v.Subject, "app's operator", v.Operator, "home operator", cmp.Or(v.Home, "not known yet"),
		"approved by", strings.Join(v.Approvals, ", "), "expires", expiryOf(v.Request), "status", v.Status)
	if v.Preview == nil {
		printFields(w, "person", "not shown: "+v.NoPreview)
		return nil
	}
	fmt.Fprintln(w, "\nIf you approve, the regulator learns:")
	return printResult(w, v.Preview)
}

// preview asks an operator's service whom the request concerns.
func (v *view) preview(ctx context.Context, svc *cli.Service) {
	api, err := svc.Client()
	if err != nil {
		v.NoPreview = err.Error()
		return
	}
	if err := api.Call(ctx, http.MethodPost, signin.PreviewPath, v.opening, &v.Preview); err != nil {
		v.NoPreview = err.Error()
	}
}

func newShow() *cobra.Command {
	var svc cli.Service
	cmd := &cobra.Command{
		Use:   "show ID|FILE [--service FILE]",
		Short: "Show a request before you approve it",
		Long: `Show a request, and verify it against the log. With a request file, also verify and show the sub. The
approvals are reported by the node and are not verified.

With --service, also show whom you would disclose. The app's operator needs the request file for that.`,
		Example: "  quorate audit disclosure show case-17.request",
		Args:    cobra.ExactArgs(1),
	}
	svc.Flags(cmd)
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, args []string) (*view, error) {
		v, err := load(cmd.Context(), c, args[0])
		if err != nil {
			return nil, err
		}
		reported, err := disclosure.List(cmd.Context(), c, v.ID)
		if err != nil {
			return nil, err
		}
		if len(reported) == 1 {
			v.Approvals = reported[0].Approvals
		}
		v.preview(cmd.Context(), &svc)
		v.Status = v.Request.Status(time.Now())
		return v, nil
	}, printView)
}

func newList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List all requests and their next steps",
		Long:    "List all requests in order of expiry. The list is reported by the node and is not verified.",
		Example: "  quorate audit disclosure list",
	}
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) ([]view, error) {
		requests, err := disclosure.List(cmd.Context(), c, "")
		if err != nil {
			return nil, err
		}
		slices.SortStableFunc(requests, func(a, b *disclosure.Request) int { return cmp.Compare(a.Expires, b.Expires) })
		views := []view{}
		for _, r := range requests {
			views = append(views, view{Request: r, Status: r.Status(time.Now())})
		}
		return views, nil
	}, cli.Rows([]string{"ID", "REGULATOR", "REFERENCE", "EXPIRES", "STATUS"}, func(v view) []any {
		return []any{v.ID, v.Regulator, v.Reference, expiryOf(v.Request), v.Status}
	}))
}

func newApprove() *cobra.Command {
	var svc cli.Service
	cmd := &cobra.Command{
		Use:   "approve ID|FILE --signer ADMIN... [--service FILE] [--yes] [--offer FILE]",
		Short: "Approve a request, as an operator's admins",
		Long: `Approve a request for the app's operator or for the home operator. As many admins must sign as the
operator requires, and a service key cannot approve. The command first shows the request and, with --service, whom
you would disclose.

With --offer, the other admins sign on their own machines with "quorate sign". They see the approval as the role
"disclose", with the request's id as its scope.`,
		Example: `  quorate audit disclosure approve case-17.request --signer q/orgs/op-one/admin-1.key \
    --signer q/orgs/op-one/admin-2.key
  quorate audit disclosure approve "$ID" --signer q/orgs/op-two/admin-1.key --offer approval.offer`,
		Args: cobra.ExactArgs(1),
	}
	svc.Flags(cmd)
	return signing.Command(cmd,
		new(signing.Flags), func(s *signing.Session, args []string) (*cli.Summary, error) {
			v, err := load(cmd.Context(), s.Client, args[0])
			if err != nil {
				return nil, err
			}
			v.preview(cmd.Context(), &svc)
			if err := printView(cmd.ErrOrStderr(), v); err != nil {
				return nil, err
			}
			if err := cli.NeedsAnswer(cmd); err != nil {
				return nil, err
			}
			s.Ask("An approval cannot be withdrawn.")
			operator, index, err := approve(s, v.Request)
			if err != nil {
				return nil, err
			}
			return cli.Summarise(map[string]any{"id": v.ID, "operator": operator, "log_index": index},
				"%s approved request %s in log entry %d.", operator, v.ID, index), nil
		})
}

// approve submits the approval of the signers' organisation, and returns that organisation's name and the log index.
func approve(s *signing.Session, r *disclosure.Request) (operator string, index uint64, err error) {
	if time.Now().Unix() >= r.Expires {
		return "", 0, reason.New(reason.DisclosureExpired, "")
	}
	key, err := s.FirstKey()
	if err != nil {
		return "", 0, err
	}
	id, operator, err := s.Client.Registry().KeyOwner(s.Ctx, key)
	if err != nil {
		return "", 0, err
	}
	bodies, err := disclosure.Approval(s.Ctx, s.Client, r, operator, id)
	if err != nil {
		return "", 0, err
	}
	verdicts, err := s.Transact(bodies, ledger.EachAlone, id)
	if err != nil {
		return "", 0, err
	}
	last := verdicts[len(verdicts)-1]
	if !last.Code.OK() {
		return "", 0, s.Refuse(last.Code, s.Explain(last.Code, id))
	}
	return operator, last.LogIndex, nil
}
