package main

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/identity/did"
)

// resolutions measures DID resolution and OCSP in turns, for the same devices. Each is resolved once beforehand, and
// the first turn is not counted, so that the caches are filled.
func (b *contractBench) resolutions(r *contractFigures) error {
	ders, _, err := b.publish(min(b.operations, 1000))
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
		requests = append(requests, fmt.Appendf(nil, "GET %s/%s HTTP/1.1\r\nHost: %s\r\nAccept: %s\r\n\r\n",
			did.Prefix, id, host, did.MediaResolution))
	}
	if err := requestEach(host, requests); err != nil {
		return err
	}
	turns, err := compare(b.turns, func(side int) (float64, error) {
		if side == 0 {
			return o.requestRate(host, requests)
		}
		done, err := o.load(http.MethodGet, host)
		return done.perSecond(), err
	})
	if err == nil {
		r.ResolutionsPerSecond, r.OCSPPerSecond, r.ResolutionRatio = turns.medians()
	}
	return err
}
