package installation

import (
	"crypto/rsa"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
)

// openExistingCA opens the key of c.Chain, if there is one, and checks both.
func (c *CreateConfig) openExistingCA() (err error) {
	if c.Chain == nil {
		return nil
	}
	if c.CASigner == nil {
		if c.CASigner, err = keystore.Open(c.CAKey); err != nil {
			return err
		}
	}
	return authority.CheckChain(c.Chain, c.CASigner.Public(), member.Clock())
}

// NeedsLegacyRSA reports whether the existing CA has an RSA key of fewer than 3072 bits, which is the default of Vault
// and OpenSSL. The genesis block then gives the organisation the grant legacy_rsa.
func (c *CreateConfig) NeedsLegacyRSA() bool {
	if len(c.Chain) == 0 {
		return false
	}
	key, ok := c.Chain[0].PublicKey.(*rsa.PublicKey)
	return ok && key.N.BitLen() < 3072
}

// copyExistingCA writes c.Chain, if there is one, into a staged folder and points ic to it. It also copies a key that
// came from a file, so that the folder and its backups do not depend on the old CA's files.
func (c *Created) copyExistingCA(dir string, ic *operator.InitConfig) error {
	if c.Chain == nil {
		return nil
	}
	ic.Chain = in(dir, ChainFile)
	if _, err := ca.MarshalKey(c.CASigner); err == nil { // A key outside the process has no encoding.
		if err := ca.WriteKey(in(dir, CAKeyFile), c.CASigner); err != nil {
			return err
		}
		ic.CAKey, c.CopiedKey = "", true
	}
	return bootstrap.ReplaceFile(ic.Chain, operator.EncodeChain(c.Chain...))
}
