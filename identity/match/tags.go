package match

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"regexp"
	"sort"
	"strings"
	"unicode"

	"github.com/cloudflare/circl/group"
	//lint:ignore SA1019 The format uses RFC 9497, which has no post-quantum suite.
	"github.com/cloudflare/circl/oprf"
	"golang.org/x/text/unicode/norm"
)

// Sizes in bytes.
const (
	elementSize = 32 // of a ristretto255 element
	tagSize     = 16
	entrySize   = tagSize + 8 // a tag and its masked value
)

// maxEntries is the largest number of entries in a tag list.
const maxEntries = 20_000_000

// Kinds of entries. The first two derive from the OPRF output for a number, so one blinded element answers both. The
// third needs an element of its own; otherwise an operator could try names and ID numbers without limit.
const (
	blockedEntry    = 'b' // the value is the index of the reason in the top byte, and the expiry in Unix seconds below
	subscriberEntry = 's' // the value is 1 if the list also has an identityEntry for the subscriber
	identityEntry   = 'i' // the value is 0
)

const reasonShift = 56

var phonePattern = regexp.MustCompile(`^\+[1-9][0-9]{6,14}$`)

// numberInput returns the OPRF input for a phone number in E.164 form.
func numberInput(phone string) []byte { return []byte("quorate/match/number/1\n" + phone) }

// identityInput returns the OPRF input for a number with its owner, or nil if the name or the ID number is missing.
func identityInput(phone, name, idNumber string) []byte {
	name = normalise(name)
	idNumber = normalise(idNumber)
	if name == "" || idNumber == "" {
		return nil
	}
	return []byte("quorate/match/identity/1\n" + phone + "\n" + name + "\n" + idNumber)
}

// normalise removes differences in case, width, spacing and punctuation.
func normalise(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.In(r, unicode.Letter, unicode.Number, unicode.Mark) {
			return unicode.ToLower(unicode.ToUpper(r))
		}
		return -1
	}, norm.NFKC.String(text))
}

// deriveEntry returns the tag of an OPRF output, and the mask that hides the entry's value from anyone without that
// output.
func deriveEntry(kind byte, output []byte) (tag []byte, mask uint64) {
	sum := sha256.Sum256(append([]byte{kind}, output...))
	return sum[:tagSize], binary.BigEndian.Uint64(sum[tagSize:])
}

// A tagList is a sequence of entries. It implements sort.Interface, and find needs it sorted.
type tagList []byte

func (l tagList) add(kind byte, output []byte, value uint64) tagList {
	tag, mask := deriveEntry(kind, output)
	return binary.BigEndian.AppendUint64(append(l, tag...), value^mask)
}

func (l tagList) find(kind byte, output []byte) (value uint64, found bool) {
	tag, mask := deriveEntry(kind, output)
	i, found := sort.Find(l.Len(), func(i int) int { return bytes.Compare(tag, l.entry(i)[:tagSize]) })
	if !found {
		return 0, false
	}
	return binary.BigEndian.Uint64(l.entry(i)[tagSize:]) ^ mask, true
}

func (l tagList) entry(i int) *[entrySize]byte { return (*[entrySize]byte)(l[i*entrySize:]) }

func (l tagList) Len() int           { return len(l) / entrySize }
func (l tagList) Less(i, j int) bool { return bytes.Compare(l.entry(i)[:], l.entry(j)[:]) < 0 }
func (l tagList) Swap(i, j int)      { *l.entry(i), *l.entry(j) = *l.entry(j), *l.entry(i) }

// newEvaluator returns the OPRF server for a seed of 32 bytes (RFC 9497, section 3.2.1).
func newEvaluator(seed []byte) (oprf.Server, error) {
	key, err := oprf.DeriveKey(oprf.SuiteRistretto255, oprf.BaseMode, seed, []byte("quorate/match/1"))
	if err != nil {
		return oprf.Server{}, err
	}
	return oprf.NewServer(oprf.SuiteRistretto255, key), nil
}

func encodeElements(elements []group.Element) ([]byte, error) {
	data := make([]byte, 0, len(elements)*elementSize)
	for _, e := range elements {
		encoded, err := e.MarshalBinaryCompress()
		if err != nil {
			return nil, err
		}
		data = append(data, encoded...)
	}
	return data, nil
}

// decodeElements decodes one or more elements. It rejects the identity element, as RFC 9497, section 3.3 requires.
func decodeElements(data []byte) (elements []group.Element, ok bool) {
	for ; len(data) >= elementSize; data = data[elementSize:] {
		//lint:ignore SA1019 The format uses RFC 9497, which has no post-quantum suite.
		e := group.Ristretto255.NewElement()
		if e.UnmarshalBinary(data[:elementSize]) != nil || e.IsIdentity() {
			return nil, false
		}
		elements = append(elements, e)
	}
	return elements, len(data) == 0 && len(elements) > 0
}
