package roaming

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/scenarios"
)

// A Status is the public record of a month.
type Status struct {
	Month    string                         `json:"month"`
	State    string                         `json:"state"`
	Since    int64                          `json:"since,omitempty"` // Unix seconds; 0 while the month is open
	Settler  string                         `json:"settler,omitempty"`
	Creditor string                         `json:"creditor,omitempty"`
	Version  int                            `json:"version,omitempty"` // of the tariff that the offer names
	Reports  map[string]*sealedvalue.Digest `json:"reports"`
	Offer    *struct {
		Result sealedvalue.Digest `json:"result"`
	} `json:"offer,omitempty"`
}

// Pairs returns the pairs of operators that have a document, each in alphabetical order.
func Pairs(ctx context.Context, l scenarios.Ledger) (pairs [][2]string, _ error) {
	err := l.Query(ctx, name, "pairs", nil, &pairs)
	return pairs, err
}

// Statuses returns all months of the two operators that have a report, oldest first.
func (s Side) Statuses(ctx context.Context) (months []Status, _ error) {
	err := s.Ledger.Query(ctx, name, "months", s.arguments(nil), &months)
	return months, err
}

// Status returns the record of the side's month.
func (s Side) Status(ctx context.Context) (m Status, _ error) {
	if _, err := s.start(); err != nil {
		return m, err
	}
	err := s.Ledger.Query(ctx, name, "settlement", s.arguments(scenarios.Args{"month": s.Month}), &m)
	return m, err
}

// RecordKeys returns the contract's keys of a month's tariff, if it has an offer, and of the month itself.
func (s Side) RecordKeys(m Status) (keys []string) {
	pair := min(s.Party, s.Partner) + "/" + max(s.Party, s.Partner)
	if m.Version > 0 {
		keys = append(keys, fmt.Sprintf("document/%s/%06d", pair, m.Version))
	}
	return append(keys, "month/"+pair+"/"+s.Month)
}

// A Review is a month with the content of its sealed values.
type Review struct {
	Status
	// Result is the latest offer, from the settler's point of view. It is not recomputed, and an arbiter's decision
	// overrides it. It is nil without an offer.
	Result *Result `json:"result"`
	// Differences are between the latest reports, as the side sees them. They are nil until both sides have reported.
	Differences []Difference `json:"differences"`
}

// volumeForm matches a line's volume, which is empty for a shortfall. No sum of a report's numbers has more digits.
var volumeForm = regexp.MustCompile(`^(\d{1,200}(\.\d{1,200})?)?$`)

// parseResult reads a result that the partner may have made up.
func parseResult(data []byte) (*Result, error) {
	var r Result
	if err := json.Unmarshal(data, &r); err != nil {
		return nil, err
	}
	for _, l := range r.Lines {
		if opposite[l.Direction] == "" {
			return nil, fmt.Errorf("the direction %.50q is neither inbound nor outbound", l.Direction)
		}
		if !volumeForm.MatchString(l.Volume) {
			return nil, fmt.Errorf("the volume %.50q is not a decimal number of at most 200 digits", l.Volume)
		}
	}
	return &r, nil
}

// Review opens a month's result and reports with the side's keys.
func (s Side) Review(ctx context.Context, m Status) (Review, error) {
	review := Review{Status: m}
	if m.Offer != nil {
		content, err := s.unseal(ctx, "result", m.Settler, m.Offer.Result)
		if err != nil {
			return review, fmt.Errorf("the result of %s: %w", m.Settler, err)
		}
		if review.Result, err = parseResult(content); err != nil {
			return review, invalid("the result of %s is malformed: %v", m.Settler, err)
		}
	}
	if m.Reports[s.Party] == nil || m.Reports[s.Partner] == nil {
		return review, nil
	}
	ours, err := s.open(ctx, "report", s.Party, m.Reports[s.Party])
	if err != nil {
		return review, err
	}
	theirs, err := s.open(ctx, "report", s.Partner, m.Reports[s.Partner])
	if err != nil {
		return review, err
	}
	review.Differences, err = Compare(ours, theirs)
	return review, err
}

func (o *options) runShow(s *scenarios.Session, _ []string) error {
	o.Ledger = s.Ledger
	m, err := o.Status(s.Cmd.Context())
	if err != nil {
		return err
	}
	review, err := o.Review(s.Cmd.Context(), m)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("The month's state is %q.", m.State)
	if review.Result != nil {
		text += fmt.Sprintf("\n\n%q has offered:\n%s", m.Settler, review.Result.table())
	}
	if review.Differences != nil {
		text += "\n\n" + differenceTable(review.Differences)
	}
	return s.Print(review, "%s", text)
}
