package spectrum

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// The response codes of WINNF-TS-0016 that the adapter uses.
const (
	codeSuccess      = 0
	codeBlacklisted  = 101
	codeMissingParam = 102
	codeInvalidValue = 103
	codeRegPending   = 200
	codeUnsupported  = 300
	codeInterference = 400
	codeConflict     = 401
	codeTerminated   = 500
)

// categoryEIRP is the highest EIRP of each category of radio, in dBm/10 MHz (47 CFR 96.41(b)).
var categoryEIRP = map[string]float64{"A": 30, "B": 47}

const (
	maxOutdoorHeight = 6    // metres, for an antenna of category A (47 CFR 96.43(a))
	maxSpan          = 2000 // MHz that the contract searches in one query
)

// A request holds the fields that the adapter reads, from all kinds of request.
type request struct {
	UserID       string `json:"userId"`
	FCCID        string `json:"fccId"`
	SerialNumber string `json:"cbsdSerialNumber"`
	Category     string `json:"cbsdCategory"`
	Installer    any    `json:"cpiSignatureData"`
	Installation struct {
		Latitude   *float64 `json:"latitude"`
		Longitude  *float64 `json:"longitude"`
		Height     *float64 `json:"height"` // metres
		Indoor     *bool    `json:"indoorDeployment"`
		Capability *float64 `json:"eirpCapability"` // dBm/10 MHz
	} `json:"installationParam"`

	CBSDID    string           `json:"cbsdId"`
	Inquired  []frequencyRange `json:"inquiredSpectrum"`
	Operation struct {
		MaxEIRP *float64       `json:"maxEirp"` // dBm/MHz
		Range   frequencyRange `json:"operationFrequencyRange"`
	} `json:"operationParam"`

	GrantID string `json:"grantId"`
	State   string `json:"operationState"`
	Renew   bool   `json:"grantRenew"`
}

// A frequencyRange is in Hz.
type frequencyRange struct {
	Low  *float64 `json:"lowFrequency"`
	High *float64 `json:"highFrequency"`
}

// A channel is an item of the answer to a spectrum inquiry.
type channel struct {
	Range   frequencyRange `json:"frequencyRange"`
	Type    string         `json:"channelType"`
	Rule    string         `json:"ruleApplied"`
	MaxEIRP float64        `json:"maxEirp"` // dBm/MHz
}

// A response is the answer to one request of any kind.
type response struct {
	CBSDID             string    `json:"cbsdId,omitempty"`
	GrantID            string    `json:"grantId,omitempty"`
	GrantExpireTime    string    `json:"grantExpireTime,omitempty"`
	TransmitExpireTime string    `json:"transmitExpireTime,omitempty"`
	HeartbeatInterval  int       `json:"heartbeatInterval,omitempty"`
	ChannelType        string    `json:"channelType,omitempty"`
	Channels           []channel `json:"availableChannel,omitzero"`
	Status             status    `json:"response"`
}

type status struct {
	Code    int      `json:"responseCode"`
	Message string   `json:"responseMessage,omitempty"`
	Data    []string `json:"responseData,omitempty"` // names of parameters, or ids of conflicting grants
}

func invalid(parameter, message string) status {
	return status{codeInvalidValue, message, []string{parameter}}
}

// parseRequest decodes one request of the given kind, and checks that its required parameters are present and in range.
func parseRequest(kind string, data []byte) (r request, _ status) {
	if err := json.Unmarshal(data, &r); err != nil {
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
			return r, invalid(wrong.Field, "the parameter cannot be a JSON "+wrong.Value)
		}
		return r, status{Code: codeInvalidValue, Message: "the request is not an object"}
	}
	present := map[string]bool{"cbsdId": r.CBSDID != ""}
	switch kind {
	case "registration":
		present = map[string]bool{
			"userId":           r.UserID != "",
			"fccId":            r.FCCID != "",
			"cbsdSerialNumber": r.SerialNumber != "",
		}
	case "spectrumInquiry":
		present["inquiredSpectrum"] = len(r.Inquired) > 0
	case "grant":
		present["maxEirp"] = r.Operation.MaxEIRP != nil
	case "heartbeat":
		present["grantId"] = r.GrantID != ""
		present["operationState"] = r.State != ""
	case "relinquishment":
		present["grantId"] = r.GrantID != ""
	}
	if names := absent(present); names != nil {
		return r, status{codeMissingParam, "a required parameter is missing", names}
	}
	switch kind {
	case "registration":
		return r, checkInstallation(r)
	case "spectrumInquiry":
		return r, checkRanges("inquiredSpectrum", r.Inquired...)
	case "grant":
		if math.Abs(*r.Operation.MaxEIRP) > 137 {
			return r, invalid("maxEirp", fmt.Sprintf("the power %g is outside -137 to 137", *r.Operation.MaxEIRP))
		}
		return r, checkRanges("operationFrequencyRange", r.Operation.Range)
	case "heartbeat":
		if r.State != "AUTHORIZED" && r.State != "GRANTED" {
			return r, invalid("operationState",
				fmt.Sprintf("the state %.50q is neither AUTHORIZED nor GRANTED", r.State))
		}
	}
	return r, status{}
}

