package console

import (
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
)

const languageCookie = "quorate-console-language"

// A page is everything that the templates render.
type page struct {
	view.Page
	Base       string // the path of the channel's console
	Consortium string
	Search     string // the text in the search box
	Behind     string // a warning that the index is behind the log
}

// languageWishes returns the languages in the URL, the cookie and the Accept-Language header, in this order.
func languageWishes(r *http.Request) []string {
	wishes := []string{r.URL.Query().Get("lang")}
	if cookie, err := r.Cookie(languageCookie); err == nil {
		wishes = append(wishes, cookie.Value)
	}
	return append(wishes, strings.Split(r.Header.Get("Accept-Language"), ",")...)
}

func hexOf(h ledger.Hash) string { return hex.EncodeToString(h[:]) }

// entryLink links to a log entry.
func (p *page) entryLink(index uint64) view.Cell {
	n := strconv.FormatUint(index, 10)
	return view.Cell{Text: "#" + n, Class: "number", Link: p.Base + "/entries/" + n}
}
