package policy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

func newPolicyResponders() *cobra.Command {
	var r cli.Remote
	var out string
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "responders --policy FILE --node URL [--node URL] --out FILE",
		Short: "Write the nodes' OCSP responder certificates to a file",
		Long: `Write the OCSP responder certificate of each --node to a file, for "openssl ocsp -VAfile" or "ocsptool
--load-signer". The command verifies that each certificate is for the responder key of a current member. It writes
the file only if all nodes answer. While the nodes of a saved context are down, it also asks those that the members
have announced, and writes the certificates that it gets.

A responder certificate is valid for a week, and is renewed with the same key. OpenSSL accepts an old file for as
long as the member keeps that key. GnuTLS needs the current certificate.`,
		Example: "  quorate policy responders --policy q/policy --node http://127.0.0.1:8440 --out responder.pem",
	}
	cmd.Flags().StringVar(&out, "out", "", "PEM file to write")
	cmd.Flags().DurationVar(&maxAge, "max-age", time.Hour, "maximum age of the proof that the member set is current")
	return cli.Query(cli.Require(cmd, "out"),
		&r, func(cmd *cobra.Command, c *client.Client, _ []string) ([]shownResponder, error) {
			now, err := c.Members().Membership(cmd.Context(), maxAge, trustpolicy.CommandWait)
			if err != nil {
				return nil, err
			}
			var file bytes.Buffer
			var responders []shownResponder
			nodes := c.Nodes().URLs()
			for _, node := range nodes {
				cert, member, failed := responderOf(cmd.Context(), c.HTTP(), node, now.Set)
				if failed != nil {
					err = errors.Join(err, fmt.Errorf("%s: %w", client.RedactURL(node), failed))
					continue
				}
				file.Write(ca.EncodeCertificate(cert.Raw))
				responders = append(responders,
					shownResponder{member, fmt.Sprintf("%x", sha256.Sum256(cert.Raw)), cert.NotAfter.UTC()})
			}
			if err != nil {
				if len(nodes) == len(r.Nodes) || len(responders) == 0 {
					return nil, err
				}
				cli.PrintLine(cmd.ErrOrStderr(), "quorate: warning: %v", err)
			}
			return responders, input.WriteNamed(out, file.Bytes())
		}, cli.Rows([]string{"MEMBER", "SHA-256", "EXPIRES"}, func(r shownResponder) []any {
			return []any{r.Member, r.Certificate, r.Expires.Format(time.RFC3339)}
		}))
}

// shownResponder is the JSON form of a member's responder certificate.
type shownResponder struct {
	Member      string    `json:"member"`
	Certificate string    `json:"certificate"` // SHA-256 of the DER, in hex
	Expires     time.Time `json:"expires"`
}

// responderOf downloads a node's responder certificate, and returns it with the member whose responder key has
// self-signed it.
func responderOf(
	ctx context.Context, h *http.Client, node string, set *ledger.MemberSet,
) (_ *x509.Certificate, name string, _ error) {
	data, status, err := cli.FetchPage(ctx, h, node, member.OCSPPrefix+"/"+bootstrap.ResponderName,
		2*ledger.MaxCertificate)
	if err != nil {
		return nil, "", err
	}
	block, _ := pem.Decode(data)
	if status != http.StatusOK || block == nil {
		return nil, "", fmt.Errorf("the node returned HTTP status %d and no certificate", status)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, "", err
	}
	for _, m := range set.Members {
		if bytes.Equal(m.Keys[ledger.KeyResponder], cert.RawSubjectPublicKeyInfo) &&
			cert.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature) == nil {
			return cert, m.Name, nil
		}
	}
	return nil, "", errors.New("the node returned a certificate that is not signed by any member's responder key")
}
