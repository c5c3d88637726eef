package input

import (
	"encoding/hex"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
)

// OrgID parses an organisation's id from hexadecimal.
func OrgID(s string) (id ledger.OrgID, err error) {
	raw, err := hex.DecodeString(s)
	if err != nil || len(raw) != len(id) {
		return id, fmt.Errorf("%q is not an organisation id", s)
	}
	return ledger.OrgID(raw), nil
}
