package circulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// A Listing is a dataset with its place in the catalogue.
type Listing struct {
	Dataset
	Grade          string
	Parent, Source string // at most one is set: the previous version, or the dataset from which this one was derived
}

// Key returns the contract's key of the record.
func (d Listing) Key() string { return "dataset/" + d.ID }

// Listings returns all datasets by id, including the withdrawn ones. Like every query, it carries no proof.
func Listings(ctx context.Context, l scenarios.Ledger) (all []Listing, _ error) {
	err := l.Query(ctx, Contract, "records", scenarios.Args{"kind": "dataset"}, &all)
	return all, err
}

// CountReleases returns the number of a dataset's releases.
func CountReleases(ctx context.Context, l scenarios.Ledger, id string) (n int, _ error) {
	err := l.Get(ctx, Contract, "count/"+id, &n)
	if errors.Is(err, ledger.ErrNotFound) {
		return 0, nil
	}
	return n, err
}

// A Release is the contract's record that a dataset was provided.
type Release struct {
	Dataset                   string
	Number                    int
	Time                      int64 // Unix seconds
	Recipient, Purpose, Basis string
}

// Key returns the contract's key of the record.
func (r Release) Key() string { return fmt.Sprintf("provision/%s/%010d", r.Dataset, r.Number) }

// A Path says where a dataset comes from and where it has gone.
type Path struct {
	Listing
	Ancestors []Listing // oldest first
	Children  []Listing // its next versions, and the datasets that were derived directly from it
	Releases  []Release // newest first
}

// ReadPath returns a dataset's path, or reason.NotFound.
func ReadPath(ctx context.Context, l scenarios.Ledger, id string) (p Path, _ error) {
	all, err := Listings(ctx, l)
	if err != nil {
		return p, err
	}
	unvisited := map[string]Listing{}
	for _, d := range all {
		if d.ID == id {
			p.Listing = d
		} else if cmp.Or(d.Parent, d.Source) == id {
			p.Children = append(p.Children, d)
		} else {
			unvisited[d.ID] = d
		}
	}
	if p.ID == "" {
		return p, reason.New(reason.NotFound, "there is no dataset %q", id)
	}
	for d := unvisited[cmp.Or(p.Parent, p.Source)]; d.ID != ""; d = unvisited[cmp.Or(d.Parent, d.Source)] {
		delete(unvisited, d.ID) // A dishonest node could report a cycle.
		p.Ancestors = append(p.Ancestors, d)
	}
	slices.Reverse(p.Ancestors)
	err = l.Query(ctx, Contract, "provisions", scenarios.Args{"dataset": id}, &p.Releases)
	if err != nil {
		return p, err
	}
	slices.Reverse(p.Releases)
	return p, nil
}

// ByRecipient returns the number of releases to each organisation.
func (p Path) ByRecipient() map[string]int {
	counts := map[string]int{}
	for _, r := range p.Releases {
		counts[r.Recipient]++
	}
	return counts
}
