package org

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/reason"
)

// caPossession says how a CA signs its registration: with a key that the command can open, or elsewhere.
type caPossession struct {
	key, challenge, proof string
}

func (p *caPossession) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&p.key, "key", "", "the CA's key, as a file or a KMS URI; it is only used to sign the registration")
	f.StringVar(&p.challenge, "challenge", "", "write the bytes that the CA's key must sign to this file, and stop")
	f.StringVar(&p.proof, "proof", "",
		"file with the CA's signature over the challenge, as openssl dgst -sign writes it")
}

// sign returns the CA's signature over message and its algorithm. file names the CA's certificate in errors.
func (p *caPossession) sign(cert *profile.Authority, file string, message []byte) (alg int64, sig []byte, err error) {
	if p.proof != "" {
		if sig, err = input.ReadSmall(p.proof, profile.MaxSignature); err != nil {
			return 0, nil, err
		}
		for _, alg := range []int64{cert.Key.COSE(), profile.NativeSignature} {
			if cert.Key.VerifyPossession(alg, message, sig) {
				return alg, sig, nil
			}
		}
		return 0, nil, reason.New(reason.CAPossession, "%s is not a signature by the key of %s over the challenge",
			p.proof, file)
	}
	key, err := keystore.Open(p.key)
	if err != nil {
		return 0, nil, input.Usage(err)
	}
	if spki, err := ca.SPKI(key.Public()); err != nil || string(spki) != string(cert.SPKI) {
		return 0, nil, input.Usage(fmt.Errorf("%s is not the key of %s", keystore.Redact(p.key), file))
	}
	signer, _, err := input.SignerOf(key)
	if err != nil {
		return 0, nil, err
	}
	if sig, err = signer.SignCOSE(message); err != nil {
		return 0, nil, fmt.Errorf("signing with %s: %w", keystore.Redact(p.key), err)
	}
	return signer.Alg(), sig, nil
}
