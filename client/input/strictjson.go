package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// StrictJSON decodes one hand-written JSON value and rejects unknown and duplicate fields. The standard decoder
// silently uses the last of two fields whose names differ at most in case, which could mislead a reviewer.
func StrictJSON(data []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	if err := eachOnce(d, ""); errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	} else if err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected data after the JSON value")
	}
	d = json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	return d.Decode(v)
}

// eachOnce reads a value and checks that none of its objects has a key twice, ignoring case. where is the value's path,
// for error messages.
func eachOnce(d *json.Decoder, where string) error {
	t, err := d.Token()
	if err != nil {
		return err
	}
	open, ok := t.(json.Delim)
	if !ok {
		return nil
	}
	seen := map[string]bool{}
	for i := 0; d.More(); i++ {
		inside := fmt.Sprintf("%s[%d]", where, i)
		if open == '{' {
			key, err := d.Token()
			if err != nil {
				return err
			}
			name, _ := key.(string)
			inside = strings.TrimPrefix(where+"."+name, ".")
			if seen[strings.ToLower(name)] {
				return fmt.Errorf("field %s appears twice", inside)
			}
			seen[strings.ToLower(name)] = true
		}
		if err := eachOnce(d, inside); err != nil {
			return err
		}
	}
	_, err = d.Token() // the closing bracket
	return err
}
