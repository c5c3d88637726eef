package admin

import (
	"context"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

// MaxPage is the largest number of items in a Page.
const MaxPage = 1000

// A PageRequest asks for one page of a list. The input of a list route is or embeds it.
type PageRequest struct {
	After string `json:"after,omitempty"` // Next of the previous page, or empty for the first page
	Limit int    `json:"limit,omitempty"` // the default and the maximum are MaxPage
}

// Size returns the number of items to put on the page.
func (r PageRequest) Size() int {
	if r.Limit <= 0 {
		return MaxPage
	}
	return min(r.Limit, MaxPage)
}

// Paging returns r. It lets a client page through any input that embeds a PageRequest.
func (r *PageRequest) Paging() *PageRequest { return r }

// A Page is the output of a list route.
type Page[T any] struct {
	Items []T    `json:"items"`
	Next  string `json:"next,omitempty"` // empty on the last page
}

// NewPage returns the page of at most r.Size() items. cursor returns the value of After that continues behind an item.
func NewPage[T any](r PageRequest, items []T, cursor func(T) string) Page[T] {
	if n := r.Size(); len(items) >= n {
		return Page[T]{items[:n], cursor(items[n-1])}
	}
	return Page[T]{Items: append([]T{}, items...)}
}

// MaxMatches is the number of items after which a search stops.
const MaxMatches = 20

// A SearchRequest is the input of a search route. Its text may be personal data, so it stays out of URLs and records.
type SearchRequest struct {
	Text string `json:"text"`
}

// Search returns the handler of a search route. find returns up to limit items in which a text starts a word.
func Search[T any](
	find func(ctx context.Context, text string, limit int) ([]T, error),
) func(context.Context, SearchRequest) (Page[T], error) {
	return func(ctx context.Context, in SearchRequest) (Page[T], error) {
		if strings.TrimSpace(in.Text) == "" {
			return Page[T]{}, reason.New(reason.BadRequest, "the text is empty; give the start of a name or an id")
		}
		items, err := find(ctx, in.Text, MaxMatches)
		return Page[T]{Items: append([]T{}, items...)}, err
	}
}
