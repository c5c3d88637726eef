package org

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// crlCommand holds the flags of "quorate org ca crl".
type crlCommand struct {
	cli.Remote
	key, out, state  string
	layout           crl.Layout
	der, force       bool
	lifetime, maxAge time.Duration
}

func newCRL() *cobra.Command {
	var c crlCommand
	cmd := &cobra.Command{
		Use:   "crl --key CAKEY --out FILE CACERT",
		Short: "Write the certificate revocation list of a registered CA",
		Long: `Read the log, verify the status of the certificates that the CA has published, and sign a CRL of those
that are revoked or suspended. Run the command from a timer, well within --valid. With --state it reads only the log
entries that are new since the last run.

The CRL covers all of the CA's published certificates, and those that are revoked or suspended in advance. With
--base-url, --out is a directory, and the command writes one DER file for each shard, 0.crl and so on, each
limited to the certificates that name its URL.

Certificates that an operator's service has imported are not on the ledger, so this CRL lacks their revocations. The
command therefore refuses the CA of an operator, unless you give --force. The service has its own complete CRL.`,
		Example: "  quorate org ca crl --key ca.key --out ca.crl ca.pem",
		Args:    cobra.ExactArgs(1),
	}
	c.Flags(cmd)
	f := cmd.Flags()
	f.StringVar(&c.key, "key", "", "the CA's key, a file or a KMS URI")
	f.StringVar(&c.out, "out", "", "file to write or replace; a directory with --base-url")
	f.BoolVar(&c.der, "der", false, "write DER, the format of a distribution point, instead of PEM")
	f.StringVar(&c.state, "state", "", "directory that remembers the CA's certificates between runs")
	f.StringVar(&c.layout.BaseURL, "base-url", "", "HTTP URL of the directory that serves the shards")
	f.IntVar(&c.layout.Shards, "shards", 1, "number of shards; a certificate is in shard (serial number mod shards)")
	f.DurationVar(&c.lifetime, "valid", crl.DefaultLifetime, "time until nextUpdate; at most 720h")
	f.DurationVar(&c.maxAge, "max-age", time.Hour, "how old the ledger's newest cosignatures may be")
	f.BoolVar(&c.force, "force", false, "write the CRL although a service may have imported revocations of the CA")
	cli.Require(cmd, "key", "out")
	return cli.Stream(cmd, func(cmd *cobra.Command, args []string, emit func(*cli.Summary) error) error {
		return c.run(cmd.Context(), args[0], emit)
	}, cli.ShowSummary)
}

func (c *crlCommand) run(ctx context.Context, file string, emit func(*cli.Summary) error) error {
	issuer, err := readIssuer(file)
	if err != nil {
		return err
	}
	key, err := keystore.Open(c.key)
	if err != nil {
		return input.Usage(err)
	}
	signer, err := crl.NewSigner(crl.SignerConfig{CA: issuer, Key: key, Layout: c.layout, Lifetime: c.lifetime})
	if err != nil {
		return input.Usage(err)
	}
	renewed := ""
	if c.state != "" {
		renewed = filepath.Join(c.state, trustpolicy.CopyName)
	}
	nodes, _, err := c.RenewingClient(renewed, nil)
	if err != nil {
		return err
	}
	switch roles, err := nodes.Registry().RolesOfCA(ctx, ledger.Sum(issuer.Raw)); {
	case errors.Is(err, ledger.ErrNotFound):
		return reason.New(reason.CANotUsable, "%s is not registered; run quorate org ca register first", file)
	case err != nil:
		return err
	case roles&ledger.RoleOperator != 0 && !c.force:
		return reason.New(reason.CANotUsable, "%s belongs to an operator, and this CRL would lack the revocations of certificates that its service has imported; fetch %s/all.crl from the service, or use --force if the CA has no imports", file, ca.CRLPath(issuer))
	}
	state, err := c.readState(ctx, nodes, issuer)
	if err != nil {
		return err
	}
	if err := (&verify.Epoch{AsOf: state.AsOf}).Fresh(time.Now(), min(c.maxAge, c.lifetime)); err != nil {
		return err
	}
	return c.write(signer, state, emit)
}

// readState reads the log to its end. Without --state it uses a temporary directory.
func (c *crlCommand) readState(
	ctx context.Context, nodes *client.Client, issuer *x509.Certificate,
) (*crl.State, error) {
	path := c.state
	if path == "" {
		dir, err := os.MkdirTemp("", "quorate-crl-")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(dir)
		path = dir
	}
	m, err := mirror.Open(mirror.Config{
		Client: nodes,
		Dir:    path,
		MaxAge: crl.MaxLifetime,
		CAs:    []*x509.Certificate{issuer},
	})
	if err != nil {
		return nil, input.Usage(err)
	}
	defer m.Close() // Its writes are durable already.
	if err := nodes.Retry(ctx, func() error { return m.Sync(ctx) }); err != nil {
		return nil, err
	}
	return mirror.NewTracker(m).State()
}

func (c *crlCommand) write(signer *crl.Signer, state *crl.State, emit func(*cli.Summary) error) error {
	sharded := c.layout.BaseURL != ""
	if sharded {
		if err := os.MkdirAll(c.out, 0o755); err != nil {
			return input.Usage(err)
		}
	}
	for shard := range c.layout.Count() {
		data, err := signer.Sign(state, shard)
		if err != nil {
			return err
		}
		list, err := x509.ParseRevocationList(data)
		if err != nil {
			return err
		}
		path := c.out
		if sharded {
			path = filepath.Join(c.out, crl.FileName(shard))
		} else if !c.der {
			data = pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: data})
		}
		if err := input.WriteNamed(path, data); err != nil {
			return err
		}
		listed := len(list.RevokedCertificateEntries)
		asOf := state.AsOf.UTC()
		written := cli.Summarise(map[string]any{
			"file":        path,
			"listed":      listed,
			"as_of":       asOf,
			"next_update": list.NextUpdate,
		},
			"written  %s  %d listed  as of %s  next update %s", path, listed, asOf.Format(time.RFC3339),
			list.NextUpdate.Format(time.RFC3339))
		if err := emit(written); err != nil {
			return err
		}
	}
	return nil
}

func readIssuer(file string) (*x509.Certificate, error) {
	der, err := input.ReadCertificate(file)
	if err != nil {
		return nil, err
	}
	issuer, err := ca.ParseIssuer(der)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", file, err))
	}
	return issuer, nil
}
