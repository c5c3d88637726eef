package cert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

const revokeKeyHelp = `

Without CERT, the --signer key revokes itself as compromised, together with all its certificates. This cannot be undone,
so a script must check that its list of certificates is not empty. Anyone who has the key can do this, and needs only a
node's URL. The key is revoked on the channel of each node. The command contacts all nodes at once, and waits at
most 5 seconds for the others after one has accepted.

With --policy the command works on one channel, and exits with 0 if it has verified that the key's own report is on the
log. Exit code 3 means that it has only a node's word that the key is revoked. That is always so without --policy, and
also if somebody else has revoked the key and the report has nothing left to do. A refusal has exit code 1.`

// These hints explain exit code 3.
const (
	hintNoPolicy = "a node reports that the key is revoked. Exit code 3 means that this is unverified; run the command again with --policy FILE to verify it, and to check whether the device has moved to another key"
	hintNoProof  = "a node says that the report has nothing left to revoke. Exit code 3 means that no proof shows this. A node that drops the report would say the same, so name the nodes of several members"
)

// keyResult is the JSON form of one node's answer to a key that revokes itself.
type keyResult struct {
	Name     string       `json:"name"` // the key's file
	Key      string       `json:"key"`  // the key's id
	Node     string       `json:"node"`
	Verdict  wire.Verdict `json:"verdict"`
	Verified bool         `json:"verified"`
	Detail   string       `json:"detail,omitempty"`
}

// revokeKey revokes a key as compromised, signed by that key. It sends the request to all nodes at once, because any of
// them may be down or may withhold it.
func revokeKey(cmd *cobra.Command, r *cli.Remote, path string, asJSON bool) error {
	leaked, err := ca.ReadLeakedSigner(path)
	if err != nil {
		return input.Usage(err)
	}
	key, spki, err := input.SignerOf(leaked)
	if err != nil {
		return err
	}
	revokers, err := r.KeyRevokers(client.NewCompromise(key, spki, time.Now()), key.KeyID())
	if err != nil {
		return err
	}
	out := cli.TextOut(cmd.OutOrStdout(), asJSON)
	reported := false
	var verified string // the line that reports a verified revocation
	worst := cli.ExitNoNode
answers:
	for w := range cli.RevokeOnAllNodes(cmd.Context(), revokers) {
		if asJSON && w.Err == nil {
			result := keyResult{
				Name:     path,
				Key:      fmt.Sprintf("%x", key.KeyID()),
				Node:     w.Node,
				Verdict:  wire.Verdict{Code: w.Code, Reason: w.Code.String()},
				Verified: w.Took() && w.Verified,
				Detail:   w.Device,
			}
			if err := json.NewEncoder(cmd.OutOrStdout()).Encode(result); err != nil {
				return err
			}
		}
		device := ""
		if w.Device != "" {
			device = "; its device " + w.Device
		}
		already := w.Code == reason.AlreadyRevoked
		switch {
		case w.Took() && w.Verified && already:
			// One report does a limited amount of work, so the other nodes must still get this one.
			verified = fmt.Sprintf("revoked  %s  key %x, already revoked (verified)%s", path, key.KeyID(), device)
		case w.Took() && w.Verified:
			verified = fmt.Sprintf("revoked  %s  key %x and all its certificates, verified at log index %d%s",
				path, key.KeyID(), w.LogIndex, device)
			break answers
		case w.Took() && already:
			cli.PrintLine(out, "revoked  %s  key %x, already revoked, reported by %s (unverified)%s",
				path, key.KeyID(), w.Node, device)
			reported = true
		case w.Took():
			cli.PrintLine(out, "revoked  %s  key %x and all its certificates, reported by %s (unverified)",
				path, key.KeyID(), w.Node)
			reported = true
		case w.Err == nil:
			fmt.Fprintf(out, "refused  %s  %s (%d): %s\n", path, w.Code, w.Code, reason.Of(w.Code).Sentence)
			worst = cli.ExitNo
		case reported && cmd.Context().Err() == nil && errors.Is(w.Err, context.Canceled):
			cli.PrintLine(cmd.ErrOrStderr(), "%s: no answer within %s after another node accepted",
				w.Node, cli.OthersWait)
		default:
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", cli.Printable(w.Node), cli.Message(w.Err))
			code, _ := cli.ExitCode(w.Err)
			worst = min(worst, code) // A node's answer outranks another node's silence.
		}
	}
	if verified != "" {
		_, err := fmt.Fprintln(out, verified)
		return err
	}
	if reported {
		hint := hintNoProof
		if r.Policy == "" {
			hint = hintNoPolicy
		}
		fmt.Fprintln(cmd.ErrOrStderr(), "quorate:", hint)
		return cli.Exit(cli.ExitUnknown)
	}
	if err := cmd.Context().Err(); err != nil {
		return err
	}
	if worst != cli.ExitNo {
		fmt.Fprintln(cmd.ErrOrStderr(), "quorate:", cli.NotRevokedYet)
	}
	return cli.Exit(worst)
}
