package contract_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// The encodings are those of RFC 8949, appendix A, except for the last two.
var encodings = map[string]string{
	`0`: "00", `24`: "1818", `1000`: "1903e8", `1000000`: "1a000f4240", `18446744073709551615`: "1bffffffffffffffff",
	`18446744073709551616`: "c249010000000000000000", `-18446744073709551616`: "3bffffffffffffffff",
	`-18446744073709551617`: "c349010000000000000000", `-1`: "20", `false`: "f4", `true`: "f5", `null`: "f6",
	`"ü"`: "62c3bc", `[]`: "80", `{"a":1,"b":[2,3]}`: "a26161016162820203",
	`{"aa":1,"b":2}`: "a261620262616101", `256`: "190100",
}

func TestEncoding(t *testing.T) {
	for text, want := range encodings {
		v, err := contract.ValueFromJSON([]byte(text), contract.Type{Kind: "any"})
		if err != nil {
			t.Fatal(err)
		}
		data, err := contract.EncodeValue(v)
		if err != nil || hex.EncodeToString(data) != want {
			t.Errorf("%s encodes as %x, %v; want %s", text, data, err, want)
		}
		if back, err := contract.EncodedToJSON(data); err != nil || string(back) != text {
			t.Errorf("%s decodes as %s, %v; want %s", want, back, err, text)
		}
	}
}

func TestDecodeRejects(t *testing.T) {
	for _, text := range []string{
		"", "1817", "1900ff", "0000", "f90014", "f814", "f7", "fb3ff199999999999a", "9fff", "61ff", "a10101",
		"a2616201616101", "a2616101616101", "c24101", "c249000100000000000000", "c100", "5bffffffffffffffff",
		strings.Repeat("81", contract.MaxDepth+1) + "00", "c2590201" + strings.Repeat("01", 513),
	} {
		data, _ := hex.DecodeString(text)
		if v, err := contract.DecodeValue(data); err == nil {
			t.Errorf("%s decodes as %v", text, v)
		}
	}
}

func TestParseWords(t *testing.T) {
	inner := []contract.Field{{Name: "b", Type: contract.Type{Kind: "bytes"}}}
	fields := []contract.Field{
		{Name: "n", Type: contract.Type{Kind: "int"}},
		{Name: "s", Type: contract.Type{Kind: "string"}, Optional: true},
		{Name: "ok", Type: contract.Type{Kind: "bool"}, Optional: true},
		{Name: "l", Type: contract.Type{Kind: "list", Elem: &contract.Type{Kind: "int"}}, Optional: true},
		{
			Name:     "r",
			Type:     contract.Type{Kind: "record", Fields: inner},
			Optional: true,
		},
	}
	for words, want := range map[string]string{
		`n=1 s=2 ok=true l=1,2`:        `{"l":[1,2],"n":1,"ok":true,"s":"2"}`,
		`n=-1 l=["3"] r={"b":"00FF"}`:  `{"l":[3],"n":-1,"r":{"b":"00ff"}}`,
		`s=x`:                          "n: missing, want int",
		`n=1.5`:                        `n: "1.5" is not an integer`,
		`n=1 n=2`:                      "n: given twice",
		`n=1 ok=yes`:                   "ok: got string, want bool",
		`n=1 l=[true]`:                 "l[0]: got bool, want int",
		`n=1 r={"b":"00","z":1,"y":1}`: `r: unknown field "y"`,
		`n=1 r={"b":"0"}`:              `r.b: "0" is not hexadecimal bytes`,
	} {
		record, err := contract.ParseWords(strings.Fields(words), fields)
		got, _ := contract.ValueToJSON(record)
		if errors.Is(err, contract.ErrBadArguments) {
			got = []byte(strings.TrimPrefix(err.Error(), contract.ErrBadArguments.Error()+": "))
		}
		if string(got) != want {
			t.Errorf("%s: got %s, want %s", words, got, want)
		}
	}
}

func FuzzDecodeValue(f *testing.F) {
	for _, text := range encodings {
		data, _ := hex.DecodeString(text)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if v, err := contract.DecodeValue(data); err == nil {
			if again, err := contract.EncodeValue(v); err != nil || !bytes.Equal(again, data) {
				t.Errorf("%x encodes again as %x, %v", data, again, err)
			}
		}
	})
}
