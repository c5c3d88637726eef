package org

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

func newCA() *cobra.Command {
	return cli.Noun("ca", "Register and manage an organisation's own CAs",
		newCARegister(), newCARetire(), newCARevoke(), newCAResponders(), newCAList(), newCRL())
}

// caForm holds the flags of "ca register" and "ca retire".
type caForm struct {
	retire           bool
	key              caPossession
	namespaces       []string
	deviceID, prefix string
}

// command completes a command that registers the CA certificate in its argument.
func (f *caForm) command(cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	f.key.flags(cmd)
	return signing.Command(cmd, new(signing.Flags), func(s *signing.Session, args []string) (*cli.Summary, error) {
		if err := cli.ExactlyOne(cmd, "key", "challenge", "proof"); err != nil {
			return nil, err
		}
		return f.run(s, args[0])
	})
}

func newCARegister() *cobra.Command {
	var f caForm
	cmd := f.command(&cobra.Command{
		Use:   "register (--key CAKEY | --challenge FILE | --proof FILE) [--namespace NAMESPACE]... (--signer ADMIN... | --offer FILE) CACERT",
		Short: "Register an organisation's own CA",
		Long: `Register a CA certificate for the organisation whose admins sign. No vote is needed. The CA's key
signs too, so that nobody can register somebody else's CA. docs/reference/profiles.md lists the requirements for the
certificate.

The CA endorses the certificates that it issues, and "quorate cert submit --ca" can publish them. It covers all
namespaces that the organisation has now or gains later, unless --namespace limits it. Registering the same certificate
again replaces that limit.

A device's serial comes from the names in its certificate. If the CA's certificates share one subject or have none, as
Matter, Android and TPM certificates do, say with --device-id what tells them apart. A change applies to later
publications only.

After the registration, nodes answer OCSP requests about the CA's certificates with "unauthorized" instead of
"unknown", until you run "quorate org ca responders". See docs/guides/gateway/ocsp.md.

If the command cannot open the CA's key, run it with --challenge, sign that file where the key is, and run it again with
--proof. See docs/guides/factory/existing-devices.md.`,
		Example: "  quorate org ca register --key ca.key --namespace dns:op-one.example --signer admin-1.key --signer admin-2.key ca.pem",
	})
	cmd.Flags().StringArrayVar(&f.namespaces, "namespace", nil,
		"limit the CA to a namespace, as VALUE, TYPE:VALUE or an id; may be repeated (default: all, now and later)")
	cmd.Flags().StringVar(&f.deviceID, "device-id", "",
		"what identifies a device: key, serial-number, subject:ATTRIBUTE or names (default: as registered before, or names)")
	cmd.Flags().StringVar(&f.prefix, "serial-prefix", "",
		"with --device-id, the prefix of each serial (default for key and serial-number: the CA's only serial namespace)")
	return cmd
}

func newCARetire() *cobra.Command {
	return cli.Irreversible((&caForm{retire: true}).command(&cobra.Command{
		Use:   "retire (--key CAKEY | --challenge FILE | --proof FILE) (--signer ADMIN... | --offer FILE) CACERT",
		Short: "Stop a CA from endorsing new certificates, and keep its existing ones valid",
		Long: `Remove all namespaces from a CA's registration, so that it endorses no new certificates. Its published
certificates stay valid, and nodes still answer OCSP requests about them. To undo this, register the CA again.

If the CA's key is lost or stolen, use "quorate org ca revoke" instead. That command does not need the key.`,
		Example: "  quorate org ca retire --key ca.key --signer admin-1.key --signer admin-2.key ca.pem",
	}), "The CA in ARGS will endorse no new certificates.")
}

func newCARevoke() *cobra.Command {
	return revokeCommand(&cobra.Command{
		Use:   "revoke [--from-index INDEX] [--reason REASON] (--signer ADMIN... | --offer FILE) CA",
		Short: "Disable a CA and revoke the certificates that it endorsed",
		Long: `Disable a CA's key, and revoke every certificate that it endorsed at log index --from-index or later.
CA is a certificate file or the id of the key. All registered certificates of that key are affected. This cannot be
undone, and the key can never be registered again. The organisation's admins sign, or the governance keys of a quorum
of members. The CA's slice anchors end, whatever the index. After a theft, follow docs/guides/stolen-keys.md.

Certificates that the CA issued but nobody published now need the admins' signatures; see
"quorate cert submit --countersigner".

Keep running "quorate org ca responders" with the CA's key until its last certificate has expired. Otherwise nodes
answer OCSP requests with "unauthorized", and some clients then accept a revoked certificate.`,
		Example: "  quorate org ca revoke --from-index 120 --signer admin-1.key --signer admin-2.key ca.pem",
	}, ledger.ScopeCA, registeredTarget(input.CANamed))
}

func (f *caForm) run(s *signing.Session, file string) (*cli.Summary, error) {
	der, err := input.ImportCertificate(file)
	if err != nil {
		return nil, err
	}
	cert, err := profile.ParseAuthority(der)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	op, err := f.registration(s, der)
	if err != nil {
		return nil, err
	}
	message := ledger.CAMessage(op.Owner, der)
	if path := f.key.challenge; path != "" {
		if err := input.WriteNamed(path, message); err != nil {
			return nil, err
		}
		return cli.Summarise(map[string]string{"challenge": path}, "challenge  %s", path), nil
	}
	if op.Alg, op.Possession, err = f.key.sign(cert, file, message); err != nil {
		return nil, err
	}
	verdicts, err := s.Transact([][]byte{ledger.EncodeBody(ledger.OpCA, op)}, ledger.EachAlone, op.Owner)
	if err != nil {
		return nil, err
	}
	if code := verdicts[0].Code; code != reason.Accepted {
		return nil, s.Refuse(code, s.Explain(code, op.Owner)+caRefusal(cert, code))
	}
	return f.summary(file, cert, op.Owner, verdicts[0].LogIndex), nil
}

