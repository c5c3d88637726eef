package slicing

import (
	"regexp"
	"slices"
	"strings"
)

// A Kind is a class of requests that has a rule of its own.
type Kind int

const (
	Unknown   Kind = iota // is refused, unless it goes to a recorded callback
	Ordinary              // leaves nothing for the gate to record
	Creation              // creates a Resource
	Use                   // reads or changes a Resource
	Release               // deletes a Resource
	Handshake             // belongs to N32-c, which every link permits
	Teardown              // ends N32 by negotiating the capability NONE (3GPP TS 29.573 clause 5.2.2)
)

// N32c reports whether the request is for the SEPP itself.
func (k Kind) N32c() bool { return k == Handshake || k == Teardown }

// An operation is a request that a visited network may send to a home network. N32-c goes in both directions.
type operation struct {
	method string
	path   string // see matches for the wildcards
	kind   Kind
	schema
}

const (
	sessionsPath        = "/nsmf-pdusession/v1/pdu-sessions"
	authenticationsPath = "/nausf-auth/v1/ue-authentications"
	subscriptionsPath   = "/nnrf-nfm/v1/subscriptions"
	dataPath            = "/nudm-sdm/v2/{supi}"
	registrationsPath   = "/nudm-uecm/v1/{supi}/registrations"
	// delegatedSlice lists the places that must name the slice if an SCP is to discover the receiver.
	delegatedSlice = "header.snssais header.target-nf-type"
)

// operations is derived from the OpenAPI files of 3GPP Release 18. Each row ends with the specification and its clause.
var operations = []operation{
	{"POST", sessionsPath, Creation, createSession},                   // 29.502 5.2.2.7
	{"POST", sessionsPath + "/*/modify", Use, modifySession},          // 29.502 5.2.2.8
	{"POST", sessionsPath + "/*/release", Release, releaseSession},    // 29.502 5.2.2.9
	{"POST", sessionsPath + "/*/transfer-mo-data", Use, transferData}, // 29.502 5.2.2.12
	{"POST", sessionsPath + "/*/retrieve", Use, retrieveSession},      // 29.502 5.2.2.14

	{"GET", "/nnrf-disc/v1/nf-instances", Ordinary, discover}, // 29.510 5.3.2.2
	{"POST", "/oauth2/token", Ordinary, requestToken},         // 29.510 5.4.2.2
	{"POST", subscriptionsPath, Creation, subscribeAtNRF},     // 29.510 5.2.2.5
	{"PATCH", subscriptionsPath + "/*", Use, schema{}},        // 29.510 5.2.2.5
	{"DELETE", subscriptionsPath + "/*", Release, schema{}},   // 29.510 5.2.2.7

	{"GET", "/nnssf-nsselection/v2/network-slice-information", Ordinary, selectSlice}, // 29.531 5.2.2.2

	{"POST", authenticationsPath, Creation, authenticate},                         // 29.509 5.2.2.2
	{"PUT", authenticationsPath + "/*/5g-aka-confirmation", Use, confirmAKA},      // 29.509 5.2.2.2
	{"DELETE", authenticationsPath + "/*/5g-aka-confirmation", Release, schema{}}, // 29.509 5.2.2.2
	{"POST", authenticationsPath + "/*/eap-session", Use, continueEAP},            // 29.509 5.2.2.2
	{"DELETE", authenticationsPath + "/*/eap-session", Release, schema{}},         // 29.509 5.2.2.2

	{"GET", dataPath, Ordinary, getDataSets},                                     // 29.503 5.2.2.2
	{"GET", dataPath + "/nssai", Ordinary, getData},                              // 29.503 5.2.2.2
	{"GET", dataPath + "/am-data", Ordinary, getData},                            // 29.503 5.2.2.2
	{"GET", dataPath + "/smf-select-data", Ordinary, getData},                    // 29.503 5.2.2.2
	{"GET", dataPath + "/ue-context-in-smf-data", Ordinary, getData},             // 29.503 5.2.2.2
	{"GET", dataPath + "/sm-data", Ordinary, getSessionData},                     // 29.503 5.2.2.2
	{"GET", dataPath + "/sms-data", Ordinary, getData},                           // 29.503 5.2.2.2
	{"GET", dataPath + "/sms-mng-data", Ordinary, getData},                       // 29.503 5.2.2.2
	{"GET", dataPath + "/ue-context-in-smsf-data", Ordinary, getData},            // 29.503 5.2.2.2
	{"POST", dataPath + "/sdm-subscriptions", Creation, subscribeAtUDM},          // 29.503 5.2.2.3
	{"DELETE", dataPath + "/sdm-subscriptions/*", Release, schema{}},             // 29.503 5.2.2.4
	{"PATCH", dataPath + "/sdm-subscriptions/*", Use, modifyAtUDM},               // 29.503 5.2.2.7
	{"PUT", dataPath + "/am-data/sor-ack", Ordinary, acknowledge},                // 29.503 5.2.2.6
	{"PUT", dataPath + "/am-data/upu-ack", Ordinary, acknowledge},                // 29.503 5.2.2.6
	{"PUT", dataPath + "/am-data/subscribed-snssais-ack", Ordinary, acknowledge}, // 29.503 5.2.2.6

	{"PUT", registrationsPath + "/amf-3gpp-access", Creation, registerAMF},                 // 29.503 5.3.2.2
	{"PUT", registrationsPath + "/amf-non-3gpp-access", Creation, registerAMF},             // 29.503 5.3.2.2
	{"PUT", registrationsPath + "/smsf-3gpp-access", Creation, registerSMSF},               // 29.503 5.3.2.2
	{"PUT", registrationsPath + "/smf-registrations/{session}", Creation, registerSMF},     // 29.503 5.3.2.2
	{"PATCH", registrationsPath + "/amf-3gpp-access", Use, modifyAMF},                      // 29.503 5.3.2.6
	{"PATCH", registrationsPath + "/amf-non-3gpp-access", Use, modifyAMF},                  // 29.503 5.3.2.6
	{"DELETE", registrationsPath + "/smsf-3gpp-access", Release, deregisterSMSF},           // 29.503 5.3.2.4
	{"DELETE", registrationsPath + "/smf-registrations/{session}", Release, deregisterSMF}, // 29.503 5.3.2.4

	{"POST", "/n32c-handshake/v1/exchange-capability", Handshake, exchangeCapability}, // 29.573 5.2.2
	{"POST", "/n32c-handshake/v1/exchange-params", Handshake, exchangeParameters},     // 29.573 5.2.3
	{"POST", "/n32c-handshake/v1/n32f-terminate", Handshake, terminateN32f},           // 29.573 5.2.4
	{"POST", "/n32c-handshake/v1/n32f-error", Handshake, reportN32fError},             // 29.573 5.2.5
}

