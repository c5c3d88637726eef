package policies

import "strings"

// finder searches for a substring in linear time, using the Knuth-Morris-Pratt algorithm. Rules are charged by input
// length, so the search must be linear in the worst case. strings.Index is not: for patterns longer than about 60 bytes
// it uses a rolling hash that an attacker can make collide.
type finder struct {
	part string
	back []int32 // for each prefix of part, the length of its longest proper prefix that is also a suffix
}

// shortPart is the longest pattern for which strings.Index is used. It bounds the comparisons per input byte.
const shortPart = 32

func newFinder(part string) finder {
	f := finder{part: part}
	if len(part) <= shortPart {
		return f
	}
	f.back = make([]int32, len(part))
	k := 0
	for i := 1; i < len(part); i++ {
		for k > 0 && part[i] != part[k] {
			k = int(f.back[k-1])
		}
		if part[i] == part[k] {
			k++
		}
		f.back[i] = int32(k)
	}
	return f
}

// in returns the index of the first match in s, or -1.
func (f finder) in(s string) int {
	if f.back == nil {
		return strings.Index(s, f.part)
	}
	k := 0
	for i := range len(s) {
		for k > 0 && s[i] != f.part[k] {
			k = int(f.back[k-1])
		}
		if s[i] == f.part[k] {
			k++
		}
		if k == len(f.part) {
			return i - k + 1
		}
	}
	return -1
}

// find returns the index of the first instance of part in s, or -1.
func find(s, part string) int { return newFinder(part).in(s) }

// count returns the number of non-overlapping instances of part in s. part must not be empty.
func count(s, part string) (n int) {
	for f := newFinder(part); ; n++ {
		i := f.in(s)
		if i < 0 {
			return n
		}
		s = s[i+len(part):]
	}
}

// cut splits s at every instance of part, which must not be empty.
func cut(s, part string) (out []string) {
	for f := newFinder(part); ; {
		i := f.in(s)
		if i < 0 {
			return append(out, s)
		}
		out, s = append(out, s[:i]), s[i+len(part):]
	}
}