// checkInstallation checks that a registration has a position, and that the radio is installed as its category allows.
func checkInstallation(r request) status {
	if r.Installer != nil {
		return invalid("cpiSignatureData", "an installer's signature is not supported; send installationParam")
	}
	place := r.Installation
	outdoorA := r.Category == "A" && place.Indoor != nil && !*place.Indoor
	names := absent(map[string]bool{
		"cbsdCategory":     r.Category != "",
		"latitude":         place.Latitude != nil,
		"longitude":        place.Longitude != nil,
		"indoorDeployment": place.Indoor != nil,
		"height":           place.Height != nil || !outdoorA,
	})
	if names != nil {
		return status{codeRegPending, "a parameter of the installation is missing", names}
	}
	switch limit, known := categoryEIRP[r.Category]; {
	case !known:
		return invalid("cbsdCategory", fmt.Sprintf("the category %.50q is neither A nor B", r.Category))
	case math.Abs(*place.Latitude) > 90:
		return invalid("latitude", fmt.Sprintf("the latitude %g is outside -90 to 90", *place.Latitude))
	case math.Abs(*place.Longitude) > 180:
		return invalid("longitude", fmt.Sprintf("the longitude %g is outside -180 to 180", *place.Longitude))
	case place.Capability != nil && (*place.Capability < -127 || *place.Capability > limit):
		return invalid("eirpCapability",
			fmt.Sprintf("category %s allows -127 to %g dBm/10 MHz, not %g", r.Category, limit, *place.Capability))
	case r.Category == "B" && *place.Indoor:
		return invalid("indoorDeployment", "a radio of category B must be outdoors")
	case outdoorA && *place.Height > maxOutdoorHeight:
		return invalid("height",
			fmt.Sprintf("an outdoor antenna of category A may be at most 6 m above ground, not %g", *place.Height))
	}
	return status{}
}

// checkRanges checks the frequency ranges in the parameter with this name. There must be at least one.
func checkRanges(name string, ranges ...frequencyRange) status {
	for _, r := range ranges {
		names := absent(map[string]bool{"lowFrequency": r.Low != nil, "highFrequency": r.High != nil})
		if names != nil {
			return status{codeMissingParam, "a required parameter is missing", names}
		}
		switch {
		case *r.Low < 0:
			return invalid(name, fmt.Sprintf("lowFrequency %g is negative", *r.Low))
		case *r.High > 3e12:
			return invalid(name, fmt.Sprintf("highFrequency %g is above 3e+12", *r.High))
		case *r.Low >= *r.High:
			return invalid(name, fmt.Sprintf("lowFrequency %g is not below highFrequency %g", *r.Low, *r.High))
		}
	}
	if len(ranges) > maxGrants {
		message := fmt.Sprintf("the request has %d ranges, but may have at most %d", len(ranges), maxGrants)
		return status{Code: codeUnsupported, Message: message}
	}
	if low, high := hull(ranges...); high-low > maxSpan {
		message := fmt.Sprintf("the request spans %d MHz, but may span at most %d", high-low, maxSpan)
		return status{Code: codeUnsupported, Message: message}
	}
	return status{}
}

// hull returns the smallest range of whole MHz that contains the ranges.
func hull(ranges ...frequencyRange) (low, high int64) {
	low = math.MaxInt64
	for _, r := range ranges {
		low = min(low, int64(*r.Low/1e6))
		high = max(high, int64(math.Ceil(*r.High/1e6)))
	}
	return low, max(low+1, high)
}

func absent(present map[string]bool) (names []string) {
	for name, ok := range present {
		if !ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func timestamp(unix int64) string { return time.Unix(unix, 0).UTC().Format(time.RFC3339) }
