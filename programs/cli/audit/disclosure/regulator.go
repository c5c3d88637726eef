package disclosure

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/disclosure"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

type requestFlags struct {
	app, subject, reference, signer, key, out string
	valid                                     time.Duration
}

func newRequest() *cobra.Command {
	var f requestFlags
	cmd := &cobra.Command{
		Use:   "request --app ID --sub SUB --reference TEXT --signer KEY --key FILE --out FILE",
		Short: "File a request, as the regulator",
		Long: `File a request to identify the person who has a sub at an app. The app and the reference are public,
so put no personal data into the reference. The sub goes only into the request file. Keep that file, and give a copy
to the admins of the app's operator.`,
		Example: `  quorate audit disclosure request --app "$CLIENT_ID" --sub "$SUB" --reference "Order 2030/17" \
    --signer q/orgs/regulator/service.key --key regulator.age --out case-17.request`,
	}
	cmd.Flags().StringVar(&f.app, "app", "", "the app's client id")
	cmd.Flags().StringVar(&f.subject, "sub", "", "the account's sub at that app")
	cmd.Flags().StringVar(&f.reference, "reference", "", "the legal basis, such as the number of a court order")
	cmd.Flags().StringVar(&f.signer, "signer", "", "the regulator's service key, as a file or a KMS URI")
	cmd.Flags().StringVar(&f.key, "key", "",
		"the age key that decrypts the result; it is generated if the file is missing")
	cmd.Flags().StringVar(&f.out, "out", "", "the request file to write")
	cmd.Flags().DurationVar(&f.valid, "valid", 14*24*time.Hour, "time until the request expires, less than 2160h")
	cli.Require(cmd, "app", "sub", "reference", "signer", "key", "out")
	return cli.Query(cmd, new(cli.Remote), f.run, cli.ShowSummary)
}

func (f *requestFlags) run(cmd *cobra.Command, c *client.Client, _ []string) (_ *cli.Summary, err error) {
	caller := &client.Caller{Client: c}
	if caller.Signer, _, err = input.ReadSigner(f.signer); err != nil {
		return nil, err
	}
	key, err := ensureKey(f.key)
	if err != nil {
		return nil, err
	}
	opening := disclosure.NewOpening(f.subject)
	if err := input.WritePrivateJSON(f.out, opening); err != nil { // A request whose opening is lost would be useless.
		return nil, err
	}
	terms := disclosure.Terms{
		App:       f.app,
		Reference: f.reference,
		Recipient: key.Recipient(),
		Expires:   time.Now().Add(f.valid),
	}
	err = disclosure.File(cmd.Context(), caller, opening, terms)
	// After any other error, the request may be on the ledger.
	if code, ok := reason.CodeOf(err); ok && code.Verdict() {
		return nil, errors.Join(err, os.Remove(f.out))
	}
	if err != nil {
		return nil, err
	}
	return cli.Summarise(map[string]string{"id": opening.ID, "file": f.out, "recipient": key.Recipient().String()},
		"Filed request %s. Give a copy of %s to the admins of the app's operator.", opening.ID, f.out), nil
}

// ensureKey reads an age key, which it generates first if the file is missing.
func ensureKey(path string) (*age.X25519Identity, error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return readKey(path)
	}
	//lint:ignore SA1019 A request names an X25519 key. docs/concepts/post-quantum.md states the risk.
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, err
	}
	return key, input.WritePrivate(path, fmt.Appendf(nil, "# public key: %s\n%s\n", key.Recipient(), key))
}

// readKey reads a file as age-keygen writes it.
func readKey(path string) (*age.X25519Identity, error) {
	data, err := input.ReadSmall(path, 64<<10)
	if err != nil {
		return nil, input.Usage(err)
	}
	if keys, err := age.ParseIdentities(bytes.NewReader(data)); err == nil && len(keys) == 1 {
		if key, ok := keys[0].(*age.X25519Identity); ok {
			return key, nil
		}
	}
	return nil, input.Usage(fmt.Errorf("%s does not hold exactly one age X25519 key", path))
}

func newFetch() *cobra.Command {
	var keyFile string
	cmd := &cobra.Command{
		Use:   "fetch FILE --key FILE",
		Short: "Fetch and decrypt the result, as the regulator",
		Long: `Send a request file to the app's operator, and print the person if both operators have approved. The
first fetch after the approval of the app's operator puts the name of the home operator on the ledger. If that is
another operator, fetch again after its admins have approved. The ledger records every fetch that succeeds.`,
		Example: "  quorate audit disclosure fetch case-17.request --key regulator.age",
		Args:    cobra.ExactArgs(1),
	}
	outboundPolicy := cli.OutboundFlags(cmd)
	cmd.Flags().StringVar(&keyFile, "key", "", "the age key that the request names")
	cli.Require(cmd, "key")
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, args []string) (*disclosure.Result, error) {
			var opening disclosure.Opening
			if err := input.ReadJSON(args[0], &opening); err != nil {
				return nil, err
			}
			key, err := readKey(keyFile)
			if err != nil {
				return nil, err
			}
			policy, err := outboundPolicy()
			if err != nil {
				return nil, err
			}
			return disclosure.Fetch(cmd.Context(), c, policy, opening, key)
		}, printResult)
}

func printResult(w io.Writer, r *disclosure.Result) error {
	printFields(w, "did", r.DID, "home operator", r.Operator, "status", r.Status, "phone", r.Phone)
	for _, name := range slices.Sorted(maps.Keys(r.Claims)) {
		printFields(w, "claim", fmt.Sprintf("%s=%v", name, r.Claims[name]))
	}
	switch {
	case r.DID == "": // A preview names only the home operator of a visitor.
	case r.Consented:
		printFields(w, "app", r.Operator+" holds this person's consent to the app")
	default:
		printFields(w, "app",
			r.Operator+" holds no consent of this person to the app; only the app's operator links them")
	}
	return nil
}
