package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/quorate-pki/quorate/client/describe"
)

const (
	english        = "en"
	chinese        = "zh-Hans"
	languageCookie = "quorate-console-language"
)

// readCatalogue reads an embedded map from English texts to their translations.
func readCatalogue(name string) (catalogue map[string]string) {
	data, err := files.ReadFile(name)
	if err == nil {
		err = json.Unmarshal(data, &catalogue)
	}
	if err != nil {
		panic(fmt.Errorf("reading the embedded %s: %w", name, err))
	}
	return catalogue
}

// languageOf returns the first supported language in the URL, the cookie or the Accept-Language header.
func languageOf(r *http.Request) string {
	wishes := []string{r.URL.Query().Get("lang")}
	if cookie, err := r.Cookie(languageCookie); err == nil {
		wishes = append(wishes, cookie.Value)
	}
	for _, wish := range append(wishes, strings.Split(r.Header.Get("Accept-Language"), ",")...) {
		switch wish = strings.TrimSpace(wish); {
		case strings.HasPrefix(wish, "zh"):
			return chinese
		case strings.HasPrefix(wish, "en"):
			return english
		}
	}
	return english
}

// T translates an English text into the page's language. With arguments, the text is a format for fmt.Sprintf. A text
// without a translation stays in English.
func (p *page) T(text string, args ...any) string {
	if translated, ok := p.catalogue[text]; ok {
		text = translated
	}
	if len(args) == 0 {
		return text
	}
	return fmt.Sprintf(text, args...)
}

// list translates words and joins them.
func (p *page) list(words []string) string {
	translated := make([]string, len(words))
	for i, word := range words {
		translated[i] = p.T(word)
	}
	return strings.Join(translated, p.T(", "))
}

// age says how long ago something happened, in the largest sensible unit.
func (p *page) age(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return p.T("%d s ago", max(0, int(d.Seconds())))
	case d < 2*time.Hour:
		return p.T("%d min ago", int(d.Minutes()))
	case d < 48*time.Hour:
		return p.T("%d h ago", int(d.Hours()))
	}
	return p.T("%d days ago", int(d.Hours()/24))
}

// summary translates the summary of an operation, and starts it with a capital letter.
func (p *page) summary(x *describe.Description) cell {
	s := []rune(p.T(x.Format, x.Args...))
	if !strings.HasPrefix(p.T(x.Format), "%") { // A name keeps its case.
		s[0] = unicode.ToUpper(s[0])
	}
	return text(string(s))
}
