package main

import "github.com/quorate-pki/quorate/programs/devnet/operators"

// firstContact measures the first CMP enrolments of foreign devices and of published ones, in turns.
func (b *batchBench) firstContact(r *batchFigures) error {
	e := &serviceBench{bench: b.bench, concurrency: min(b.count, 64), perTurn: min(b.count, 640), turns: 3}
	s, err := e.startService()
	if err != nil {
		return err
	}
	defer s.stop()
	published, err := e.published(s)
	if err != nil {
		return err
	}
	bought, err := operators.BuyForeign(b.ctx, s.adminFile, len(published))
	if err != nil {
		return err
	}
	devices := make(chan identity, len(bought))
	for _, d := range bought {
		devices <- identity{d.Certificate, d.Key}
	}
	b.serial += 4 * len(bought) // The disk then also has two identities and two operator certificates for each pair.
	var ordinary, first issuance
	err = e.measure([]workload{
		{"CMP", s.process, s.enrolments(published), &ordinary},
		{"first contact", s.process, s.enrolments(devices), &first},
	})
	r.CMPPerSecond, r.FirstContactPerSecond, r.FirstContactRatio = ordinary.PerSecond, first.PerSecond,
		first.PerSecond/ordinary.PerSecond
	return err
}
