package cert

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

const revokeKeyHelp = `

Without CERT, the --signer key revokes itself as compromised, together with all its certificates. This cannot be undone,
so a script must check that its list of certificates is not empty. Anyone who has the key can do this, and needs only a
node's URL. The key is revoked on the channel of each node. The command contacts all nodes at once. Until it has a
proof, it waits for each of them as long as --wait allows, because any other may have dropped the report.

One report revokes about 500 certificates. If more are left, the command prints "partly". With --policy it then sends
the next report by itself. Without --policy, run it again.

With --policy the command works on one channel, and exits with 0 if it has verified that the key's own report is on the
log. Exit code 3 means that it has only a node's word that the key is revoked. That is always so without --policy, and
also if somebody else has revoked the key and the report has nothing left to do. A refusal has exit code 1.`

// These hints explain exit code 3.
const (
	hintNoPolicy   = "a node reports that the key is revoked. Exit code 3 means that this is unverified; run the command again with --policy FILE to verify it, and to check whether the device has moved to another key"
	hintUnfinished = "a node says that the key has more certificates than one report revokes; run the command again"
	hintNoProof    = "a node says that the report has nothing left to revoke. Exit code 3 means that no proof shows this. A node that drops the report would say the same, so name the nodes of several members"
)

// keyResult is the JSON form of one node's answer to a key that revokes itself.
type keyResult struct {
	Name       string       `json:"name"` // the key's file
	Key        string       `json:"key"`  // the key's id
	Node       string       `json:"node"`
	Verdict    wire.Verdict `json:"verdict"`
	Verified   bool         `json:"verified"`
	Unfinished bool         `json:"unfinished,omitempty"` // another report is needed
	Detail     string       `json:"detail,omitempty"`
}

// revokeKey revokes a key as compromised, signed by that key. It sends reports until the log shows no work left.
func revokeKey(cmd *cobra.Command, r *cli.Remote, path string, asJSON bool) error {
	leaked, err := ca.ReadLeakedSigner(path)
	if err != nil {
		return input.Usage(err)
	}
	key, spki, err := input.SignerOf(leaked)
	if err != nil {
		return err
	}
	for {
		revokers, err := r.KeyRevokers(client.NewCompromise(key, spki, time.Now()), key.KeyID())
		if err != nil {
			return err
		}
		again, err := sendReport(cmd, r, revokers, path, key.KeyID(), asJSON)
		if err != nil {
			return err
		}
		if !again {
			return nil
		}
	}
}

// sendReport sends one report to all nodes at once, because any of them may be down or may withhold it, and prints
// their answers. It asks for another report only on a proof of progress, so that no node can make it go on for ever.
func sendReport(
	cmd *cobra.Command, r *cli.Remote, revokers []cli.KeyRevoker, path string, key ledger.Hash, asJSON bool,
) (again bool, err error) {
	out := cli.TextOut(cmd.OutOrStdout(), asJSON)
	reported := false
	unfinished := false
	var verified string // the line that reports a verified revocation
	worst := cli.ExitNoNode
answers:
	for w := range cli.RevokeOnAllNodes(cmd.Context(), revokers) {
		if asJSON && w.Err == nil {
			result := keyResult{
				Name:       path,
				Key:        fmt.Sprintf("%x", key),
				Node:       w.Node,
				Verdict:    wire.Verdict{Code: w.Code, Reason: w.Code.String()},
				Verified:   w.Took() && w.Verified,
				Unfinished: w.Unfinished,
				Detail:     w.Device,
			}
			if err := json.NewEncoder(cmd.OutOrStdout()).Encode(result); err != nil {
				return false, err
			}
		}
		device := ""
		if w.Device != "" {
			device = "; its device " + w.Device
		}
		already := w.Code == reason.AlreadyRevoked
		switch {
		case w.Unfinished && w.Verified:
			cli.PrintLine(out, "partly   %s  key %x and some of its certificates, verified at log index %d",
				path, key, w.LogIndex)
			return true, nil
		case w.Unfinished:
			cli.PrintLine(out, "partly   %s  key %x and some of its certificates, reported by %s (unverified)",
				path, key, w.Node)
			unfinished = true
		case w.Took() && w.Verified && already:
			verified = fmt.Sprintf("revoked  %s  key %x, already revoked (verified)%s", path, key, device)
			break answers
		case w.Took() && w.Verified:
			verified = fmt.Sprintf("revoked  %s  key %x and all its certificates, verified at log index %d%s",
				path, key, w.LogIndex, device)
			break answers
		case w.Took() && already:
			cli.PrintLine(out, "revoked  %s  key %x, already revoked, reported by %s (unverified)%s",
				path, key, w.Node, device)
			reported = true
		case w.Took():
			cli.PrintLine(out, "revoked  %s  key %x and all its certificates, reported by %s (unverified)",
				path, key, w.Node)
			reported = true
		case w.Err == nil:
			fmt.Fprintf(out, "refused  %s  %s (%d): %s\n", path, w.Code, w.Code, reason.Of(w.Code).Sentence)
			worst = cli.ExitNo
		default:
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", cli.Printable(w.Node), cli.Message(w.Err))
			code, _ := cli.ExitCode(w.Err)
			worst = min(worst, code) // A node's answer outranks another node's silence.
		}
	}
	if verified != "" {
		_, err := fmt.Fprintln(out, verified)
		return false, err
	}
	if unfinished {
		fmt.Fprintln(cmd.ErrOrStderr(), "quorate:", hintUnfinished)
		return false, cli.Exit(cli.ExitUnknown)
	}
	if reported {
		hint := hintNoProof
		if r.Policy == "" {
			hint = hintNoPolicy
		}
		fmt.Fprintln(cmd.ErrOrStderr(), "quorate:", hint)
		return false, cli.Exit(cli.ExitUnknown)
	}
	if err := cmd.Context().Err(); err != nil {
		return false, err
	}
	if worst != cli.ExitNo {
		fmt.Fprintln(cmd.ErrOrStderr(), "quorate:", cli.NotRevokedYet)
	}
	return false, cli.Exit(worst)
}
