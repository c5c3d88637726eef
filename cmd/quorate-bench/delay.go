package main

import (
	"bytes"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A delayLine is a set of TCP proxies that delay each direction by half of a round trip. They do not limit throughput,
// because they keep reading while earlier data waits. The zero value has no delay.
type delayLine struct {
	roundTrip atomic.Int64 // in nanoseconds

	mu        sync.Mutex
	listeners []net.Listener
}

func (d *delayLine) set(roundTrip time.Duration) { d.roundTrip.Store(int64(roundTrip)) }

func (d *delayLine) oneWay() time.Duration { return time.Duration(d.roundTrip.Load()) / 2 }

// to starts a proxy for the address target, and returns the proxy's address.
func (d *delayLine) to(target string) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	d.mu.Lock()
	d.listeners = append(d.listeners, l)
	d.mu.Unlock()
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			go d.serve(in, target)
		}
	}()
	return l.Addr().String(), nil
}

// close stops the listeners. A connection ends when one of its ends closes it.
func (d *delayLine) close() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, l := range d.listeners {
		err = errors.Join(err, l.Close())
	}
	return err
}

func (d *delayLine) serve(in net.Conn, target string) {
	defer in.Close()
	time.Sleep(2 * d.oneWay()) // TCP's handshake takes a round trip.
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	go d.forward(in, out)
	d.forward(out, in)
}

// A segment is data on its way through a proxy.
type segment struct {
	data []byte
	due  time.Time
}

// segmentsInFlight is the number of reads that may wait in one direction. No sender reaches it within one delay.
const segmentsInFlight = 1 << 14

// forward copies from src to dst with a delay until src ends, and then closes dst.
func (d *delayLine) forward(dst, src net.Conn) {
	defer dst.Close()
	line := make(chan segment, segmentsInFlight)
	go func() {
		defer close(line)
		buf := make([]byte, 256<<10)
		for n, err := src.Read(buf); err == nil; n, err = src.Read(buf) {
			line <- segment{bytes.Clone(buf[:n]), time.Now().Add(d.oneWay())}
		}
	}()
	for s := range line {
		time.Sleep(time.Until(s.due))
		_, _ = dst.Write(s.data) // If dst has failed, the other direction closes src.
	}
}
