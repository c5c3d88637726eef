// Package iot is the scenario of devices in the field: four contracts for homes, environmental monitoring, vehicles and
// equipment rooms, and a bridge between the ledger and a mosquitto MQTT broker. See docs/guides/app/scenarios/iot.md.
package iot

import (
	_ "embed"

	"github.com/quorate-pki/quorate/scenarios"
)

var (
	//go:embed home.star
	homeSource string
	//go:embed environment.star
	environmentSource string
	//go:embed vehicles.star
	vehiclesSource string
	//go:embed rooms.star
	roomsSource string
)

// Scenario returns the scenario.
func Scenario() scenarios.Scenario {
	return scenarios.Scenario{
		Name:    "iot",
		Summary: "Hear only trusted devices over MQTT, and record what they report",
		Contracts: map[string]string{"home": homeSource, "environment": environmentSource, "vehicles": vehiclesSource,
			"rooms": roomsSource},
		Commands: commands,
		Story:    story,
		Load:     load,
	}
}
