package roaming

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/quorate-pki/quorate/ledger/contract"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// A Result is a month's prices, in cents. A positive Net is owed to the side whose report came first.
type Result struct {
	Lines    []Line `json:"lines"`
	Inbound  int64  `json:"inbound"`
	Outbound int64  `json:"outbound"`
	Net      int64  `json:"net"`
}

// A Line is the price of one service in one direction.
type Line struct {
	Direction string `json:"direction"` // "inbound" or "outbound"
	Service   string `json:"service"`
	Volume    string `json:"volume"` // an exact decimal number
	Cents     int64  `json:"cents"`
}

// A Difference is a service for which two reports disagree.
type Difference struct {
	Direction   string `json:"direction"` // as the first report sees it
	Service     string `json:"service"`
	Visited     string `json:"visited"` // the volume that the visited side reports
	Home        string `json:"home"`
	BasisPoints int64  `json:"bp"` // of the visited side's volume, or 10,000 if that is 0
}

// Rate prices the inbound usage in two BWRP calculation files by the discounts in a third. If theirs is nil, the
// outbound usage in ours stands in for it. An error names the line or the field.
func Rate(tariff, ours, theirs []byte) (r Result, err error) {
	if theirs == nil {
		theirs = []byte("null")
	}
	err = evaluate(&r, "rate", tariff, ours, theirs)
	return r, err
}

// Compare lists the services whose volumes in two BWRP calculation files differ by more than 1%.
func Compare(ours, theirs []byte) (differences []Difference, err error) {
	err = evaluate(&differences, "compare", ours, theirs)
	return differences, err
}

// checkTariff and checkReport check the part of a BWRP calculation file that is about to be sealed.
func checkTariff(file []byte) error { return evaluate(new(any), "read_tariff", file) }

func checkReport(file []byte) error {
	_, err := Compare(file, file)
	return err
}

// evaluate runs one of the contract's local functions.
func evaluate(result any, function string, files ...[]byte) error {
	for _, file := range files {
		if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(file, new(json.RawMessage))); ok {
			return reason.New(reason.BadArguments, "line %d: %v", 1+bytes.Count(file[:syntax.Offset], []byte("\n")), syntax)
		}
	}
	text, err := starlark.Evaluate([]byte(source), function, files...)
	if refusal, ok := errors.AsType[*contract.Refusal](err); ok {
		return reason.New(scenarios.Refusal(refusal.Code), "%s", refusal.Message)
	}
	if err == nil {
		err = json.Unmarshal(text, result)
	}
	if err != nil {
		return reason.New(reason.BadArguments, "%v", err)
	}
	return nil
}
