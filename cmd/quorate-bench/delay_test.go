package main

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"testing"
	"time"
)

// TestDelayLineKeepsReading checks that a proxy takes more data than the kernel's buffers hold before it delivers any,
// so that the delay does not limit throughput.
func TestDelayLineKeepsReading(t *testing.T) {
	sender, src := net.Pipe() // A pipe has no buffer.
	dst, receiver := net.Pipe()
	var line delayLine
	line.set(time.Millisecond)
	go line.forward(dst, src)
	sent := make([]byte, 16<<20)
	rand.Read(sent)
	if _, err := sender.Write(sent); err != nil {
		t.Fatal(err)
	}
	sender.Close()
	if got, err := io.ReadAll(receiver); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("received %d bytes that differ from the %d that were sent: %v", len(got), len(sent), err)
	}
}
