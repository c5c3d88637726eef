package roaming

import (
	"bytes"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// storyTariff prices calls in two tiers for visitors at op-one, and at a flat rate for visitors at op-two.
const storyTariff = `{"discounts": {
	"op-one": {"condition": {"kind": "Unconditional"},
		"serviceGroups": [{"homeTadigs": ["AAAT2"], "visitorTadigs": ["AAAT1"], "services": [
		{"service": "MOCEU", "usagePricing": {"ratingPlan": {"rate": {"thresholds": [
			{"start": 0, "linearPrice": 0.123456}, {"start": 5000, "linearPrice": 0.05, "fixedPrice": 10}]}}}}]}]},
	"op-two": {"condition": {"kind": "Unconditional"},
		"serviceGroups": [{"homeTadigs": ["AAAT1"], "visitorTadigs": ["AAAT2"], "services": [
		{"service": "MOCEU", "usagePricing": {"ratingPlan": {"rate": {"linearPrice": 0.11}}}}]}]}}}`

// usage returns the report of the network with the TADIG code own.
func usage(own, other string, inbound, outbound int) []byte {
	return fmt.Appendf(nil, `{"usage": {
	"inbound": [{"service": "MOCEU", "usage": %[3]d, "homeTadig": %[2]q, "visitorTadig": %[1]q}],
	"outbound": [{"service": "MOCEU", "usage": %[4]d, "homeTadig": %[1]q, "visitorTadig": %[2]q}]}}`,
		own, other, inbound, outbound)
}

// agree has two signatories of each side, who sign with devices, agree on a tariff from a month on. It returns the two
// sides, each with both its signatories.
func agree(s *scenarios.Stage, month, tariff string) (one, two Side) {
	side := func(party, partner string) Side {
		tokens := s.Devices(party, 2)
		s.Appoint(party, name, "signatory", "", tokens[0], tokens[1])
		return Side{Party: party, Partner: partner, Month: month, Ledger: s.Ledger(party), Keys: s.Sealer(party).Keys,
			Signatories: []crypto.Signer{tokens[0], tokens[1]}}
	}
	s.Deploy(name, source, nil)
	one = side("op-one", "op-two")
	two = side("op-two", "op-one")
	ref, _, err := one.Send(s.Ctx, "propose", "tariff", []byte(tariff),
		scenarios.Args{"kind": "tariff", "arbiter": "regulator"})
	s.Check(err)
	terms := scenarios.Args{"version": 1, "month": month, "sealed": ref.Commitment[:], "arbiter": "regulator"}
	s.Equal("agreed", s.Submit("op-one", one.call("sign", terms), two.call("sign", terms)), true)
	return one, two
}

// report has a side report its usage, and returns the report as the partner opens it.
func report(s *scenarios.Stage, side Side, file []byte) *File {
	ref, _, err := side.Send(s.Ctx, "report", "report", file, nil)
	s.Check(err)
	opened, err := Parse(s.Open(side.Partner, side.Party, ref.Commitment[:]))
	s.Check(err)
	return opened
}

func story(s *scenarios.Stage) {
	start := s.NextMonth().AddDate(0, 1, 0) // not so soon that it could begin while they sign
	one, two := agree(s, start.Format("2006-01"), storyTariff)
	s.Narrate("op-one seals a tariff for %s to op-two. Two signatories of each operator sign its commitment.",
		one.Month)

	s.SetTime(start.AddDate(0, 1, 0))
	differences, err := Compare(report(s, one, usage("AAAT1", "AAAT2", 6000, 4000)),
		report(s, two, usage("AAAT2", "AAAT1", 4000, 5880)))
	s.Check(err)
	s.Equal("the differences", differences, []Difference{
		{inbound, Traffic{json.Number(start.Format("200601")), "AAAT2", "AAAT1", "MOCEU"}, "", "6000", "5880", 200},
	})
	s.Narrate("Both seal their usage. op-two counts 5880 units of MOC EU where op-one counts 6000, which is listed at 200 bp.")

	s.Revoke(one.Signatories[1].(*scenarios.Device))
	err = s.Refused(reason.NotASigner, "op-one", one.call("acknowledge", scenarios.Args{"version": 1}))
	one.Signatories = one.Signatories[:1]
	s.Narrate("One signatory's certificate is revoked. The tariff remains valid, but that signatory's next call is refused: %v", err)

	r, err := one.Settle(s.Ctx, false)
	s.Check(err)
	s.Equal("the amounts", []int64{r.Inbound, r.Outbound, r.Net}, []int64{67_728, 44_000, 23_728})
	s.Narrate("op-one rates the visited sides' usage and settles: %s inbound, %s outbound, %s net.",
		money(r.Inbound), money(r.Outbound), money(r.Net))
	two.Limit = &r.Net
	_, err = two.Accept(s.Ctx)
	s.Check(err)
	s.Submit("op-one", one.call("paid", scenarios.Args{"month": one.Month}))
	var paid []struct{ Month string }
	s.Query(name, "months", one.arguments(scenarios.Args{"status": "paid"}), &paid)
	s.Equal("the paid months", paid, []struct{ Month string }{{one.Month}})
	s.Narrate("op-two recomputes the result and accepts it despite the difference. op-one confirms the payment.")

	if c, ok := s.World.(*scenarios.Consortium); ok {
		s.Equal("a node's files contain the tariff's context", occurs(s, c.Dir, []byte(one.context("tariff"))), true)
		s.Equal("a node's files contain a price", occurs(s, c.Dir, []byte("0.123456")), false)
		s.Narrate("The node's files contain the sealed tariff, and none of them contains its price 0.123456.")
	}
}

// occurs reports whether any file below dir contains text.
func occurs(s *scenarios.Stage, dir string, text []byte) (found bool) {
	s.Check(filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // The running node has removed the directory.
		}
		if err != nil {
			return err
		}
		if !entry.Type().IsRegular() {
			return nil
		}
		data, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil // The running node has replaced the file.
		}
		if err != nil {
			return err
		}
		found = found || bytes.Contains(data, text)
		return nil
	}))
	return found
}

// load returns reports for a past month, whose signatory is the submitting service key.
func load(s *scenarios.Stage, n int) []scenarios.Call {
	s.Deploy(name, source, nil)
	s.Appoint("op-one", name, "signatory", "", s.ServiceKey("op-one"))
	side := Side{Party: "op-one", Partner: "op-two", Month: s.NextMonth().AddDate(0, -2, 0).Format("2006-01")}
	sealed := s.Seal(side.Party, side.context("report"), usage("AAAT1", "AAAT2", 1, 1), side.Partner)
	return slices.Repeat([]scenarios.Call{
		side.call("report", scenarios.Args{"month": side.Month, "sealed": sealed}),
	}, n)
}
