package phone

import (
	"bufio"
	"crypto"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
)

type portFlags struct {
	card, newCard, issuer, to, out string
	yes                            bool
}

func newPort() *cobra.Command {
	var f portFlags
	cmd := &cobra.Command{
		Use:   "port --card CARD --to OPERATOR --out FILE [--new-card CARD] [--yes]",
		Short: "Sign a request to move to another operator",
		Long: `Sign a request to move the card owner's number and identity to another operator. Give the file to that
operator, which runs "quorate person port-in". The request works once, for 24 hours.

Afterwards the person has one key: that of --new-card, or else that of --card.`,
		Example: "  quorate phone port --card alice.card --to op-two --new-card alice-two.card --out alice.port",
	}
	cmd.Flags().StringVar(&f.card, "card", "", "the current card: "+esim.NameHelp)
	cmd.Flags().StringVar(&f.newCard, "new-card", "",
		"the card from the new operator; it generates a key if it has none")
	cmd.Flags().StringVar(&f.issuer, "issuer", "", issuerHelp)
	cmd.Flags().StringVar(&f.to, "to", "", "the short name of the new operator")
	cmd.Flags().StringVar(&f.out, "out", "", "the file to write")
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "sign without asking")
	cli.Require(cmd, "card", "to", "out")
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		return f.run(cmd)
	}, cli.ShowSummary)
}

func (f *portFlags) run(cmd *cobra.Command) (*cli.Summary, error) {
	key, err := esim.Open(f.card)
	if err != nil {
		return nil, err
	}
	r, from, err := f.draft(cmd, key)
	if err != nil {
		return nil, err
	}
	if err := r.Sign(key); err != nil {
		return nil, err
	}
	if err := input.WritePrivateJSON(f.out, r); err != nil {
		return nil, err
	}
	expiry := time.Unix(r.Expires, 0).UTC().Format(time.RFC3339)
	return cli.Summarise(map[string]string{"file": f.out, "did": r.DID, "from": from, "to": r.To, "expires": expiry},
		"Signed. Give %s to %s before %s.", f.out, r.To, expiry), nil
}

// draft returns the unsigned request once the person has confirmed it, and the name of their current operator.
func (f *portFlags) draft(cmd *cobra.Command, key crypto.Signer) (r *person.Porting, from string, err error) {
	client, err := homeOf(cmd.Context(), f.issuer, key)
	if err != nil {
		return nil, "", err
	}
	me, err := client.Identity(cmd.Context())
	if err != nil {
		return nil, "", err
	}
	if f.to == me.Operator || !ledger.ValidName(f.to) {
		return nil, "", input.Usage(fmt.Errorf("--to is %q; it must be the short name of an operator other than %s",
			f.to, me.Operator))
	}
	if !f.yes {
		question := cli.Printable(fmt.Sprintf("Move %s from %s to %s?", me.Phone, me.Operator, f.to))
		agreed, err := (&prompter{bufio.NewScanner(cmd.InOrStdin()), cmd.ErrOrStderr()}).confirm(question)
		if err != nil {
			return nil, "", err
		} else if !agreed {
			return nil, "", errors.New("nothing was signed")
		}
	}
	r = &person.Porting{
		DID:     me.DID,
		Version: me.Version,
		Phone:   me.Phone,
		To:      f.to,
		Expires: time.Now().Add(person.PortingLifetime).Unix(),
	}
	if f.newCard != "" {
		r.NewCard = new(person.Possession)
		*r.NewCard, err = Possession(f.newCard, me.Phone)
	}
	return r, me.Operator, err
}

// Possession proves that a card's key takes part in a request. It generates the key if the card has none.
func Possession(name, phone string) (person.Possession, error) {
	key, _, err := esim.OpenOrGenerate(name)
	if err != nil {
		return person.Possession{}, err
	}
	return person.ProvePossession(key, phone)
}
