package mec

import (
	"crypto"
	"encoding/hex"
	"fmt"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// overlap is the contract's code for a double booking.
const overlap = 4

// generate returns a sensor file for bays 1 to n, in which the bays first to last are occupied.
func generate(n, first, last int) []byte {
	data := []byte("bay_id,st_marker_id,status\n")
	for bay := 1; bay <= n; bay++ {
		status := "Unoccupied"
		if first <= bay && bay <= last {
			status = "Present"
		}
		data = fmt.Appendf(data, "%d,%[1]dW,%s\n", bay, status)
	}
	return data
}

// A town is the contract with the bays of a sensor file, which one person owns.
type town struct {
	*scenarios.Stage
	owner   crypto.Signer
	bays    []Reading
	sensors map[string]*scenarios.Device
}

func newTown(s *scenarios.Stage, file []byte) *town {
	s.Deploy(name, source, scenarios.Args{"operator": "op-one", "cap": 1_000_000, "arbiter": "regulator"})
	s.Appoint("op-one", name, "administrator", "", s.ServiceKey("op-one"))
	t := &town{Stage: s, sensors: map[string]*scenarios.Device{}}
	t.owner = t.persons(1)[0]
	t.bays = t.parse(file)
	var calls []scenarios.Call
	for i, sensor := range s.Devices("op-one", len(t.bays)) {
		t.sensors[t.bays[i].Bay] = sensor
		calls = append(calls, call("admit", scenarios.Args{
			"kind":   "bay",
			"id":     t.bays[i].Bay,
			"owner":  t.account(t.owner),
			"sensor": s.KeyID(sensor),
		}))
	}
	s.Submit("op-one", calls...)
	return t
}

func (t *town) account(key crypto.Signer) string { return hex.EncodeToString(t.KeyID(key)) }

// persons returns new pseudonyms that op-two has appointed and the administrator has admitted.
func (t *town) persons(n int) (keys []crypto.Signer) {
	var calls []scenarios.Call
	for i := range n {
		keys = append(keys, t.NewKey())
		calls = append(calls, call("admit", scenarios.Args{
			"kind":     "person",
			"id":       t.account(keys[i]),
			"operator": "op-two",
		}))
	}
	t.Appoint("op-two", name, "person", "", keys...)
	t.Submit("op-one", calls...)
	return keys
}

func (t *town) parse(file []byte) []Reading {
	readings, err := ParseSensors(file)
	t.Check(err)
	return readings
}

func (t *town) replay(file []byte) {
	_, err := Replay(t.Ctx, t.Ledger("op-one"), t.parse(file), func(bay string) (crypto.Signer, error) {
		return t.sensors[bay], nil
	})
	t.Check(err)
}

// total returns the sum of the statement lines of accounts, by what they are for.
func (t *town) total(accounts ...string) map[string]int {
	sums := map[string]int{}
	for _, account := range accounts {
		var lines []struct {
			What   string
			Points int
		}
		t.Query(name, "statement", scenarios.Args{"account": account}, &lines)
		for _, line := range lines {
			sums[line.What] += line.Points
		}
	}
	return sums
}

// race submits bids at the same time. Exactly one must win, and the others must be refused as double bookings.
func (t *town) race(bids []scenarios.Call) {
	l := t.Ledger("op-one")
	errs := make([]error, len(bids))
	var wg sync.WaitGroup
	for i, bid := range bids {
		wg.Go(func() { _, errs[i] = scenarios.Do(t.Ctx, l, bid) })
	}
	wg.Wait()
	lost := 0
	for _, err := range errs {
		if code, _ := reason.CodeOf(err); code == scenarios.Refusal(overlap) {
			lost++
		} else {
			t.Check(err)
		}
	}
	t.Equal("bids that lost", lost, len(bids)-1)
}

// book offers and books every bay for a window. It returns the drivers' accounts.
func (t *town) book(start, end time.Time) (accounts []string) {
	t.Appoint("op-one", name, "issuer", "", t.ServiceKey("op-one"))
	const price, deposit = "300", 500
	drivers := t.persons(20)
	booking := func(driver int, bay string) scenarios.Call {
		return call("book", scenarios.Args{
			"person":  accounts[driver],
			"bay":     bay,
			"start":   start.Unix(),
			"end":     end.Unix(),
			"price":   price,
			"deposit": deposit,
		}, drivers[driver])
	}
	var calls, bids []scenarios.Call
	for i, driver := range drivers {
		accounts = append(accounts, t.account(driver))
		calls = append(calls, call("issue", scenarios.Args{"account": accounts[i], "points": 20_000}))
		bids = append(bids, booking(i, t.bays[0].Bay))
	}
	for i, b := range t.bays {
		calls = append(calls, call("offer", scenarios.Args{
			"bay":     b.Bay,
			"start":   start.Unix(),
			"end":     end.Unix(),
			"price":   price,
			"deposit": deposit,
		}, t.owner))
		if i > 0 {
			calls = append(calls, booking(i%len(drivers), b.Bay))
		}
	}
	t.Submit("op-one", calls...)
	t.race(bids)
	return accounts
}

func story(s *scenarios.Stage) { play(s, generate(100, 1, 39), generate(100, 20, 62)) }

// play plays the worked example on the sensor files of 11:18 and 16:38.
func play(s *scenarios.Stage, morning, afternoon []byte) {
	t := newTown(s, morning)
	day := s.NextDay().AddDate(0, 0, 1)
	at := func(hour, minute time.Duration) time.Time { return day.Add(hour*time.Hour + minute*time.Minute) }
	phone := s.Devices("op-two", 1)[0]
	device := s.Call("op-one", name, "enrol", scenarios.Args{"person": t.account(t.owner), "cores": 4}, t.owner, phone)
	s.SetTime(at(9, 0))
	s.Call("op-one", name, "use", scenarios.Args{
		"device": device,
		"cores":  4,
		"start":  at(8, 0).Unix(),
		"end":    at(8, 30).Unix(),
	}, phone)
	s.Equal("the points for computing", t.total(t.account(t.owner))["use"], 120)
	s.Narrate("A person lends a device's four cores for 30 minutes, and earns 120 points.")

	drivers := t.book(at(11, 30), at(16, 30))
	s.Equal("the escrow", t.total(drivers...)["booked"], -200_000)
	s.Narrate("All 100 bays are booked from 11:30 to 16:30 at 300 an hour, with a deposit of 500. The escrow holds 200000 points.")
	s.Narrate("Twenty drivers bid for the first bay at the same moment, and one of them gets it.")
	s.SetTime(at(11, 18))
	t.replay(morning)
	s.SetTime(at(16, 38))
	t.replay(afternoon)
	s.Narrate("Each bay's sensor signs what it sees at 11:18 and at 16:38.")

	s.SetTime(at(16, 45))
	var calls []scenarios.Call
	for _, b := range t.bays {
		calls = append(calls, call("close", scenarios.Args{"booking": fmt.Sprintf("%s/%d", b.Bay, at(11, 30).Unix())}))
	}
	// The arbiter is needed only on a channel that op-one can halt.
	s.Appoint("regulator", name, "arbiter", "", s.ServiceKey("regulator"))
	s.Submit("regulator", calls...)
	var bookings []struct{ Outcome string }
	s.Query(name, "records", scenarios.Args{"kind": "booking"}, &bookings)
	outcomes := map[string]int{}
	for _, b := range bookings {
		outcomes[b.Outcome]++
	}
	s.Equal("the outcomes", outcomes, map[string]int{"refund": 39, "stay": 38, "overstay": 23})
	owner := t.total(t.account(t.owner))
	manager := t.total("manager")
	paid := []int{
		owner["stay"] + owner["overstay"],
		manager["stay"] + manager["overstay"],
		t.total(drivers...)["returned"],
	}
	s.Equal("the payouts", paid, []int{92_700, 10_300, 97_000})
	s.Narrate("Closing gives %d refunds, %d plain stays and %d overstays.",
		outcomes["refund"], outcomes["stay"], outcomes["overstay"])
	s.Narrate("The owner gets %d points and the manager %d, and %d return to the drivers.", paid[0], paid[1], paid[2])

	sensor := t.sensors[t.bays[0].Bay]
	s.Revoke(sensor)
	s.Narrate("One sensor's certificate is revoked. Its next reading is refused: %v",
		s.Refused(reason.NotASigner, "op-one", sense(t.bays[0], sensor)))
}

// load returns readings of the sensors of 50 bays.
func load(s *scenarios.Stage, n int) (calls []scenarios.Call) {
	t := newTown(s, generate(50, 1, 25))
	for i := range n {
		bay := t.bays[i%len(t.bays)].Bay
		calls = append(calls, sense(Reading{Bay: bay, Status: t.bays[i/2%len(t.bays)].Status}, t.sensors[bay]))
	}
	return calls
}
