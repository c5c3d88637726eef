package view

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/quorate-pki/quorate/client/describe"
)

// The languages of the pages (BCP 47).
const (
	English = "en"
	Chinese = "zh-Hans"
)

// A Catalogue maps English texts to their Chinese translations.
type Catalogue map[string]string

// NewCatalogue returns the console's translations together with further ones, each a JSON object. It panics if one is
// invalid, because they are embedded in the program.
func NewCatalogue(further ...[]byte) (c Catalogue) {
	shared, _ := files.ReadFile("zh.json") // Without it, the JSON is invalid.
	for _, data := range append([][]byte{shared}, further...) {
		if err := json.Unmarshal(data, &c); err != nil {
			panic(fmt.Errorf("reading an embedded catalogue: %w", err))
		}
	}
	return c
}

// A Translator writes the texts of a page in one language.
type Translator struct {
	Language string
	// Missing, if not nil, is called for each text that has no translation.
	Missing func(text string)

	catalogue Catalogue // nil for English
}

// Translator returns the translator for the first supported language among some wishes, and otherwise for English.
func (c Catalogue) Translator(wishes ...string) Translator {
	for _, wish := range wishes {
		wish = strings.TrimSpace(wish)
		switch {
		case strings.HasPrefix(wish, "zh"):
			return Translator{Language: Chinese, catalogue: c}
		case strings.HasPrefix(wish, "en"):
			return Translator{Language: English}
		}
	}
	return Translator{Language: English}
}

// Switches returns a link for each language. link returns the address of this page in a language.
func (t Translator) Switches(link func(language string) string) (links []Cell) {
	for _, item := range []Option{{English, "EN"}, {Chinese, "中文"}} {
		links = append(links, Text(item.Label).To(link(item.Value)).CurrentIf(item.Value == t.Language))
	}
	return links
}

// T translates an English text. With arguments, the text is a format for fmt.Sprintf. A text without a translation
// stays in English.
func (t Translator) T(text string, args ...any) string {
	if translated, ok := t.catalogue[text]; ok {
		text = translated
	} else if text != "" && t.catalogue != nil && t.Missing != nil {
		t.Missing(text)
	}
	if len(args) == 0 {
		return text
	}
	return fmt.Sprintf(text, args...)
}

// List translates words and joins them.
func (t Translator) List(words []string) string {
	translated := make([]string, len(words))
	for i, word := range words {
		translated[i] = t.T(word)
	}
	return strings.Join(translated, t.T(", "))
}

// Age says how long ago something happened, in the largest sensible unit.
func (t Translator) Age(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return t.T("%d s ago", max(0, int(d.Seconds())))
	case d < 2*time.Hour:
		return t.T("%d min ago", int(d.Minutes()))
	case d < 48*time.Hour:
		return t.T("%d h ago", int(d.Hours()))
	}
	return t.T("%d days ago", int(d.Hours()/24))
}

// Summary translates the summary of an operation, and starts it with a capital letter.
func (t Translator) Summary(x *describe.Description) Cell {
	s := []rune(t.T(x.Format, x.Args...))
	if !strings.HasPrefix(t.T(x.Format), "%") { // A name keeps its case.
		s[0] = unicode.ToUpper(s[0])
	}
	return Text(string(s))
}
