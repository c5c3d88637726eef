package device

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger/client"
)

const revokeKeyHelp = `

Without CERT a device's key revokes itself, as compromised, with every certificate over it, for ever: a script whose list of files may be empty looks first.
Whoever has the key can do that, in whatever file it was found, and needs nothing else than the address of a node: it is revoked on every channel served there that knows it, or on that
of --channel. All nodes given are told at once, and none is waited for longer than 5 seconds once another took it. Without --policy a node's word that it
is revoked is told, not proved: exit 3, with a line "revoked" for each that says so; a refusal is exit 1. The same with --policy proves it, afterwards
too, on one channel: exit 0.`

// revokeKey has a key say that it is compromised, to all nodes at once: any of them may be silent, or keep it to
// itself.
func revokeKey(cmd *cobra.Command, r *cli.Remote, path string) error {
	key, spki, err := input.SignerOf(ca.ReadFoundSigner(path))
	if err != nil {
		return err
	}
	tell, err := r.KeyTellers(client.NewCompromise(key, spki, time.Now()), key.KeyID())
	if err != nil {
		return err
	}
	out, told, worst := cmd.OutOrStdout(), false, cli.ExitNoNode
	var strangers []cli.KeyWord // of a node's channels those that do not know the key: that is none of the user's concern when another does
	complain := func(w cli.KeyWord) {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", cli.Printable(w.From()), cli.Message(w.Err))
		code, _ := cli.ExitCode(w.Err)
		worst = min(worst, code) // who answers says more than who is silent
	}
	for w := range cli.AtOnce(cmd.Context(), tell) {
		code, _ := reason.CodeOf(w.Err)
		switch already := w.Code == reason.AlreadyRevoked; {
		case w.Took() && r.Policy != "":
			proved := fmt.Sprintf("proved by leaf %d", w.Leaf)
			if already {
				proved = "already, as is proved"
			}
			if w.Device != "" {
				proved += "; its device " + w.Device
			}
			_, err := fmt.Fprintf(out, "revoked  %s  key %x and every certificate over it, %s\n", path, key.KeyID(), proved)
			return err // it is on the log: nobody else has to be told
		case w.Took() && already:
			cli.PrintLine(out, "revoked  %s  key %x, already, as %s tells", path, key.KeyID(), w.From())
			told = true
		case w.Took():
			cli.PrintLine(out, "revoked  %s  key %x and every certificate over it, as %s tells", path, key.KeyID(), w.From())
			told = true
		case w.Err == nil:
			_ = refusedFile(out, path, w.Code)
			worst = cli.ExitNo
		case told && errors.Is(w.Err, context.Canceled):
			cli.PrintLine(cmd.ErrOrStderr(), "%s: has not answered, %s after another took it", w.From(), cli.OthersWait)
		case w.Channel != "" && code == reason.NotAuthenticated:
			strangers = append(strangers, w)
		default:
			complain(w)
		}
	}
	if told {
		fmt.Fprintln(cmd.ErrOrStderr(), "quorate: the key is revoked, by a node's word. Exit code 3 says that this is not proved, not that it failed; the same with --policy FILE proves it")
		return cli.Exit(cli.ExitUnknown)
	}
	if err := cmd.Context().Err(); err != nil {
		return err
	}
	for _, w := range strangers {
		complain(w)
	}
	return cli.Exit(worst)
}

// refusedFile tells why the ledger refuses what is asked about a file.
func refusedFile(out io.Writer, name string, code reason.Code) error {
	row := reason.Of(code)
	fmt.Fprintf(out, "refused  %s  %s (%d): %s\n", name, row.Slug, code, row.Sentence)
	return cli.Exit(cli.ExitNo)
}