// dataSets maps the names in dataset-names to the paths of the same data (3GPP TS 29.503 clause 6.1.6.3.3).
var dataSets = map[string]string{"AM": "am-data", "SMF_SEL": "smf-select-data", "UEC_SMF": "ue-context-in-smf-data",
	"UEC_SMSF": "ue-context-in-smsf-data", "SM": "sm-data", "SMS_SUB": "sms-data", "SMS_MNG": "sms-mng-data"}

// shared lists the NF types and services that a visited network needs before a subscriber has chosen a slice. It may
// discover them, subscribe to them and get tokens for them without naming one.
var shared = []string{
	"AUSF", "UDM", "NSSF", "NRF", "nausf-auth", "nudm-sdm", "nudm-uecm", "nnssf-nsselection", "nnrf-disc", "nnrf-nfm",
}

// reachable reports whether an operation goes to an NF type or a service. A partner learns of no other.
func reachable(name string) bool {
	return name == "SMF" || name == "nsmf-pdusession" || slices.Contains(shared, name)
}

// operationOf returns the operation of a request. Its kind is Unknown if the table has none.
func operationOf(method, path string) operation {
	for _, o := range operations {
		if o.method == method && matches(o.path, path) {
			return o
		}
	}
	return operation{}
}

// The forms of path segments (3GPP TS 29.571 clauses 5.3.2 and 5.4.2). The specification lets any text be a SUPI, but a
// UDM has other resources at that place, such as shared-data.
var (
	supiForm    = regexp.MustCompile(`^(imsi-[0-9]{5,15}|(nai|gci|gli)-[A-Za-z0-9@._!=+-]+)$`)
	sessionForm = regexp.MustCompile(`^(0|[1-9][0-9]{0,2})$`)
)

// matches compares a path with a pattern. The segment "*" matches any, so it is only for a resource that needs a
// record.
func matches(pattern, path string) bool {
	for pattern != "" && path != "" {
		var want, got string
		want, pattern, _ = strings.Cut(pattern, "/")
		got, path, _ = strings.Cut(path, "/")
		if !matchesSegment(want, got) {
			return false
		}
	}
	return pattern == path
}

func matchesSegment(pattern, segment string) bool {
	switch pattern {
	case "*":
		return true
	case "{supi}":
		return supiForm.MatchString(segment)
	case "{session}":
		return sessionForm.MatchString(segment)
	}
	return segment == pattern
}

// namesAPI reports whether a segment of a path is the name of an API in the table.
func namesAPI(path string) bool {
	return path != "" && slices.ContainsFunc(operations, func(o operation) bool {
		api, _, _ := strings.Cut(o.path[1:], "/")
		return strings.Contains(strings.ToLower(path)+"/", "/"+api+"/")
	})
}
