package cli

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
)

// Losses prints what an operation takes, and from whom: names that are handed on or end, certificates that a cut-off
// revokes. What cannot be told is said, and stops nobody: the operation itself is proved.
func (h *Holdings) Losses(w io.Writer, o api.Operation) {
	var err error
	switch {
	case o.NamespaceChange != nil:
		err = h.lostNames(w, o.NamespaceChange)
	case o.CutOff != nil:
		err = h.lostCertificates(w, o.CutOff)
	}
	if err != nil {
		PrintLine(w, "! from whom it takes what cannot be said: %s", err)
	}
}

func (h *Holdings) lostNames(w io.Writer, c *api.NamespaceChange) error {
	if _, err := h.Organisations(); err != nil {
		return err
	}
	all, err := h.Client.Namespaces(h.Ctx)
	if err != nil {
		return err
	}
	parts := map[string][]client.Namespace{} // in force, by what they are delegated from
	var lost []client.Namespace
	for _, n := range all {
		switch {
		case n.Ended != 0:
		case n.ID.String() == c.Namespace:
			lost = append(lost, n)
		case n.Parent != nil:
			parts[n.Parent.String()] = append(parts[n.Parent.String()], n)
		}
	}
	for ; len(lost) > 0; lost = lost[1:] {
		n := lost[0]
		PrintLine(w, "- namespace %s %s of %s%s", ledger.NamespaceTypeName(n.Type), n.Value, h.Name(n.Owner), AsTold(n.Changed))
		if id := n.ID.String(); c.Action == ledger.EndNamespace.String() { // with it ends what is delegated from it
			lost = append(lost, parts[id]...)
			delete(parts, id) // a node that lies may tell of a circle
		}
	}
	return nil
}

func (h *Holdings) lostCertificates(w io.Writer, c *api.CutOff) error {
	target, err := hex.DecodeString(c.Target)
	if err != nil {
		return fmt.Errorf("reading whom a cut-off is of: %w", err)
	}
	if _, err := h.Organisations(); err != nil {
		return err
	}
	whose, vouchers := "", [][]byte{target}
	switch len(target) {
	case len(ledger.OrgID{}):
		whose = h.Name(ledger.OrgID(target))
		keys, err := h.vouchers(ledger.OrgID(target))
		if err != nil {
			return err
		}
		vouchers = append(vouchers, keys...)
	case len(ledger.Hash{}):
		k, err := h.Client.RegisteredKey(h.Ctx, ledger.Hash(target))
		if err != nil {
			return err
		}
		whose = fmt.Sprintf("this %s of %s", c.Scope, h.Name(k.Owner))
	}
	many, err := h.certificates(vouchers, c.From)
	if err != nil {
		PrintLine(w, "! how many certificates it revokes cannot be said: %s", err)
		many = "all"
	}
	PrintLine(w, "- %s certificates that %s vouched for from leaf %d on, as told now: revoked at once, and nothing undoes that", many, whose, c.From)
	return nil
}

// certificates says how many were published on the word of some from a leaf on.
func (h *Holdings) certificates(vouchers [][]byte, from uint64) (string, error) {
	sum, least := uint64(0), ""
	for _, v := range vouchers {
		n, all, err := h.vouchedFor(v, from, maxCounted)
		if err != nil {
			return "", err
		}
		if sum += n; !all {
			least = "at least "
		}
	}
	return fmt.Sprintf("%s%d", least, sum), nil
}

// vouchers are the line keys and CAs' keys of an organisation, as a node tells them.
func (h *Holdings) vouchers(org ledger.OrgID) (out [][]byte, err error) {
	for rec, err := range h.Client.Records(h.Ctx, ledger.RecordRegistry, nil, nil) {
		var k ledger.RegisteredKey
		if err == nil {
			err = ledger.Decode(rec.Value, &k)
		}
		if err != nil {
			return nil, err
		}
		if k.Owner == org && (k.Role == ledger.KeyRoleLine || k.Role == ledger.KeyRoleCA) {
			out = append(out, rec.Key)
		}
	}
	return out, nil
}

// maxCounted is how many runs of leaves are read of each voucher to count its certificates: each transaction that
// published makes one.
const maxCounted = 10_000

// vouchedFor counts the certificates that were published on a voucher's word from a leaf on, as a node tells it, in its
// newest runs and at most so many before the last. all is false when there may be more.
func (h *Holdings) vouchedFor(voucher []byte, from, most uint64) (n uint64, all bool, err error) {
	var u ledger.Usage
	for rec, err := range h.Client.Records(h.Ctx, ledger.RecordUsage, voucher, nil) {
		if err == nil && bytes.Equal(rec.Key, voucher) {
			err = ledger.Decode(rec.Value, &u)
		}
		if err != nil {
			return 0, false, err
		}
	}
	oldest := u.First
	count := func(r ledger.VouchedRun) {
		oldest = min(oldest, r.First)
		if end := r.First + r.Count; end > from {
			n += end - max(r.First, from)
		}
	}
	count(ledger.VouchedRun{First: u.First, Count: u.Count})
	var after []byte
	if u.Runs > most {
		after = ledger.RunKey(voucher, u.Runs-most-1)
	}
	for rec, err := range h.Client.Records(h.Ctx, ledger.RecordRun, voucher, after) {
		var r ledger.VouchedRun
		if err == nil {
			err = ledger.Decode(rec.Value, &r)
		}
		if err != nil {
			return 0, false, err
		}
		count(r)
	}
	return n, after == nil || oldest <= from, nil
}
