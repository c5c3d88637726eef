package order

import (
	"bufio"
	"encoding/binary"
	"io"
)

// messageReader passes a peer's bytes through as long as they have the structure of the Raft library's messages. The
// library decodes a message before anything can check it. A one-byte entry takes a hundred bytes of memory, and the
// decoder allocates any announced length for a timestamp. A message within the size limit could therefore exhaust
// memory.
//
// A request is a kind byte and a MessagePack map. The map's values are scalars, except for Entries, which is an array
// of such maps. An InstallSnapshot request is followed by Size bytes of data. A response is an error string followed by
// such a map or nil.
//
// The reader must reject anything that the library would parse differently. Otherwise the library could decode
// unchecked payload bytes as a message.
type messageReader struct {
	answers bool // the stream carries responses, not requests

	in         *bufio.Reader
	head       []byte // checked bytes to return first; backed by room
	room       [1 + maxName]byte
	pass       uint64 // number of payload bytes to return unchecked after head
	left       []int  // items left at each nesting level: message, entries, entry
	kind       byte   // kind of the current request
	name       string // field name of the next value
	inResponse bool   // a response's error string has been read, but not its body
	size       uint64 // size of the snapshot that follows the message
}

// checkedConn is a connection whose incoming bytes pass through a messageReader.
type checkedConn struct {
	*bounded
	messages *messageReader
}

func (c checkedConn) Read(p []byte) (int, error) { return c.messages.Read(p) }

const (
	maxFields    = 16 // fields per message or entry; the library uses at most 11
	maxName      = 31 // bytes in a field name
	maxTimestamp = 31 // bytes in a timestamp; the library uses at most 16

	msgpackNil = 0xc0

	installSnapshot = 2 // the library's kind byte for InstallSnapshot
)

func newMessageReader(in io.Reader, answers bool) *messageReader {
	return &messageReader{answers: answers, in: bufio.NewReader(in)}
}

// Read implements io.Reader.
func (m *messageReader) Read(p []byte) (int, error) {
	if len(m.head) == 0 && m.pass == 0 {
		if err := m.next(); err != nil {
			return 0, err
		}
	}
	if len(m.head) > 0 {
		n := copy(p, m.head)
		m.head = m.head[n:]
		return n, nil
	}
	n, err := m.in.Read(p[:min(uint64(len(p)), m.pass)])
	m.pass -= uint64(n)
	return n, err
}

// next checks the next item: the start of a message, a field name, a value, or the snapshot data.
func (m *messageReader) next() error {
	m.head = m.room[:0]
	for len(m.left) > 0 && m.left[len(m.left)-1] == 0 {
		m.left = m.left[:len(m.left)-1]
	}
	if len(m.left) == 0 && m.size > 0 {
		m.pass = m.size
		m.size = 0
		return nil
	}
	if len(m.left) == 0 {
		return m.begin()
	}
	level := len(m.left) - 1
	m.left[level]--
	switch {
	case level == 1:
		return m.fields()
	case m.left[level]%2 == 1:
		return m.field()
	case level == 0 && !m.answers && m.name == "Entries":
		return m.entries()
	}
	return m.value(level == 0 && !m.answers && m.kind == installSnapshot && m.name == "Size")
}

// begin reads the start of a message, up to its first field.
func (m *messageReader) begin() error {
	if m.answers && !m.inResponse {
		m.inResponse = true
		m.name = ""
		return m.value(false)
	}
	if m.answers {
		m.inResponse = false
		if next, err := m.in.Peek(1); err != nil || next[0] == msgpackNil {
			return m.take(1)
		}
		return m.fields()
	}
	if err := m.take(1); err != nil {
		return err
	}
	m.kind = m.head[0]
	return m.fields()
}

// take appends the next n bytes to m.head.
func (m *messageReader) take(n int) error {
	at := len(m.head)
	m.head = m.head[:at+n]
	_, err := io.ReadFull(m.in, m.head[at:])
	return err
}

// number reads the next n bytes as a big-endian number.
func (m *messageReader) number(n int) (uint64, error) {
	if err := m.take(n); err != nil {
		return 0, err
	}
	var b [8]byte
	copy(b[8-n:], m.head[len(m.head)-n:])
	return binary.BigEndian.Uint64(b[:]), nil
}

// fields reads a map header.
func (m *messageReader) fields() error {
	c, err := m.number(1)
	if err != nil {
		return err
	}
	n := c & 0x0f
	if c == 0xde {
		n, err = m.number(2)
		if err != nil {
			return err
		}
	} else if c&0xf0 != 0x80 {
		return invalidMessage("a message with %#x for a map", c)
	}
	if n > maxFields {
		return invalidMessage("a message of %d fields", n)
	}
	m.left = append(m.left, 2*int(n))
	return nil
}

// field reads a field name.
func (m *messageReader) field() error {
	c, err := m.number(1)
	if err != nil {
		return err
	}
	if c&0xe0 != 0xa0 {
		return invalidMessage("a message with %#x for a name", c)
	}
	err = m.take(int(c & maxName))
	if err != nil {
		return err
	}
	m.name = string(m.head[1:])
	return nil
}

// entries reads the header of the Entries array.
func (m *messageReader) entries() error {
	c, err := m.number(1)
	if err != nil {
		return err
	}
	n := c & 0x0f
	switch {
	case c == msgpackNil:
		return nil
	case c == 0xdc:
		n, err = m.number(2)
	case c&0xf0 != 0x90:
		return invalidMessage("a message with %#x for its entries", c)
	}
	if n > maxEntries {
		return invalidMessage("a message of %d entries", n)
	}
	m.left = append(m.left, int(n))
	return err
}

// value reads a scalar: a number, a boolean, nil, a string or bytes. If size is true, the value is a snapshot's size
// and must be a non-negative number.
func (m *messageReader) value(size bool) error {
	c, err := m.number(1)
	if err != nil {
		return err
	}
	n := c
	switch {
	case c < 0x80:
	case c >= 0xcc && c <= 0xcf:
		n, err = m.number(1 << (c & 3))
	case c >= 0xd0 && c <= 0xd3: // signed
		n, err = m.number(1 << (c & 3))
		if err != nil {
			return err
		}
		if n>>(8<<(c&3)-1) == 1 && size {
			return invalidMessage("a snapshot with a negative size")
		}
	case size:
		return invalidMessage("a snapshot of the size %#x", c)
	case c >= 0xe0 || c == msgpackNil || c == 0xc2 || c == 0xc3:
	case c&0xe0 == 0xa0:
		m.pass = c & 0x1f
	case c >= 0xc4 && c <= 0xc6:
		m.pass, err = m.number(1 << (c - 0xc4))
	case c >= 0xd9 && c <= 0xdb:
		m.pass, err = m.number(1 << (c - 0xd9))
	default:
		return invalidMessage("a message with the value %#x", c)
	}
	if err != nil {
		return err
	}
	if m.name == "AppendedAt" && m.pass > maxTimestamp {
		return invalidMessage("a time of %d bytes", m.pass)
	}
	if !size {
		return nil
	}
	if n > maxSnapshot {
		return invalidMessage("a snapshot of %d bytes", n)
	}
	m.size = n
	return nil
}
