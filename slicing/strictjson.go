package slicing

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxDepth limits how deeply JSON values nest.
const maxDepth = 64

// An element is a member of a JSON object, or an item of an array, whose name is then empty.
type element struct {
	name  string
	value []byte
}

// parseJSON checks that every JSON parser reads data in the same way, and returns the elements of the outermost value.
// It refuses an object in which two names are equal or differ only in case, because parsers disagree on which one
// counts.
func parseJSON(data []byte) ([]element, error) {
	if !utf8.Valid(data) || !json.Valid(data) {
		return nil, errors.New("the JSON is malformed")
	}
	return (&scanner{data: data}).value(0)
}

// parseObject is parseJSON for a value that must be an object.
func parseObject(data []byte) ([]element, error) {
	if !startsWith(data, '{') {
		return nil, errors.New("the value is not a JSON object")
	}
	return parseJSON(data)
}

func startsWith(data []byte, c byte) bool {
	data = bytes.TrimLeft(data, " \t\r\n")
	return len(data) > 0 && data[0] == c
}

// A scanner walks through JSON that is known to be valid. It is several times faster than json.Decoder's tokens.
type scanner struct {
	data []byte
	at   int
}

// next skips white space and separators, and returns the following byte.
func (s *scanner) next() byte {
	for strings.IndexByte(" \t\r\n,:", s.data[s.at]) >= 0 {
		s.at++
	}
	return s.data[s.at]
}

// value skips one value. At depth 0 it returns the value's elements.
func (s *scanner) value(depth int) ([]element, error) {
	switch s.next() {
	case '{', '[':
		return s.container(depth)
	case '"':
		s.quoted()
	default:
		for s.at < len(s.data) && strings.IndexByte(" \t\r\n,]}", s.data[s.at]) < 0 {
			s.at++
		}
	}
	return nil, nil
}

func (s *scanner) container(depth int) (elements []element, err error) {
	if depth == maxDepth {
		return nil, fmt.Errorf("the JSON nests more than %d levels deep", maxDepth)
	}
	object := s.data[s.at] == '{'
	names := make([]string, 0, 16)
	for s.at++; s.next() != '}' && s.next() != ']'; {
		var name string
		if object {
			if name, err = parseString(s.quoted()); err != nil {
				return nil, err
			}
			names = append(names, fold(name))
			s.next()
		}
		start := s.at
		if _, err := s.value(depth + 1); err != nil {
			return nil, err
		}
		if depth == 0 {
			elements = append(elements, element{name, s.data[start:s.at]})
		}
	}
	s.at++
	slices.Sort(names)
	if len(slices.Compact(names)) != len(names) {
		return nil, errors.New("a JSON object has the same name twice")
	}
	return elements, nil
}

// quoted skips a string, and returns it with its quotes.
func (s *scanner) quoted() []byte {
	start := s.at
	for s.at++; s.data[s.at] != '"'; s.at++ {
		if s.data[s.at] == '\\' {
			s.at++
		}
	}
	s.at++
	return s.data[start:s.at]
}

// parseString decodes a valid JSON value that must be a string. It refuses control characters, because a parser in C
// stops reading at the first NUL.
func parseString(value []byte) (text string, err error) {
	if value[0] != '"' {
		return "", errors.New("the value is not a JSON string")
	}
	if bytes.IndexByte(value, '\\') < 0 {
		return string(value[1 : len(value)-1]), nil
	}
	if json.Unmarshal(value, &text) != nil || strings.ContainsFunc(text, unicode.IsControl) {
		return "", errors.New("a JSON name or identifier has a control character")
	}
	return text, nil
}

// fold maps all names that a case-insensitive parser confuses to one. That includes the long s and the Kelvin sign.
func fold(name string) string {
	for i := range len(name) {
		if name[i] >= utf8.RuneSelf {
			return strings.ToLower(strings.ToUpper(name))
		}
	}
	return strings.ToLower(name)
}
