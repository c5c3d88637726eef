package slice

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

func newList() *cobra.Command {
	var f following
	cmd := &cobra.Command{
		Use:   "list [--plmn PLMN]",
		Short: "List the trust anchors and the links",
		Long: `List the valid trust anchors, and the links of a PLMN or of all. The list is verified and complete,
because the command keeps a copy of the ledger in --dir. It shows the slices only of those links whose terms are in
--dir.`,
		Example: "  quorate slice list --plmn 001-01",
	}
	f.flags(cmd)
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (slicing.Report, error) {
		follower, err := f.open("commands", false)
		if err != nil {
			return slicing.Report{}, err
		}
		defer follower.Close()
		v := follower.View()
		now := time.Now()
		if err := v.Fresh(now); err != nil {
			return slicing.Report{}, err
		}
		return v.Report(now), nil
	}, printReport)
}

func printReport(out io.Writer, r slicing.Report) error {
	anchors := cli.NewTable("ANCHOR", "PLMN", "ORGANISATION", "UNTIL", "SUBJECT")
	for _, a := range r.Anchors {
		anchors.Add(fmt.Sprintf("%.12s", a.SHA256), a.PLMN, a.Organisation, a.NotAfter.Format(time.DateOnly), a.Subject)
	}
	if err := anchors.Print(out); err != nil {
		return err
	}
	fmt.Fprintln(out)
	links := cli.NewTable("LINK", "VISITED", "HOME", "STATUS", "SLICES")
	for _, l := range r.Links {
		state := string(l.State)
		if l.State == slicing.Suspended {
			state += " by " + strings.Join(l.SuspendedBy, ", ")
		}
		links.Add(l.ID.Short(), l.Visited.PLMN, l.Home.PLMN, state, sliceList(l.Terms))
	}
	return links.Print(out)
}

func sliceList(t *slicing.Terms) string {
	if t == nil {
		return "-"
	}
	return strings.Trim(fmt.Sprint(t.Slices), "[]")
}

// explainForm holds the flags that describe a request.
type explainForm struct {
	following
	path, body string
	at         time.Time
	method     string
	headers    []string
	outbound   bool
}

func newExplain() *cobra.Command {
	var f explainForm
	cmd := &cobra.Command{
		Use:   "explain --plmn PLMN [--path PATH] [--body FILE] [--header HEADER]... CERT",
		Short: "Say what the gate would do with a peer or a request, and why",
		Long: `Run the gate's decision for the SEPP certificate in CERT. Without --path, the question is whether the
handshake would succeed. With --body, the request is a POST of JSON. The exit code is 0 if the answer is "allow", and
otherwise 1. Only the running gate knows the sessions and subscriptions, so this command refuses requests for them.`,
		Example: `  quorate slice explain --plmn 001-02 partner.pem
  quorate slice explain --plmn 001-02 --path /nsmf-pdusession/v1/pdu-sessions --body create.json partner.pem`,
		Args: cobra.ExactArgs(1),
	}
	f.flags(cmd)
	x := cmd.Flags()
	x.StringVar(&f.path, "path", "", "path and query of the request")
	x.StringVar(&f.method, "method", "", "method of the request; default: POST with --body, and otherwise GET")
	x.StringVar(&f.body, "body", "", "file with the request's body")
	x.StringArrayVar(&f.headers, "header", nil, `header of the request, as "Name: value"; may be repeated`)
	x.BoolVar(&f.outbound, "outbound", false, "the request goes to the peer")
	cli.TimeFlag(cmd, &f.at, "at", "time to decide for, if the ledger stays as it is (default: now)")
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (*cli.Summary, error) {
		return f.run(args[0])
	}, cli.ShowSummary)
}

// request returns nil if the flags describe no request.
func (f *explainForm) request() (*slicing.Request, error) {
	if f.path == "" {
		return nil, nil
	}
	h, err := http.NewRequest(http.MethodGet, f.path, nil)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("--path: %w", err))
	}
	for _, header := range f.headers {
		name, value, _ := strings.Cut(header, ":")
		h.Header.Add(name, strings.TrimSpace(value))
	}
	var body []byte
	if f.body != "" {
		if body, err = input.ReadSmall(f.body, slicing.MaxBody); err != nil {
			return nil, err
		}
		h.Method = http.MethodPost
		if h.Header.Get("Content-Type") == "" {
			h.Header.Set("Content-Type", "application/json")
		}
	}
	h.Method = cmp.Or(f.method, h.Method)
	r, err := slicing.ParseRequest(h, body)
	if err != nil {
		return nil, err
	}
	r.Outbound = f.outbound
	return r, nil
}

func (f *explainForm) run(file string) (*cli.Summary, error) {
	chain, err := input.ReadChain(file)
	if err != nil {
		return nil, err
	}
	r, err := f.request()
	if err != nil {
		return nil, err
	}
	follower, err := f.open("commands", true)
	if err != nil {
		return nil, err
	}
	defer follower.Close()
	v := *follower.View()
	now := cmp.Or(f.at, time.Now())
	if !f.at.IsZero() && v.Fresh(time.Now()) == nil {
		v.AsOf = now
	}
	d := slicing.Decide(&v, slicing.NewPeer(chain), r, now)
	result := map[string]any{
		"verdict": d.Verdict,
		"code":    d.Code,
		"reason":  reason.Of(d.Code).Slug,
		"detail":  d.Detail,
		"link":    d.Link,
	}
	if d.Verdict != slicing.Allow {
		return cli.Summarise(result, "%s: %v", d.Verdict, d.Err()), cli.AfterResult(cli.Exit(cli.ExitNo))
	}
	return cli.Summarise(result, "allow: link %s with %s (%s) has the slices %s",
		d.Link.ID.Short(), d.Partner, d.Link.State(now), sliceList(d.Link.Terms)), nil
}
