package main

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestBaseline(t *testing.T) {
	testtier.Soak(t)
	b, err := newRaftBaseline(t.TempDir(), 4, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := b.Commit(make([]byte, 600)); err != nil {
			t.Error(err)
		}
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	if err := b.Commit(nil); err == nil {
		t.Error("Commit succeeded after Close")
	}
}
