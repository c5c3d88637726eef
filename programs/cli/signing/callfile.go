package signing

import (
	"crypto"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/programs/cli"
)

// ReadCallFile reads a file that "quorate contract call --out" wrote.
func ReadCallFile(path string) (*ledger.CallFile, error) {
	data, err := input.ReadSmall(path, ledger.MaxCallFile)
	if err != nil {
		return nil, err
	}
	file, err := ledger.ParseCallFile(data)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	return file, nil
}

// OpenKeys opens the keys that sign a call. They may have algorithms that cannot sign a transaction.
func OpenKeys(names []string) (keys []crypto.Signer, _ error) {
	for _, name := range names {
		key, err := keystore.Open(name)
		if err != nil {
			return nil, input.Usage(err)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// WriteCallFile adds the detached signatures of keys to a call, writes the file and describes it.
func WriteCallFile(path string, file *ledger.CallFile, keys []crypto.Signer) (*cli.Summary, error) {
	for _, key := range keys {
		if err := client.SignCall(&file.Call, file.Channel, key); err != nil {
			return nil, err
		}
	}
	if err := input.WriteNamed(path, file.Format()); err != nil {
		return nil, err
	}
	return describeCall(file)
}

// describeCall describes everything that a signature of the call covers, and lists the signatures so far.
func describeCall(file *ledger.CallFile) (*cli.Summary, error) {
	c := file.Call
	signers := []string{}
	arguments, err := contract.EncodedToJSON(c.Arguments)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("the call's arguments cannot be shown: %w", err))
	}
	for _, s := range c.Signed.Signatures {
		signers = append(signers, fmt.Sprintf("%x", ledger.Sum(s.SPKI)))
	}
	channel := hex.EncodeToString(file.Channel[:])
	expires := c.Signed.Expires.Time().Format(time.RFC3339)
	shown := cli.Summarise(map[string]any{
		"channel":   channel,
		"contract":  c.Contract,
		"command":   c.Command,
		"business":  c.Business,
		"arguments": arguments,
		"submitter": c.Signed.Submitter,
		"expires":   expires,
		"signers":   signers,
	}, "channel    %s", channel)
	shown.Add("call       %s %s %s", c.Contract, c.Command, arguments)
	shown.Add("business   %q", c.Business)
	shown.Add("submitter  %s, before %s", c.Signed.Submitter, expires)
	for _, id := range signers {
		shown.Add("signature  key %s", id)
	}
	return shown, nil
}
