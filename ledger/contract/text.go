package contract

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// legibleRanges lists the characters that a reader and the interpreter cannot read differently. Each is visible, runs
// from left to right, stands alone, and resembles no ASCII letter or quotation mark. It is a list of what is allowed,
// because Unicode keeps gaining characters, and it does not use Go's tables, which change between releases.
var legibleRanges = [...][2]rune{
	{' ', '~'},
	{0xc0, 0xd6}, {0xd8, 0xf6}, {0xf8, 0x130}, // Latin letters with accents, without the signs × and ÷
	{0x134, 0x137}, {0x139, 0x148}, {0x14a, 0x17e}, // and without ı, Ĳ, ĳ, ĸ, ŉ and ſ
	{0x3001, 0x3002}, {0x300a, 0x3011}, // CJK comma, full stop and brackets
	{0x3041, 0x3096}, {0x30a1, 0x30fc}, // kana
	{0x4e00, 0x9fff},                                                                         // CJK ideographs
	{0xac00, 0xd7a3},                                                                         // Hangul syllables
	{0xff01, 0xff01}, {0xff08, 0xff09}, {0xff0c, 0xff0c}, {0xff1a, 0xff1b}, {0xff1f, 0xff1f}, // wide punctuation
}

func legible(r rune) bool {
	for _, span := range legibleRanges {
		if span[0] <= r && r <= span[1] {
			return true
		}
	}
	return false
}

// CheckText checks that the text of a contract or an admission rule shows voters exactly what it does. It allows only
// legible characters and line feeds. A carriage return, for example, ends a comment without starting a new line on the
// screen, a tab indents by an amount that depends on the display, and a Cyrillic letter makes two strings look equal.
func CheckText(text string) error {
	if !utf8.ValidString(text) {
		return errors.New("the text is not UTF-8")
	}
	line := 1
	for _, r := range text {
		if r == '\n' {
			line++
		} else if !legible(r) {
			return fmt.Errorf("line %d: character U+%04X is not allowed; %s", line, r, remedy(r))
		}
	}
	return nil
}

func remedy(r rune) string {
	switch r {
	case '\t':
		return "indent with spaces"
	case '\r':
		return "end each line with a line feed alone"
	}
	return "remove it, or write it in a string as " + strings.Trim(fmt.Sprintf("%+q", r), "'")
}

// LegibleJSON returns JSON text with the same meaning, in which every character that [CheckText] refuses is escaped.
// The text must be compact, so that only its strings have such characters.
func LegibleJSON(text []byte) (out []byte) {
	for _, r := range string(text) {
		if legible(r) {
			out = utf8.AppendRune(out, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	return out
}
