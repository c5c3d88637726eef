package api

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// maxProposals is the number of proposals per page.
const maxProposals = 100

func (a *api) proposals(w http.ResponseWriter, r *http.Request) error {
	before, err := indexBefore(r)
	if err != nil {
		return err
	}
	leave, err := problem.Admit(a.slots.pages, w, r)
	if err != nil {
		return err
	}
	defer leave()
	h, err := a.cfg.Reader.Head(r.Context())
	if err != nil {
		return err
	}
	out := wire.Proposals{AsOf: h.Time, Proposals: []wire.ProposalTitle{}}
	// Only members make proposals, so there are few and a scan from the start is cheap.
	for rec, err := range a.cfg.Reader.Records(r.Context(), record.KindProposal, nil, nil) {
		if err != nil {
			return err
		}
		index := binary.BigEndian.Uint64(rec.Key)
		if index >= before {
			break
		}
		var p record.Proposal
		if err := ledger.Decode(rec.Value, &p); err != nil {
			return fmt.Errorf("reading proposal %d: %w", index, err)
		}
		if len(out.Proposals) == maxProposals {
			out.Proposals = out.Proposals[1:]
			out.More = true
		}
		out.Proposals = append(out.Proposals, wire.DescribeProposal(index, &p))
	}
	slices.Reverse(out.Proposals)
	return writeJSON(w, out)
}

func (a *api) proposal(w http.ResponseWriter, r *http.Request) error {
	i, err := index(r)
	if err != nil {
		return err
	}
	leave, err := problem.Admit(a.slots.pages, w, r)
	if err != nil {
		return err
	}
	defer leave()
	x := historyReader{r.Context(), a.cfg.Reader}
	out, err := x.proposal(i)
	if err != nil {
		return err
	}
	return writeJSON(w, out)
}

// proposal reads a proposal and proves its entries.
func (x historyReader) proposal(index uint64) (*wire.ProposalPage, error) {
	h, err := x.reader.Head(x.ctx)
	if err != nil {
		return nil, err
	}
	var rec record.Proposal
	found, err := record.GetterOf(x.ctx, x.reader).Into(record.KindProposal, binary.BigEndian.AppendUint64(nil, index),
		&rec)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, reason.New(reason.NotFound, "log entry %d is not a proposal", index)
	}
	out := &wire.ProposalPage{
		AsOf:   h.Time,
		Size:   h.Size,
		Votes:  []wire.Proved{},
		Status: wire.DescribeProposalStatus(&rec),
	}
	if out.Proposal, err = x.prove(index); err != nil {
		return nil, err
	}
	var indexes []uint64
	for _, v := range rec.Votes {
		indexes = append(indexes, v.LogIndex)
	}
	slices.Sort(indexes)
	for _, l := range slices.Compact(indexes) {
		p, err := x.prove(l)
		if err != nil {
			return nil, err
		}
		out.Votes = append(out.Votes, p)
	}
	if rec.State == ledger.ProposalWithdrawn {
		p, err := x.prove(rec.LogIndex)
		if err != nil {
			return nil, err
		}
		out.Withdrawal = &p
	}
	return out, nil
}
