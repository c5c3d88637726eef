package spectrum

import (
	"encoding/json"
	"errors"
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
	codeInterference = 400
	codeConflict     = 401
	codeTerminated   = 500
)

// A request holds the fields that the adapter reads, from all four kinds of request.
type request struct {
	UserID       string `json:"userId"`
	FCCID        string `json:"fccId"`
	SerialNumber string `json:"cbsdSerialNumber"`
	Installation struct {
		Latitude  *float64 `json:"latitude"`
		Longitude *float64 `json:"longitude"`
	} `json:"installationParam"`

	CBSDID    string `json:"cbsdId"`
	Operation struct {
		MaxEIRP *float64 `json:"maxEirp"` // dBm/MHz
		Range   struct {
			Low  *float64 `json:"lowFrequency"` // Hz
			High *float64 `json:"highFrequency"`
		} `json:"operationFrequencyRange"`
	} `json:"operationParam"`

	GrantID string `json:"grantId"`
	State   string `json:"operationState"`
	Renew   bool   `json:"grantRenew"`
}

// A response is the answer to one request of any kind.
type response struct {
	CBSDID             string `json:"cbsdId,omitempty"`
	GrantID            string `json:"grantId,omitempty"`
	GrantExpireTime    string `json:"grantExpireTime,omitempty"`
	TransmitExpireTime string `json:"transmitExpireTime,omitempty"`
	HeartbeatInterval  int    `json:"heartbeatInterval,omitempty"`
	ChannelType        string `json:"channelType,omitempty"`
	Status             status `json:"response"`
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
			return r, invalid(wrong.Field, "the parameter has the wrong type")
		}
		return r, status{Code: codeInvalidValue, Message: "the request is not an object"}
	}
	place, op := r.Installation, r.Operation
	present := map[string]bool{"cbsdId": r.CBSDID != "", "grantId": r.GrantID != ""}
	switch kind {
	case "registration":
		present = map[string]bool{"userId": r.UserID != "", "fccId": r.FCCID != "", "cbsdSerialNumber": r.SerialNumber != ""}
	case "grant":
		present = map[string]bool{"cbsdId": r.CBSDID != "", "maxEirp": op.MaxEIRP != nil, "lowFrequency": op.Range.Low != nil,
			"highFrequency": op.Range.High != nil}
	case "heartbeat":
		present["operationState"] = r.State != ""
	}
	if names := absent(present); names != nil {
		return r, status{codeMissingParam, "a required parameter is missing", names}
	}
	switch kind {
	case "registration":
		if names := absent(map[string]bool{"latitude": place.Latitude != nil, "longitude": place.Longitude != nil}); names != nil {
			return r, status{codeRegPending, "the radio's position is missing", names}
		}
		if math.Abs(*place.Latitude) > 90 {
			return r, invalid("latitude", "the latitude is out of range")
		}
		if math.Abs(*place.Longitude) > 180 {
			return r, invalid("longitude", "the longitude is out of range")
		}
	case "grant":
		if *op.Range.Low < 0 || *op.Range.Low >= *op.Range.High || *op.Range.High > 3e12 {
			return r, invalid("operationFrequencyRange", "the range is empty or out of bounds")
		}
		if math.Abs(*op.MaxEIRP) > 137 {
			return r, invalid("maxEirp", "the power is out of range")
		}
	case "heartbeat":
		if r.State != "AUTHORIZED" && r.State != "GRANTED" {
			return r, invalid("operationState", "the state is neither AUTHORIZED nor GRANTED")
		}
	}
	return r, status{}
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