// registration returns the operation that registers a certificate, without the CA's signature.
func (f *caForm) registration(s *signing.Session, der []byte) (op ledger.CA, err error) {
	op.Certificate = der
	if op.Owner, err = s.Owner(); err != nil {
		return op, err
	}
	all, err := s.Client.Registry().Namespaces(s.Ctx)
	if err != nil {
		return op, err
	}
	if op.Namespaces, err = namespacesOf(all, op.Owner, f.namespaces); err != nil {
		return op, err
	}
	if len(f.namespaces) == 0 && !f.retire {
		op.Coverage = ledger.AllNamespaces
	}
	serials := slices.DeleteFunc(all, func(n client.Namespace) bool {
		return n.Type != ledger.NamespaceSerial || n.Owner != op.Owner || n.Ended != 0 ||
			!op.Coverage.Includes(op.Namespaces, n.Type, n.ID)
	})
	op.Identifier, err = f.identifier(s, ledger.Sum(der), serials)
	return op, err
}

// identifier returns what identifies the CA's devices. serials are the CA's serial namespaces.
func (f *caForm) identifier(
	s *signing.Session, certificate ledger.Hash, serials []client.Namespace,
) (ledger.Identifier, error) {
	if f.deviceID == "" && f.prefix == "" {
		registered, err := s.Client.Registry().Authorities(s.Ctx)
		if err != nil {
			return ledger.Identifier{}, err
		}
		if i := slices.IndexFunc(registered, func(a client.Authority) bool { return a.ID == certificate }); i >= 0 {
			return registered[i].Identifier, nil
		}
		return ledger.Identifier{}, nil
	}
	id, err := ledger.ParseIdentifier(f.deviceID, f.prefix)
	switch {
	case err != nil:
		return id, input.Usage(fmt.Errorf("--device-id: %w", err))
	case id.Source <= ledger.FromAttribute || id.Prefix != "":
	case len(serials) != 1:
		return id, input.Usage(fmt.Errorf("the CA has %d serial namespaces; give one with --namespace, or choose with --serial-prefix", len(serials)))
	default:
		id.Prefix = serials[0].Value
	}
	return id, nil
}

func (f *caForm) summary(file string, cert *profile.Authority, owner ledger.OrgID, index uint64) *cli.Summary {
	key := fmt.Sprintf("%x", cert.Key.ID())
	expires := time.Unix(cert.NotAfter, 0).UTC().Format(time.RFC3339)
	s := cli.Summarise(map[string]any{"log_index": index, "owner": owner.String(), "key": key, "expires": expires,
		"certificate": fmt.Sprintf("%x", ledger.Sum(cert.Raw)), "namespace_names": append([]string{}, f.namespaces...)},
		"registered   %s at log index %d", file, index)
	s.Add("key          %s", key).Add("until        %s", expires)
	if cert.PathLen >= 0 {
		s.Add("path length  %d", cert.PathLen)
	}
	if cert.Constrained {
		s.Add("constraints  the certificate has name constraints; relying parties apply them")
	}
	if len(f.namespaces) > 0 {
		s.Add("namespaces   %s", strings.Join(f.namespaces, ", "))
	} else if !f.retire {
		s.Add("namespaces   all that the organisation has, now and later")
	}
	return s
}

// caRefusal returns the offending value of a refused CA certificate, to follow the sentence of the code.
func caRefusal(cert *profile.Authority, code reason.Code) string {
	if code == reason.TooManyCAs {
		return fmt.Sprintf(" Detail: the limits are %d in use and %d in all", ledger.MaxCAs, ledger.MaxCARecords)
	}
	for _, err := range []error{cert.Check(uint64(time.Now().UnixMilli())), cert.CheckGrant(profile.Grant{})} {
		if refusal, ok := errors.AsType[*reason.Error](err); ok && refusal.Code == code {
			return " Detail: " + refusal.Detail
		}
	}
	return ""
}

// namespacesOf finds active namespaces of an organisation, each by its value, TYPE:VALUE or id. It sorts the ids, so
// that the order of the names does not change a registration.
func namespacesOf(all []client.Namespace, owner ledger.OrgID, names []string) (out []ledger.OrgID, err error) {
	for _, name := range names {
		var found []ledger.OrgID
		for _, n := range all {
			if n.Ended == 0 && n.Owner == owner && (name == n.Value || offer.IsNamespace(&n, name)) {
				found = append(found, n.ID)
			}
		}
		switch len(found) {
		case 0:
			return nil, reason.New(reason.UnknownNamespace, "%s", name)
		case 1:
			out = append(out, found[0])
		default:
			return nil, input.Usage(fmt.Errorf("%q matches %d namespaces; add the type, as in dns:example.org, or give the id", name, len(found)))
		}
	}
	slices.SortFunc(out, func(a, b ledger.OrgID) int { return bytes.Compare(a[:], b[:]) })
	return out, nil
}
