package roaming

import (
	"bytes"
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// storyTariff prices calls in two tiers for visitors at op-one, and at a flat rate for visitors at op-two.
const storyTariff = `{"discounts": {
	"op-one": {"condition": {"kind": "Unconditional"}, "serviceGroups": [{"homeTadigs": ["AAAT2"], "visitorTadigs": ["AAAT1"], "services": [
		{"service": "MOCEU", "usagePricing": {"ratingPlan": {"rate": {"thresholds": [
			{"start": 0, "linearPrice": 0.123456}, {"start": 5000, "linearPrice": 0.05, "fixedPrice": 10}]}}}}]}]},
	"op-two": {"condition": {"kind": "Unconditional"}, "serviceGroups": [{"homeTadigs": ["AAAT1"], "visitorTadigs": ["AAAT2"], "services": [
		{"service": "MOCEU", "usagePricing": {"ratingPlan": {"rate": {"linearPrice": 0.11}}}}]}]}}}`

// usage returns the report of the network with the TADIG code own.
func usage(own, other string, inbound, outbound int) []byte {
	return fmt.Appendf(nil, `{"usage": {
	"inbound": [{"service": "MOCEU", "usage": %[3]d, "homeTadig": %[2]q, "visitorTadig": %[1]q}],
	"outbound": [{"service": "MOCEU", "usage": %[4]d, "homeTadig": %[1]q, "visitorTadig": %[2]q}]}}`, own, other, inbound, outbound)
}

// agree has two signatories of each side, who sign with devices, agree on a tariff. It returns the two sides with one
// signatory each, and op-one's other signatory.
func agree(s *scenarios.Stage, month string, tariff Envelope) (one, two Side, spare *scenarios.Device) {
	var signatures []scenarios.Call
	appoint := func(party, partner string) (Side, *scenarios.Device) {
		tokens := s.Devices(party, 2)
		s.Appoint(party, name, "signatory", "", tokens[0], tokens[1])
		for _, token := range tokens {
			signatures = append(signatures, Side{party, partner, []crypto.Signer{token}}.call("sign",
				scenarios.Args{"version": 1, "seal": []byte(tariff.Seal)}))
		}
		return Side{party, partner, []crypto.Signer{tokens[0]}}, tokens[1]
	}
	one, spare = appoint("op-one", "op-two")
	two, _ = appoint("op-two", "op-one")
	s.Submit("op-one", one.call("propose", scenarios.Args{"kind": "tariff", "month": month, "seal": []byte(tariff.Seal)}))
	s.Equal("agreed", s.Submit("op-one", signatures...), true)
	return one, two, spare
}

func story(s *scenarios.Stage) {
	s.Deploy(name, source, nil)
	start := s.NextMonth().AddDate(0, 1, 0) // not so soon that it could begin while they sign
	m := Month{start.Format("2006-01"), Seal([]byte(storyTariff)), Seal(usage("AAAT1", "AAAT2", 6000, 4000)), Seal(usage("AAAT2", "AAAT1", 4000, 5880))}
	one, two, spare := agree(s, m.Name, m.Tariff)
	s.Narrate("Two signatories of each operator sign a tariff for %s. The ledger has only its seal, %x...", m.Name, m.Tariff.Seal[:8])

	s.SetTime(start.AddDate(0, 1, 0))
	report := func(side Side, e Envelope) scenarios.Call {
		return side.call("report", scenarios.Args{"month": m.Name, "seal": []byte(e.Seal)})
	}
	s.Submit("op-one", report(one, m.Ours))
	s.Submit("op-two", report(two, m.Theirs))
	differences, err := Compare(m.Ours.Body, m.Theirs.Body)
	s.Check(err)
	s.Equal("the differences", differences, []Difference{{"inbound", "MOCEU", "6000", "5880", 200}})
	s.Narrate("Both seal their usage. op-two counts 5880 units of MOC EU where op-one counts 6000, which is listed at 200 bp.")

	s.Revoke(spare)
	err = s.Refused(reason.NotASigner, "op-one", report(Side{one.Party, one.Partner, []crypto.Signer{spare}}, m.Theirs))
	s.Narrate("One signatory's certificate is revoked. The tariff remains valid, but that signatory's next call is refused: %v", err)

	r, result, settle, err := one.Settle(m)
	s.Check(err)
	s.Equal("the amounts", []int64{r.Inbound, r.Outbound, r.Net}, []int64{67_728, 44_000, 23_728})
	s.Submit("op-one", settle)
	s.Narrate("op-one rates the visited sides' usage and settles: %s inbound, %s outbound, %s net.", money(r.Inbound), money(r.Outbound), money(r.Net))
	_, err = two.Accept(s.Ctx, s.Ledger("op-two"), Month{m.Name, m.Tariff, m.Theirs, m.Ours}, result)
	s.Check(err)
	s.Submit("op-one", one.call("paid", scenarios.Args{"month": m.Name}))
	var paid []struct{ Month string }
	s.Query(name, "months", one.arguments(scenarios.Args{"status": "paid"}), &paid)
	s.Equal("the paid months", paid, []struct{ Month string }{{m.Name}})
	s.Narrate("op-two recomputes the result and accepts it. op-one confirms the payment.")

	if c, ok := s.World.(*scenarios.Consortium); ok {
		s.Equal("a node's files contain the tariff's seal", occurs(s, c.Dir, m.Tariff.Seal), true)
		s.Equal("a node's files contain a price", occurs(s, c.Dir, []byte("0.123456")), false)
		s.Narrate("The node's files contain the tariff's seal, and none of them contains its price 0.123456.")
	}
}

// occurs reports whether any file below dir contains text.
func occurs(s *scenarios.Stage, dir string, text []byte) (found bool) {
	s.Check(filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var data []byte
			data, err = os.ReadFile(path)
			found = found || bytes.Contains(data, text)
		}
		if errors.Is(err, fs.ErrNotExist) { // the running node has replaced the file
			return nil
		}
		return err
	}))
	return found
}

// load returns reports for the past ten years, whose signatory is the submitting service key.
func load(s *scenarios.Stage, n int) (calls []scenarios.Call) {
	s.Deploy(name, source, nil)
	s.Appoint("op-one", name, "signatory", "", s.ServiceKey("op-one"))
	for i := range n {
		month := s.NextMonth().AddDate(0, -2-i%120, 0).Format("2006-01")
		calls = append(calls, Side{Party: "op-one", Partner: "op-two"}.call("report", scenarios.Args{"month": month, "seal": []byte(Seal(nil).Seal)}))
	}
	return calls
}
