package harness

import (
	"fmt"
	"strings"
)

// FixedGenesis returns a genesis file with the members ca-a, ca-b, ..., the vendor acme-cells and the operator op-one.
// The built-in genesis grows with each new service. This one does not, so tests can rely on its log indexes.
func FixedGenesis(members int) []byte {
	var rows strings.Builder
	for i := range members {
		fmt.Fprintf(&rows, `
  {"name": "ca-%c", "legal_name": "Certification Authority %c", "roles": ["member"], "admins": 1, "admins_needed": 1},`,
			'a'+i, 'A'+i)
	}
	return []byte(`{"consortium": "quorate.example", "channel": "main", "organisations": [` + rows.String() + `
  {"name": "acme-cells", "legal_name": "Acme Cells Ltd", "roles": ["vendor"], "admins": 3, "admins_needed": 2,
   "profiles": ["small-cell"], "quota_day": 1000000, "quota_total": 100000000,
   "serial_prefixes": ["ACME-"], "dns_suffixes": ["acme-cells.example"], "line_keys": 1},
  {"name": "op-one", "legal_name": "Operator One", "roles": ["operator"], "admins": 3, "admins_needed": 2}]}
`)
}
