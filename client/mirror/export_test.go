package mirror

import "github.com/quorate-pki/quorate/client/follow"

// Sink returns the mirror as a sink, for a test that has its own follower.
func (m *Mirror) Sink() follow.Sink { return sink{m} }

// Kinds returns the first byte of each key in the database, in order.
func (m *Mirror) Kinds() (kinds []byte) {
	it, _ := m.db.NewIter(nil)
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		kinds = append(kinds, it.Key()[0])
	}
	return kinds
}
