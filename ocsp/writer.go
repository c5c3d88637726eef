package ocsp

import (
	"fmt"
	"math/bits"
	"time"
)

// writer encodes DER backwards, from the last byte to the first. The length of an element is then known when its header
// is written, so nothing has to be measured or moved. Callers write the fields of a structure in reverse order.
type writer struct {
	space []byte
	at    int // space[at:] is the output so far
	err   error
	times timeFormatter
}

// DER tags (X.690 section 8).
const (
	tagBitString = 0x03
	tagOctets    = 0x04
	tagNull      = 0x05
	tagOID       = 0x06
	tagTime      = 0x18 // GeneralizedTime
	tagSequence  = 0x30
	tagInteger   = 0x02
	tagPrimitive = 0x80 // [n] IMPLICIT of a primitive type; add n
	tagExplicit  = 0xa0 // [n] EXPLICIT; add n
)

// reset discards the output and keeps the buffer.
func (w *writer) reset() {
	w.at = len(w.space)
	w.err = nil
}

// written returns the output. It is valid until the next write.
func (w *writer) written() ([]byte, error) { return w.space[w.at:], w.err }

// mark returns the current position. Pass it to wrap after writing an element's content.
func (w *writer) mark() int { return len(w.space) - w.at }

// room grows the buffer so that n more bytes fit.
func (w *writer) room(n int) {
	if n <= w.at {
		return
	}
	more := make([]byte, 2*len(w.space)+n)
	at := len(more) - w.mark()
	copy(more[at:], w.space[w.at:])
	w.space = more
	w.at = at
}

func (w *writer) octet(c byte) {
	w.room(1)
	w.at--
	w.space[w.at] = c
}

func (w *writer) octets(p []byte) {
	w.room(len(p))
	w.at -= len(p)
	copy(w.space[w.at:], p)
}

func (w *writer) string(s string) {
	w.room(len(s))
	w.at -= len(s)
	copy(w.space[w.at:], s)
}

// wrap writes the tag and length of an element whose content is everything written since mark.
func (w *writer) wrap(tag byte, mark int) {
	n := w.mark() - mark
	w.room(10)
	if n < 0x80 {
		w.at -= 2
		w.space[w.at] = tag
		w.space[w.at+1] = byte(n)
		return
	}
	size := (bits.Len(uint(n)) + 7) / 8
	for ; n > 0; n >>= 8 {
		w.octet(byte(n))
	}
	w.octet(0x80 | byte(size))
	w.octet(tag)
}

// element writes a whole primitive element.
func (w *writer) element(tag byte, content []byte) {
	mark := w.mark()
	w.octets(content)
	w.wrap(tag, mark)
}

// time writes a GeneralizedTime.
func (w *writer) time(t time.Time) {
	d, second := w.times.of(t)
	if !d.known {
		w.err = fmt.Errorf("the year %d cannot be encoded as GeneralizedTime", t.UTC().Year())
		return
	}
	var space [17]byte
	b := append(append(space[:0], tagTime, 15), d.der[:]...)
	w.octets(append(append2(append2(append2(b, second/3600), second/60%60), second%60), 'Z'))
}

func (w *writer) oid(content string) {
	mark := w.mark()
	w.string(content)
	w.wrap(tagOID, mark)
}

// extensions writes Extensions with the tag [n] EXPLICIT. It writes nothing if list is empty.
func (w *writer) extensions(n byte, list ...extension) {
	if len(list) == 0 {
		return
	}
	mark := w.mark()
	for i := len(list) - 1; i >= 0; i-- {
		item := w.mark()
		w.element(tagOctets, list[i].value)
		if list[i].critical {
			w.string("\x01\x01\xff")
		}
		w.oid(list[i].oid)
		w.wrap(tagSequence, item)
	}
	w.wrap(tagSequence, mark)
	w.wrap(tagExplicit+n, mark)
}
