package iot

import (
	"crypto"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// Refusal codes of the contracts.
const (
	alreadyReported = 2 // environment.star
	overlap         = 1 // vehicles.star
	outsideLease    = 1 // rooms.star
)

func call(contract, command string, arguments scenarios.Args, signers ...crypto.Signer) scenarios.Call {
	return scenarios.Call{Contract: contract, Command: command, Arguments: arguments, Cosigners: signers}
}

func story(s *scenarios.Stage) {
	playHome(s)
	devices := s.Devices("op-one", 9)
	playEnvironment(s, devices[:5], devices[5])
	playVehicles(s, devices[6], devices[7])
	playRooms(s, devices[8])
}

// A flag is an item of the environment contract's query "flags".
type flag struct {
	Station, Plant          string
	Hour, Value, Median, BP int64
}

// monitor deploys the environment contract, and makes the group "city" of stations with these names.
func monitor(s *scenarios.Stage, names []string, stations []*scenarios.Device) {
	s.Deploy("environment", environmentSource, nil)
	s.Appoint("regulator", "environment", "regulator", "", s.ServiceKey("regulator"))
	for i, name := range names {
		s.Appoint("regulator", "environment", "station", name, stations[i])
	}
	s.Call("regulator", "environment", "group", scenarios.Args{"name": "city", "stations": names,
		"band": scenarios.Args{"low": 180, "high": 220}, "plants": []string{"mill"}})
}

func reading(station crypto.Signer, hour time.Time, value int) scenarios.Call {
	return call("environment", "reading", scenarios.Args{"group": "city", "hour": hour.Unix(), "value": value}, station)
}

func closeHour(hour time.Time) scenarios.Call {
	return call("environment", "close", scenarios.Args{"group": "city", "hour": hour.Unix()})
}

func playEnvironment(s *scenarios.Stage, stations []*scenarios.Device, plant *scenarios.Device) {
	s.Narrate("\n== Environment")
	monitor(s, []string{"north", "east", "south", "west", "centre"}, stations)
	s.Appoint("regulator", "environment", "plant", "mill", plant)
	hour := s.World.Now().Truncate(time.Hour).Add(-time.Hour)
	values := []int{380, 403, 3, 410, 421}
	var calls []scenarios.Call
	for i, value := range values {
		calls = append(calls, reading(stations[i], hour, value))
	}
	s.Submit("op-one", calls...)
	s.Refused(scenarios.Refusal(alreadyReported), "op-one", reading(stations[2], hour, 400))
	s.Narrate("Five stations report the PM2.5 values %v. A second reading for the hour is refused.", values)

	batch := func(id string, emission int) scenarios.Call {
		return call("environment", "batch", scenarios.Args{
			"group":    "city",
			"id":       id,
			"input":    5000,
			"emission": emission,
		}, plant)
	}
	s.Submit("regulator", closeHour(hour), batch("B-1", 60), batch("B-2", 100))
	var flags []flag
	s.Query("environment", "flags", scenarios.Args{"group": "city"}, &flags)
	s.Equal("flags", flags, []flag{
		{Station: "south", Hour: hour.Unix(), Value: 3, Median: 403},
		{Plant: "mill", BP: 120},
	})
	s.Narrate("The regulator closes the hour. The station south is flagged: 3 against the others' median of 403.")
	s.Narrate("A plant may emit 180 to 220 bp of its input. Of 5,000 kg, 60 kg is flagged and 100 kg is not.")
}

func playVehicles(s *scenarios.Stage, car, mast *scenarios.Device) {
	s.Narrate("\n== Vehicles")
	s.Deploy("vehicles", vehiclesSource, scenarios.Args{"operator": "op-one"})
	s.Appoint("op-one", "vehicles", "vehicle", "", car)
	s.Appoint("op-one", "vehicles", "base_station", "", mast)
	s.Appoint("op-one", "vehicles", "merchant", "", s.ServiceKey("op-two"))
	day := s.NextDay()
	s.SetTime(day.Add(18 * time.Hour))
	upload := func(megabytes int, start, length time.Duration) scenarios.Call {
		trip, _ := client.Commit(fmt.Appendf(nil, "positions and speeds from %v", start))
		return call("vehicles", "upload", scenarios.Args{"trip": trip, "size": megabytes * 1_000_000,
			"start": day.Add(start).Unix(), "end": day.Add(start + length).Unix()}, car, mast)
	}
	points := func(org string, c scenarios.Call) (n int) {
		s.Check(scenarios.Decode(s.Submit(org, c), &n))
		return n
	}
	s.Equal("the first trip's points", points("op-one", upload(25, 8*time.Hour, 90*time.Minute)), 34)
	s.Narrate("A car uploads 25 MB from a trip of 90 minutes. A base station signs too, and the car earns 34 points.")
	s.Refused(scenarios.Refusal(overlap), "op-one", upload(25, 9*time.Hour, time.Hour))
	s.Equal("the second trip's points", points("op-one", upload(90, 16*time.Hour, time.Hour)), 66)
	s.Narrate("An overlapping trip is refused. A further 90 MB earns 66 points, which reaches the day's limit of 100.")
	s.Submit("op-two", call("vehicles", "redeem", scenarios.Args{"points": 30}, car))
	var balance int
	s.Query("vehicles", "balance", scenarios.Args{"vehicle": s.KeyID(car)}, &balance)
	s.Equal("the balance", balance, 70)
	s.Narrate("The car spends 30 points at a merchant, and has 70 left.")
}

func playRooms(s *scenarios.Stage, lock *scenarios.Device) {
	s.Narrate("\n== Rooms")
	const tower, room = "op-two", "tower-4"
	s.Deploy("rooms", roomsSource, scenarios.Args{"tower": tower})
	s.Appoint(tower, "rooms", "administrator", "", s.ServiceKey(tower))
	s.Appoint("op-one", "rooms", "tenant", "", s.ServiceKey("op-one"))
	a := s.NewKey()
	b := s.NewKey()
	s.Appoint("op-one", "rooms", "person", "", a, b)
	day := s.NextDay()
	at := func(hour, minute int) time.Time { return day.Add(time.Duration(60*hour+minute) * time.Minute) }
	permit := func(person crypto.Signer, until int) scenarios.Call {
		return call("rooms", "permit", scenarios.Args{"lease": "L-1", "person": s.KeyID(person), "operator": "op-one",
			"start": at(9, 0).Unix(), "end": at(until, 0).Unix()})
	}
	document := []byte(`{"address": "4 Mast Lane", "rent": 9500}`)
	terms := s.Seal(tower, "rooms/L-1", document, "op-one")
	s.Submit(tower, call("rooms", "lease", scenarios.Args{
		"id":       "L-1",
		"room":     room,
		"lock":     s.KeyID(lock),
		"operator": "op-one",
		"start":    day.Unix(),
		"end":      at(24, 0).Unix(),
		"terms":    terms,
	}))
	var leases []struct{ Terms scenarios.Hex }
	s.Query("rooms", "leases", nil, &leases)
	s.Equal("the terms", s.Open("op-one", tower, leases[0].Terms), document)
	s.Call("op-one", "rooms", "accept", scenarios.Args{"lease": "L-1"})
	s.Narrate("op-one is offered a room for a day. It opens the sealed address and rent from the ledger, and accepts.")
	s.Submit(tower, permit(a, 12), permit(b, 12))
	s.Refused(scenarios.Refusal(outsideLease), tower, permit(a, 25))
	s.Narrate("A and B get permits from 09:00 to 12:00. One beyond the lease is refused.")

	pass := func(person crypto.Signer, direction string) scenarios.Call {
		return call("rooms", "pass", scenarios.Args{
			"room":      room,
			"person":    s.KeyID(person),
			"direction": direction,
		}, lock)
	}
	for _, p := range []struct {
		time      time.Time
		call      scenarios.Call
		violation bool
	}{
		{at(9, 0), pass(a, "in"), false}, {at(10, 0), pass(b, "in"), false}, {at(10, 30), pass(a, "out"), false},
		{at(11, 0), pass(b, "out"), false}, {at(23, 0), pass(a, "in"), true},
	} {
		s.SetTime(p.time)
		s.Equal("a violation", s.Submit("op-one", p.call), p.violation)
	}
	inside := func(t time.Time) (people []scenarios.Hex) {
		s.Query("rooms", "inside", scenarios.Args{"room": room, "time": t.Unix()}, &people)
		return people
	}
	s.Equal("inside at 10:15", inside(at(10, 15)), []scenarios.Hex{s.KeyID(a), s.KeyID(b)})
	s.Equal("inside at 10:30", inside(at(10, 30)), []scenarios.Hex{s.KeyID(b)})
	s.Narrate("The lock reports A inside from 09:00 to 10:30, and B from 10:00 to 11:00.")
	s.Narrate("At 10:15 both were inside, and at 10:30 only B. A's return at 23:00 is recorded as a violation.")

	s.Revoke(lock)
	s.Refused(reason.NotASigner, "op-one", pass(a, "out"))
	s.Narrate("The lock's certificate is revoked, and the ledger refuses its next report.")
}

// load returns the readings of eight stations for past hours.
func load(s *scenarios.Stage, n int) []scenarios.Call {
	names := []string{"s1", "s2", "s3", "s4", "s5", "s6", "s7", "s8"}
	stations := s.Devices("op-one", len(names))
	monitor(s, names, stations)
	calls := make([]scenarios.Call, n)
	newest := s.World.Now().Truncate(time.Hour)
	for i := range calls {
		calls[i] = reading(stations[i%len(names)], newest.Add(-time.Duration(i/len(names))*time.Hour), 100+i%50)
	}
	return calls
}
