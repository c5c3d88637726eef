package cert

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

const advanceHelp = `

If a certificate is not published and the signers are admins, the command records the status in advance. That binds
only their organisation: if it publishes the certificate later, the certificate starts with that status. If one of its
CAs has issued the certificate, that CA's CRLs list it at once. Each record uses one publication of the quota.`

// isUnknown reports whether an error of findPublished says that the certificate is not published.
func isUnknown(err error) bool {
	code, _ := reason.CodeOf(err)
	return code == reason.UnknownCertificate
}

// advanceOwner returns the organisation that can give a certificate its status in advance. It reports false unless the
// certificate is unpublished, the signers are admins, and the change is one that needs no publication.
func (x *changing) advanceOwner(unpublished bool) (ledger.OrgID, bool) {
	c := x.change
	if !unpublished || c.Action == ledger.Resume || c.Scope != ledger.ScopeCertificate && c.Scope != ledger.ScopeKey {
		return ledger.OrgID{}, false
	}
	owner, err := x.s.Owner()
	return owner, err == nil
}

// advanceBodies returns the operation that gives an unpublished certificate its status in advance. If the change
// covers the whole key, the operation for that key follows.
func (x *changing) advanceBodies(ctx context.Context, owner ledger.OrgID, it client.Item) ([][]byte, error) {
	cert, err := profile.Read(it.DER)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", it.Name, err)
	}
	a := ledger.AdvanceStatus{
		Owner: owner, Action: x.change.Action, Scope: ledger.ScopeCertificate, Target: cert.TBSHash,
		Reason: x.change.Reason,
	}
	a.Listing, err = x.listing(ctx, owner, cert)
	if err != nil {
		return nil, err
	}
	bodies := [][]byte{ledger.EncodeBody(ledger.OpAdvanceStatus, a)}
	if x.change.Scope == ledger.ScopeKey || describe.Blocklists(&x.change) {
		a.Scope = ledger.ScopeKey
		a.Target = ledger.Sum(cert.SPKI)
		a.Listing = nil
		bodies = append(bodies, ledger.EncodeBody(ledger.OpAdvanceStatus, a))
	}
	return bodies, nil
}

// listing returns how a CRL names a certificate, or nil if none of the organisation's registered CAs has issued it.
func (x *changing) listing(
	ctx context.Context, owner ledger.OrgID, cert *profile.Certificate,
) (*ledger.CRLListing, error) {
	if x.cas == nil {
		x.cas = []client.Authority{}
		for _, source := range x.c.Sources() { // One node could leave a CA out.
			some, err := source.Registry().Authorities(ctx)
			if err != nil {
				return nil, fmt.Errorf("listing the CAs: %w", err)
			}
			x.cas = append(x.cas, some...)
		}
	}
	for _, ca := range x.cas {
		if ca.Owner != owner {
			continue
		}
		if listing := ledger.CRLListingOf(cert, ca.SPKI); listing != nil {
			return listing, nil
		}
	}
	return nil, nil
}

// inAdvance records the status of unpublished certificates in advance, and prints a result for each.
func (x *changing) inAdvance(ctx context.Context, t *cli.Tally, owner ledger.OrgID, items ...client.Item) error {
	for part := range slices.Chunk(items, ledger.MaxOperations/2) {
		var bodies [][]byte
		for _, it := range part {
			some, err := x.advanceBodies(ctx, owner, it)
			if err != nil {
				return err
			}
			bodies = append(bodies, some...)
		}
		if err := x.s.Approve(bodies, ledger.EachAlone); err != nil {
			return err
		}
		res, err := x.c.Operate(ctx, bodies, ledger.EachAlone, time.Now(), x.keys...)
		if err != nil {
			return err
		}
		each := len(bodies) / len(part)
		for i, it := range part {
			if err := x.reportAdvance(t, owner, it, res.Verdicts[i*each:][:each]); err != nil {
				return err
			}
		}
	}
	return nil
}

// reportAdvance prints the result for one certificate, given the verdicts of its advanceBodies.
func (x *changing) reportAdvance(t *cli.Tally, owner ledger.OrgID, it client.Item, verdicts []ledger.Verdict) error {
	j := cli.ResultOf(it, x.c.Trust())
	status := x.change.Action.Status()
	word := fmt.Sprintf("%s in advance", status)
	done := ""
	for _, v := range verdicts {
		repeated := v.Code == reason.AlreadySuspended || v.Code == reason.AlreadyRevoked && status == ledger.Revoked
		if v.Code != reason.Accepted && !repeated {
			j.SetResult(v.Code, done+x.s.Explain(v.Code, owner))
			return t.Report(j, v.Code.String(), cli.ExitNo)
		}
		done = fmt.Sprintf("The certificate is %s, but its key is not. ", word)
	}
	j.SetResult(verdicts[0].Code,
		fmt.Sprintf("it is not published; if the signers' organisation publishes it, it starts %s", status))
	if status == ledger.Revoked && len(verdicts) == 1 {
		j.Detail += "; this does not stop its device, whose key needs --scope key"
	}
	return t.Report(j, word, cli.ExitYes)
}
