package rely

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/server"
	"github.com/quorate-pki/quorate/ledger"
)

func newPolicyResponders() *cobra.Command {
	var r cli.Remote
	var out string
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "responders --policy FILE --node URL [--node URL] --out FILE",
		Short: "Write the nodes' OCSP responder certificates to a file, for stock software to trust",
		Long: `Write the OCSP responder certificates of the nodes named to a file: what "openssl ocsp -VAfile" and "ocsptool
--load-signer" take. Each is over the responder key of a member in force, by the policy; so none is believed
for where it came from. The file is written when all of them answered, or not at all.

A certificate lives for a week, and a new one is over the same key, so openssl takes an old file for as long
as the member has the key. GnuTLS needs the new one.`,
		Example: "  quorate policy responders --policy q/policy --node http://127.0.0.1:8440 --out responder.pem",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"out": out}); err != nil {
				return err
			}
			c, err := r.Client()
			if err != nil {
				return err
			}
			now, err := InForce(cmd, c, maxAge)
			if err != nil {
				return err
			}
			var file, said bytes.Buffer
			for _, node := range r.Nodes {
				cert, err := responderOf(cmd.Context(), node)
				if err != nil {
					return fmt.Errorf("%s: %w", node, err)
				}
				member := respondsFor(now.Set, cert)
				if member == "" {
					return fmt.Errorf("%s gives a certificate that no member's responder key made", node)
				}
				file.Write(ca.EncodeCertificate(cert.Raw))
				fmt.Fprintf(&said, "%s  %x  until %s\n", member, sha256.Sum256(cert.Raw), cert.NotAfter.UTC().Format(time.RFC3339))
			}
			if err := input.WriteNamed(out, file.Bytes()); err != nil {
				return err
			}
			_, err = said.WriteTo(cmd.OutOrStdout())
			return err
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&out, "out", "", "file to write")
	cmd.Flags().DurationVar(&maxAge, "max-age", time.Hour, "how old the proof may be that the member set is in force")
	return cmd
}

// responderOf asks a node for its responder certificate. It is worth nothing yet.
func responderOf(ctx context.Context, node string) (*x509.Certificate, error) {
	data, status, err := cli.ToldPage(ctx, node, server.OCSPPrefix+"/"+bootstrap.ResponderName, 2*ledger.MaxCertificate)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(data)
	if status != http.StatusOK || block == nil {
		return nil, fmt.Errorf("it answers with HTTP status %d, and no certificate", status)
	}
	return x509.ParseCertificate(block.Bytes)
}

// respondsFor is the member whose responder key made a certificate over itself; "" for none.
func respondsFor(set *ledger.MemberSet, cert *x509.Certificate) string {
	for _, m := range set.Members {
		if bytes.Equal(m.Keys[ledger.KeyResponder], cert.RawSubjectPublicKeyInfo) && cert.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature) == nil {
			return m.Name
		}
	}
	return ""
}
