package offer

import (
	"bytes"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// Losses describes what an operation takes away, and from which organisation: transferred or ended namespaces, and
// bulk-revoked certificates. A failed lookup is one of the lines and is not an error, because the operation itself is
// verified.
func (h *Registry) Losses(args any) (lines []string) {
	var err error
	switch op := args.(type) {
	case *ledger.NamespaceChange:
		lines, err = h.lostNames(op)
	case *ledger.BulkRevocation:
		lines, err = h.lostCertificates(op)
	}
	if err != nil {
		lines = append(lines, fmt.Sprintf("! cannot determine what this operation removes: %s", err))
	}
	return lines
}

func (h *Registry) lostNames(c *ledger.NamespaceChange) (lines []string, _ error) {
	if _, err := h.Organisations(); err != nil {
		return nil, err
	}
	all, err := h.Client.Registry().Namespaces(h.Ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range all {
		if n.Ended == 0 && n.ID == c.Namespace {
			lines = append(lines, fmt.Sprintf("- namespace %s %s of %s%s",
				ledger.NamespaceTypeName(n.Type), n.Value, h.Name(n.Owner), UnverifiedNote(n.Changed)))
		}
	}
	return lines, nil
}

func (h *Registry) lostCertificates(c *ledger.BulkRevocation) (lines []string, _ error) {
	target := c.Target
	if _, err := h.Organisations(); err != nil {
		return nil, err
	}
	whose := "this " + c.Scope.String()
	endorsers := [][]byte{target}
	switch len(target) {
	case len(ledger.OrgID{}):
		whose = h.Name(ledger.OrgID(target))
		keys, err := h.endorsers(ledger.OrgID(target))
		if err != nil {
			return nil, err
		}
		endorsers = append(endorsers, keys...)
	case len(ledger.Hash{}):
		k, err := h.Client.Registry().Key(h.Ctx, ledger.Hash(target))
		if err != nil {
			return nil, err
		}
		whose = fmt.Sprintf("this %s of %s", c.Scope, h.Name(k.Owner))
	}
	many, err := h.certificates(endorsers, c.From)
	if err != nil {
		lines = append(lines, fmt.Sprintf("! cannot count the certificates that it revokes: %s", err))
		many = "all"
	}
	lines = append(lines,
		fmt.Sprintf("- %s certificates that %s endorsed from log index %d on (unverified count): revoked immediately and permanently", many, whose, c.From))
	if c.Scope == ledger.ScopeLineKey || c.Scope == ledger.ScopeOrganisation {
		lines = append(lines, "- any slice links that it signed from that index on")
	}
	if c.Scope == ledger.ScopeCA || c.Scope == ledger.ScopeOrganisation {
		lines = append(lines, "- any slice anchors that it has, whatever the index")
	}
	return lines, nil
}

// certificates returns, as text, how many certificates the endorsers endorsed at or after a log index.
func (h *Registry) certificates(endorsers [][]byte, from uint64) (string, error) {
	var sum uint64
	least := ""
	for _, v := range endorsers {
		n, all, err := h.countEndorsed(v, from, maxCounted)
		if err != nil {
			return "", err
		}
		sum += n
		if !all {
			least = "at least "
		}
	}
	return fmt.Sprintf("%s%d", least, sum), nil
}

// endorsers returns the ids of an organisation's line keys and CA keys, as reported by the node.
func (h *Registry) endorsers(org ledger.OrgID) (out [][]byte, err error) {
	for rec, err := range h.Client.Records(h.Ctx, record.KindRegistry, nil, nil) {
		if err != nil {
			return nil, err
		}
		var k record.RegisteredKey
		if err := ledger.Decode(rec.Value, &k); err != nil {
			return nil, err
		}
		if k.Owner == org && (k.Role == record.KeyRoleLine || k.Role == record.KeyRoleCA) {
			out = append(out, rec.Key)
		}
	}
	return out, nil
}

// maxCounted limits how many runs of log entries are read for each endorser. Each transaction that publishes
// certificates adds one run.
const maxCounted = 10_000

// countEndorsed counts the certificates that an endorser endorsed at or after a log index, as reported by the node. It
// reads the newest run and at most most runs before it. all is false if there may be more certificates.
func (h *Registry) countEndorsed(endorser []byte, from, most uint64) (n uint64, all bool, err error) {
	var u record.Usage
	for rec, err := range h.Client.Records(h.Ctx, record.KindUsage, endorser, nil) {
		if err != nil {
			return 0, false, err
		}
		if !bytes.Equal(rec.Key, endorser) {
			continue
		}
		if err := ledger.Decode(rec.Value, &u); err != nil {
			return 0, false, err
		}
	}
	oldest := u.First
	count := func(r record.EndorsedRun) {
		oldest = min(oldest, r.First)
		if end := r.First + r.Count; end > from {
			n += end - max(r.First, from)
		}
	}
	count(record.EndorsedRun{First: u.First, Count: u.Count})
	var after []byte
	if u.Runs > most {
		after = record.RunKey(endorser, u.Runs-most-1)
	}
	for rec, err := range h.Client.Records(h.Ctx, record.KindRun, endorser, after) {
		if err != nil {
			return 0, false, err
		}
		var r record.EndorsedRun
		if err := ledger.Decode(rec.Value, &r); err != nil {
			return 0, false, err
		}
		count(r)
	}
	return n, after == nil || oldest <= from, nil
}
