package cert

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/refusal"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func newHistory() *cobra.Command {
	var q historyQuery
	cmd := &cobra.Command{
		Use:   "history --node URL --policy FILE [--org ORG] [--json] [--max-age 10m] CERT",
		Short: "Show everything that the log records about a certificate and its device",
		Long: `Show which key endorsed a certificate, in which namespace and with what evidence. List every change
of its status and every refused submission or rekey that involves it. For its device, list every other certificate,
and every transfer, activation, rekey, return and retirement.

` + cli.DeviceNameHelp + `
For a device, the certificate is the one that quorate cert status checks. With --org, the argument is only the serial or
instance id.

The command verifies each log entry by its receipt and each status by its proof. Each lifecycle event refers to the
previous one, so a node cannot omit an event in between. The command cannot verify that the node has left nothing else
out. A submission with a bad signature, format or expiry time never reaches the log, so it does not appear here.

With --json the command prints the verified response of POST /v1/<channel>/history/certificate, with that of
GET /v1/<channel>/history/<device> as "device". The exit codes are those of quorate cert status.`,
		Example: `  quorate cert history --node http://127.0.0.1:8440 --policy q/policy dev1/cert.pem
  quorate cert history --node http://127.0.0.1:8440 --policy q/policy acme-cells/ACME-000001`,
		Args: cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error { return q.run(cmd, a[0]) },
	}
	q.remote.Flags(cmd)
	f := cmd.Flags()
	f.StringVar(&q.org, "org", "", "short name of the device's owner; the argument is then a serial")
	f.BoolVar(&q.asJSON, "json", false, "print the history as JSON, proofs included")
	f.DurationVar(&q.maxAge, "max-age", defaultMaxAge, maxAgeHelp)
	return cmd
}

// historyQuery holds the flags of the history command.
type historyQuery struct {
	remote cli.Remote
	org    string
	asJSON bool
	maxAge time.Duration
}

// A history is what one channel records about a certificate and its device.
type history struct {
	der         []byte                             // nil for a foreign device, which has no certificate
	certificate *client.VerifiedCertificateHistory // nil if der is nil
	device      *client.VerifiedHistory            // nil if the certificate is not published, or not for a device
	lookup      client.LookupResult                // the members' answers, if the certificate is not published
}

func (q *historyQuery) run(cmd *cobra.Command, arg string) error {
	c, err := q.remote.Client()
	if err != nil {
		return err
	}
	h, err := q.resolve(cmd.Context(), c, arg)
	if err != nil {
		return err
	}
	return q.show(cmd, c, h)
}

// resolve starts a history with the certificate or the device that arg names.
func (q *historyQuery) resolve(ctx context.Context, c *client.Client, arg string) (h history, err error) {
	names := &cli.Resolver{Client: c}
	switch {
	case q.org != "":
		h.device, err = names.BySerial(ctx, q.org, arg)
	case cli.IsDeviceName(ctx, arg):
		h.device, err = names.Device(ctx, arg)
	default:
		if _, err := os.Stat(arg); err != nil {
			return h, input.Usage(fmt.Errorf("%w; name a device as ORG/SERIAL", err))
		}
		h.der, err = input.ReadCertificate(arg)
		return h, err
	}
	if err != nil {
		return h, err
	}
	if !h.device.Foreign() {
		h.der = cli.CertificateAt(h.device, cli.CurrentCertificate(h.device, time.Now()))
	}
	return h, nil
}

// show completes a history, prints it, and returns the command's result.
func (q *historyQuery) show(cmd *cobra.Command, c *client.Client, h history) error {
	if err := h.fetch(cmd.Context(), c); err != nil {
		return err
	}
	// The command's own result replaces the node's expectation. They differ if time has passed, or if the certificate
	// does not parse.
	verdict := h.verdict(time.Now(), q.maxAge)
	if code, ok := reason.CodeOf(verdict); ok && h.certificate != nil {
		h.certificate.Expect.Verdict = wire.Verdict{Code: code, Reason: code.String()}
		h.certificate.Expect.Sentence = reason.Of(code).Sentence
	}
	out := cmd.OutOrStdout()
	if q.asJSON {
		if err := h.printJSON(out); err != nil {
			return err
		}
		out = io.Discard
	}
	printHistory(out, h)
	if verdict == nil && h.certificate != nil && h.certificate.Published == nil {
		return cli.Exit(cli.ExitUnknown)
	}
	return cli.Conclude(out, verdict, false)
}

