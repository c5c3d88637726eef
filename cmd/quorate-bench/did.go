package main

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/identity/did"
)

// resolutions measures DID resolution and OCSP in turns, for the same devices. Each is resolved once beforehand, and
// the first turn is not counted, so that the caches are filled.
func (b *contractBench) resolutions(r *contractFigures) error {
	ders, err := b.devices(min(b.operations, 1000))
	if err != nil {
		return err
	}
	loads, err := b.transactions(ders)
	if err == nil {
		_, err = b.load(loads)
	}
	if err != nil {
		return err
	}
	o := &ocspBench{bench: b.bench, connections: 16, slice: time.Duration(len(ders)) * time.Millisecond / 2}
	if err := o.remember(ders); err != nil {
		return err
	}
	host := strings.TrimPrefix(b.running[0].URL, "http://")
	var requests [][]byte
	for _, der := range ders {
		cert, err := profile.Parse(der)
		if err != nil {
			return err
		}
		id := did.Device(b.consortium.Set.Consortium, "acme-cells", cert.DeviceSerial)
		requests = append(requests, fmt.Appendf(nil, "GET %s/%s HTTP/1.1\r\nHost: %s\r\nAccept: %s\r\n\r\n", did.Prefix, id, host, did.MediaResolution))
	}
	for i := range requests {
		if _, err := requestUntil(host, requests[i:i+1], time.Time{}); err != nil {
			return err
		}
	}
	var turns comparison
	for range b.turns + 1 {
		runtime.GC()
		resolved, err := o.loadWith(func(until time.Time) (int, error) { return requestUntil(host, requests, until) })
		if err != nil {
			return err
		}
		runtime.GC()
		answered, err := o.load(http.MethodGet, host)
		if err != nil {
			return err
		}
		turns = append(turns, [2]float64{resolved.perSecond(), answered.perSecond()})
	}
	r.ResolutionsPerSecond, r.OCSPPerSecond, r.ResolutionRatio = turns[1:].medians()
	return nil
}

// requestUntil sends random requests over one connection, at least one, and returns how many were answered.
func requestUntil(host string, requests [][]byte, until time.Time) (n int, err error) {
	conn, err := net.Dial("tcp", host)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	in := bufio.NewReaderSize(conn, 16<<10)
	for ; n == 0 || time.Now().Before(until); n++ {
		if _, err := conn.Write(requests[rand.IntN(len(requests))]); err != nil {
			return n, err
		}
		length, err := readHeader(in)
		if err == nil {
			_, err = in.Discard(length)
		}
		if err != nil {
			return n, fmt.Errorf("request %d: %w", n, err)
		}
	}
	return n, nil
}
