package gateway

import "testing"

func TestAFloodDisplacesOnlyItself(t *testing.T) {
	var s connections
	slow, last := new(connection), new(connection)
	s.add("device", slow, 100)
	for i := range 100 {
		last = new(connection)
		s.add("flood", last, 100)
		if oldest := s.shed(4); oldest == slow || oldest == last || (oldest != nil) != (i >= 3) {
			t.Fatalf("connection %d of the flood displaced the wrong one", i)
		}
	}
	s.remove("flood", last)
	if s.size != 3 || len(s.all()) != 3 {
		t.Errorf("the set counts %d connections and has %d, want 3", s.size, len(s.all()))
	}
}