func (h *history) printJSON(w io.Writer) error {
	var out struct {
		*wire.CertificateHistory
		Device *wire.History `json:"device,omitempty"`
	}
	if h.certificate != nil {
		out.CertificateHistory = h.certificate.CertificateHistory
	}
	if h.device != nil {
		out.Device = h.device.History
	}
	return cli.PrintJSON(w, out)
}

// fetch adds the certificate's history, and that of its device unless h has it already.
func (h *history) fetch(ctx context.Context, c *client.Client) (err error) {
	if h.der == nil {
		return nil
	}
	if h.certificate, err = c.CertificateHistory(ctx, h.der); err != nil {
		if _, readErr := profile.Read(h.der); readErr != nil {
			return readErr // A malformed certificate is the better explanation.
		}
		return err
	}
	if h.certificate.Published == nil {
		if err := h.confirmAbsence(ctx, c); err != nil {
			return err
		}
	}
	addDetails(ctx, c, h.der, h.certificate.Refusals)
	// A certificate that started revoked has not claimed its device.
	if p := h.certificate.Published; h.device == nil && p != nil && p.Effects.Device != nil &&
		p.Effects.FirstStatus() != ledger.Revoked {
		h.device, err = c.History(ctx, *p.Effects.Device, p.LogIndex)
	}
	return err
}

// confirmAbsence asks all nodes for a certificate that the first reported as not published. If one of them proves the
// publication, it fetches the history again. The client then prefers that node.
func (h *history) confirmAbsence(ctx context.Context, c *client.Client) error {
	results, err := c.Lookup(ctx, [][]byte{h.der}, checkFresh)
	if err != nil {
		return err
	}
	h.lookup = results[0]
	if h.lookup.Found == nil {
		return nil
	}
	h.certificate, err = c.CertificateHistory(ctx, h.der)
	if err != nil {
		return err
	}
	if h.certificate.Published != nil {
		return nil
	}
	return reason.New(reason.AnswerNotTrusted,
		"a node reports that the certificate is not published, but it is at log index %d; try again",
		h.lookup.Found.LogIndex)
}

// verdict returns the reason not to rely on the certificate or foreign device. For a certificate that is not
// published, it only checks that the certificate parses.
func (h *history) verdict(now time.Time, maxAge time.Duration) error {
	var stale error
	if h.device != nil {
		stale = h.device.Fresh(now, maxAge)
	}
	if c := h.certificate; c != nil {
		if c.Published == nil {
			_, err := profile.Read(h.der)
			return err
		}
		if err := verify.Verdict(c.Published, c.Verified, h.der, now, maxAge); err != nil {
			return err
		}
		return stale
	}
	if stale != nil {
		return stale
	}
	switch h.device.Certificates[len(h.device.Certificates)-1].Status {
	case ledger.Good:
		return nil
	case ledger.Suspended:
		return reason.New(reason.SuspendedCert, "")
	}
	return reason.New(reason.RevokedCertificate, "")
}

// isSubject reports whether the log entry at index published the certificate that the history is about.
func (h *history) isSubject(index uint64) bool {
	return h.certificate != nil && h.certificate.Publication != nil && h.certificate.Publication.LogIndex == index
}

// addDetails appends the offending value to the sentence of each refused publication.
func addDetails(ctx context.Context, c *client.Client, der []byte, refusals []wire.Refused) {
	for i, r := range refusals {
		if r.Rekey != nil {
			continue
		}
		p := &client.Publisher{Client: c, Profile: r.Profile, Now: time.Now}
		if ca, err := ledger.ParseHash(r.Issuer); err == nil {
			p.CA = &ca
		}
		if detail := refusal.NewExplainer(p).Detail(ctx, der, r.Code); detail != "" {
			refusals[i].Sentence += " Detail: " + cli.Printable(detail)
		}
	}
}

// describeAbsence says why a certificate counts as not published.
func describeAbsence(der []byte, p client.LookupResult) string {
	if _, err := profile.Read(der); err != nil {
		return "no: the certificate does not parse, so it cannot be on any log"
	}
	if p.Unknown() {
		return "no: " + cli.DescribeAbsence(p)
	}
	return "indeterminate: " + cli.DescribeAbsence(p)
}
