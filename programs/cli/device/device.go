// Package device holds the command "device", which generates devices and manages their lifecycle.
package device

import (
	"crypto"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// New returns the command "device".
func New() *cobra.Command {
	cmd := cli.Noun("device", "Generate devices and manage their lifecycle",
		newDeviceNew(), newList(), newTransfer(), newAccept(), newActivate(), newProve(), newReturn(), newRetire(),
		newRekey())
	cmd.Long = `Generate devices and manage their lifecycle. To check, suspend or revoke a device, give its name
ORG/SERIAL to a command of "quorate cert".`
	return cmd
}

// deviceNew holds the flags of "device new".
type deviceNew struct {
	profile, org, serial, out, kind string
	key                             string // the name of a key to use, or empty to generate one
	dns                             []string
	hardware                        string   // profile iot
	instance, country, home         string   // profile nf
	nfTypes                         []string // profile nf
}

func newDeviceNew() *cobra.Command {
	var n deviceNew
	cmd := &cobra.Command{
		Use:   "new --org ORG --serial SERIAL --out DIR [--profile small-cell] [--dns NAME]... [--key-type p256 | --key KEY]",
		Short: "Generate a key and a self-issued certificate",
		Long: `Generate a key and a self-issued certificate, and write them to DIR/key.pem (mode 0600) and
DIR/cert.pem. This needs no network. A network function (--profile nf) has an instance id, a home domain and types
instead of a serial.

With --key, the certificate is for a key that stays where it is: in a file, a PKCS#11 module, an SSH agent or a SIM. A
SIM generates the key only if it reports that its slot is empty. For the URI of a module, an agent or a SIM,
DIR/key.pem refers to the key. For a key file, the command writes only the certificate.`,
		Example: "  quorate device new --profile small-cell --org acme-cells --serial ACME-000001 --out dev1\n" +
			"  quorate device new --org acme-cells --serial ACME-000002 --key at:/dev/ttyUSB2 --out dev2\n" +
			"  quorate device new --profile nf --org op-one --country XX --home-domain 5gc.op-one.example \\\n" +
			"    --nf-type AMF --dns amf1.op-one.example --out amf1",
	}
	f := cmd.Flags()
	f.StringVar(&n.profile, "profile", "small-cell", input.ProfileHelp())
	f.StringVar(&n.org, "org", "", "short name of the organisation that is responsible for the device")
	f.StringVar(&n.serial, "serial", "", "the device's serial; not used with profile nf")
	f.StringSliceVar(&n.dns, "dns", nil, "DNS name; may be repeated (default <serial or instance id>.<org>.example in lower case, or none with profile iot)")
	f.StringVar(&n.out, "out", "", "directory for key.pem and cert.pem; existing files are never overwritten")
	f.StringVar(&n.kind, "key-type", "p256", input.KeyKindHelp())
	f.StringVar(&n.key, "key", "", "the device's key file or URI, such as at:DEVICE for the SIM in a modem (default: a new key)")
	f.StringVar(&n.hardware, "hardware-type", "",
		"with profile iot: the hardware type (hwType of RFC 4108), a dotted OID")
	f.StringVar(&n.instance, "instance", "",
		"with profile nf: the instance id, a version 4 UUID (default: a random one)")
	f.StringSliceVar(&n.nfTypes, "nf-type", nil,
		"with profile nf: a type of network function, such as AMF; may be repeated")
	f.StringVar(&n.country, "country", "", "with profile nf: the two-letter country code")
	f.StringVar(&n.home, "home-domain", "",
		"with profile nf: the home domain name, such as 5gc.mnc015.mcc234.3gppnetwork.org")
	cli.Require(cmd, "org", "out")
	return cli.Command(cmd, n.run, cli.ShowSummary)
}

func (n *deviceNew) run(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
	p, err := input.ProfileNamed(n.profile)
	if err != nil {
		return nil, err
	}
	cfg, err := n.config(cmd, p)
	if err != nil {
		return nil, err
	}
	if cmd.Flags().Changed("key") && n.key == "" { // An unset variable must not put a SIM device's key into a file.
		return nil, input.Usage(errors.New("--key is empty; name the device's key, or leave the flag out to generate one"))
	}
	if n.key != "" && cmd.Flags().Changed("key-type") {
		return nil, input.Usage(fmt.Errorf("--key-type %s is for a new key file; leave it out with --key", n.kind))
	}
	cfg.Key, err = n.deviceKey()
	if err != nil {
		return nil, input.Usage(err)
	}
	der, err := ca.SelfIssue(*cfg)
	if err != nil {
		return nil, input.Usage(err)
	}
	written, err := n.write(cmd, cfg.Key, der)
	if err != nil {
		return nil, input.Usage(err)
	}
	return written, nil
}

// deviceKey returns the key that --key names, or a new key in memory.
func (n *deviceNew) deviceKey() (crypto.Signer, error) {
	if n.key == "" {
		kind, err := input.Named("key type", n.kind, input.KeyKinds())
		if err != nil {
			return nil, err
		}
		return ca.GenerateKey(kind, rand.Reader)
	}
	key, err := keystore.Open(n.key)
	if code, _ := reason.CodeOf(err); code == reason.CardHasNoKey && keystore.IsExternal(n.key) {
		return keystore.Create(n.key, profile.P256)
	}
	return key, err
}

func writeKey(cmd *cobra.Command, path string, key crypto.Signer) error {
	passphrase, err := cli.PassphraseFor(cmd, path)
	if err != nil {
		return err
	}
	return keystore.Write(path, key, passphrase)
}

// write writes the certificate, and a key file unless --key names one.
func (n *deviceNew) write(cmd *cobra.Command, key crypto.Signer, der []byte) (*cli.Summary, error) {
	if err := os.MkdirAll(n.out, 0o755); err != nil {
		return nil, err
	}
	keyFile := filepath.Join(n.out, "key.pem")
	certFile := filepath.Join(n.out, "cert.pem")
	if n.key != "" && !keystore.IsExternal(n.key) {
		if err := ca.WriteCertificate(certFile, der); err != nil {
			return nil, err
		}
		return cli.Summarise(map[string]string{"certificate_file": certFile}, "%s", certFile), nil
	}
	var err error
	if n.key == "" {
		err = writeKey(cmd, keyFile, key)
	} else {
		err = keystore.WriteReference(keyFile, n.key)
	}
	if err != nil {
		return nil, err
	}
	if err := ca.WriteCertificate(certFile, der); err != nil {
		return nil, errors.Join(err, os.Remove(keyFile)) // The new file is useless without its certificate.
	}
	files := map[string]string{"key_file": keyFile, "certificate_file": certFile}
	return cli.Summarise(files, "%s", keyFile).Add("%s", certFile), nil
}

// config returns the certificate's configuration, except for its key.
func (n *deviceNew) config(cmd *cobra.Command, p *profile.Profile) (*ca.SelfIssueConfig, error) {
	need := []string{"serial"}
	cfg := &ca.SelfIssueConfig{
		Profile:      p,
		Serial:       n.serial,
		Organisation: n.org,
		DNSNames:     n.dns,
		HardwareType: n.hardware,
		Instance:     n.instance,
		Country:      n.country,
		NFTypes:      n.nfTypes,
		NotBefore:    time.Now().Truncate(time.Second),
		Rand:         rand.Reader,
	}
	label := n.serial // the first label of the default DNS name
	if p.Instance {
		need = []string{"country", "home-domain", "nf-type"}
		cfg.Organisation = n.home
		if cfg.Instance == "" {
			cfg.Instance = newInstance().String()
		}
		label = cfg.Instance
	}
	if err := cli.Given(cmd, need...); err != nil {
		return nil, err
	}
	if len(n.dns) == 0 && p.SANRequired {
		name, err := ca.DefaultName(label, n.org+".example")
		if err != nil {
			return nil, input.Usage(err)
		}
		cfg.DNSNames = []string{name}
	}
	return cfg, nil
}

// newInstance returns a random version 4 UUID (RFC 9562 section 5.4).
func newInstance() (id profile.Instance) {
	rand.Read(id[:])
	id[6] = id[6]&0x0f | 0x40 // the version
	id[8] = id[8]&0x3f | 0x80 // the variant
	return id
}
