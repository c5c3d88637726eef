package slicing

import (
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
	path   string // "*" matches one segment
	kind   Kind
	// slice lists places, of which at least one must name a slice or a shared function. It is empty if the operation
	// is about a subscriber, or takes its slice from its Resource.
	slice string
}

const (
	sessionsPath        = "/nsmf-pdusession/v1/pdu-sessions"
	authenticationsPath = "/nausf-auth/v1/ue-authentications"
	// delegatedSlice lists the places that must name the slice if an SCP is to discover the receiver.
	delegatedSlice = "header.snssais header.target-nf-type"
)

// operations is derived from the OpenAPI files of 3GPP Release 18. Each row ends with the specification and its clause,
// and with the places in which the answer names slices. fields.go has the optional places in requests.
var operations = []operation{
	{"POST", sessionsPath, Creation, "body.sNssai"},         // 29.502 5.2.2.7: sNssai, additionalSnssai
	{"POST", sessionsPath + "/*/modify", Use, ""},           // 29.502 5.2.2.8
	{"POST", sessionsPath + "/*/release", Release, ""},      // 29.502 5.2.2.9
	{"POST", sessionsPath + "/*/transfer-mo-data", Use, ""}, // 29.502 5.2.2.12
	{"POST", sessionsPath + "/*/retrieve", Use, ""},         // 29.502 5.2.2.14

	{"GET", "/nnrf-disc/v1/nf-instances", Ordinary, "query.snssais query.plmn-specific-snssai-list query.target-nf-type"}, // 29.510 5.3.2.2: NFProfile
	{"POST", "/oauth2/token", Ordinary, "body.targetSnssaiList body.scope"},                                               // 29.510 5.4.2.2: the token's producerSnssaiList
	{"POST", "/nnrf-nfm/v1/subscriptions", Creation, "body.subscrCond"},                                                   // 29.510 5.2.2.5: subscrCond; NFProfile in notifications
	{"PATCH", "/nnrf-nfm/v1/subscriptions/*", Use, ""},                                                                    // 29.510 5.2.2.5: subscrCond
	{"DELETE", "/nnrf-nfm/v1/subscriptions/*", Release, ""},                                                               // 29.510 5.2.2.7

	{"GET", "/nnssf-nsselection/v2/network-slice-information", Ordinary, "query.slice-info-request-for-pdu-session"}, // 29.531 5.2.2.2: allowedNssaiList

	{"POST", authenticationsPath, Creation, ""},                             // 29.509 5.2.2.2
	{"PUT", authenticationsPath + "/*/5g-aka-confirmation", Use, ""},        // 29.509 5.2.2.2
	{"DELETE", authenticationsPath + "/*/5g-aka-confirmation", Release, ""}, // 29.509 5.2.2.2
	{"POST", authenticationsPath + "/*/eap-session", Use, ""},               // 29.509 5.2.2.2
	{"DELETE", authenticationsPath + "/*/eap-session", Release, ""},         // 29.509 5.2.2.2

	{"GET", "/nudm-sdm/v2/*", Ordinary, ""},                                // 29.503 5.2.2.2: several of the following data sets
	{"GET", "/nudm-sdm/v2/*/nssai", Ordinary, ""},                          // 29.503 5.2.2.2: singleNssais, keys of additionalSnssaiData
	{"GET", "/nudm-sdm/v2/*/am-data", Ordinary, ""},                        // 29.503 5.2.2.2: nssai, sliceScope, keys of ladnServiceAreas
	{"GET", "/nudm-sdm/v2/*/smf-select-data", Ordinary, ""},                // 29.503 5.2.2.2: keys of subscribedSnssaiInfos
	{"GET", "/nudm-sdm/v2/*/ue-context-in-smf-data", Ordinary, ""},         // 29.503 5.2.2.2: singleNssai in pduSessions
	{"GET", "/nudm-sdm/v2/*/sm-data", Ordinary, "query.single-nssai"},      // 29.503 5.2.2.2: singleNssai
	{"GET", "/nudm-sdm/v2/*/sms-data", Ordinary, ""},                       // 29.503 5.2.2.2
	{"GET", "/nudm-sdm/v2/*/sms-mng-data", Ordinary, ""},                   // 29.503 5.2.2.2
	{"GET", "/nudm-sdm/v2/*/ue-context-in-smsf-data", Ordinary, ""},        // 29.503 5.2.2.2
	{"POST", "/nudm-sdm/v2/*/sdm-subscriptions", Creation, ""},             // 29.503 5.2.2.3: report; changes in notifications
	{"DELETE", "/nudm-sdm/v2/*/sdm-subscriptions/*", Release, ""},          // 29.503 5.2.2.4
	{"PATCH", "/nudm-sdm/v2/*/sdm-subscriptions/*", Use, ""},               // 29.503 5.2.2.7: report
	{"PUT", "/nudm-sdm/v2/*/am-data/sor-ack", Ordinary, ""},                // 29.503 5.2.2.6
	{"PUT", "/nudm-sdm/v2/*/am-data/upu-ack", Ordinary, ""},                // 29.503 5.2.2.6
	{"PUT", "/nudm-sdm/v2/*/am-data/subscribed-snssais-ack", Ordinary, ""}, // 29.503 5.2.2.6

	{"PUT", "/nudm-uecm/v1/*/registrations/amf-3gpp-access", Creation, ""},                     // 29.503 5.3.2.2
	{"PUT", "/nudm-uecm/v1/*/registrations/amf-non-3gpp-access", Creation, ""},                 // 29.503 5.3.2.2
	{"PUT", "/nudm-uecm/v1/*/registrations/smsf-3gpp-access", Creation, ""},                    // 29.503 5.3.2.2
	{"PUT", "/nudm-uecm/v1/*/registrations/smf-registrations/*", Creation, "body.singleNssai"}, // 29.503 5.3.2.2: singleNssai
	{"PATCH", "/nudm-uecm/v1/*/registrations/amf-3gpp-access", Use, ""},                        // 29.503 5.3.2.6
	{"PATCH", "/nudm-uecm/v1/*/registrations/amf-non-3gpp-access", Use, ""},                    // 29.503 5.3.2.6
	{"DELETE", "/nudm-uecm/v1/*/registrations/smsf-3gpp-access", Release, ""},                  // 29.503 5.3.2.4
	{"DELETE", "/nudm-uecm/v1/*/registrations/smf-registrations/*", Release, ""},               // 29.503 5.3.2.4

	{"POST", "/n32c-handshake/v1/exchange-capability", Handshake, ""}, // 29.573 5.2.2
	{"POST", "/n32c-handshake/v1/exchange-params", Handshake, ""},     // 29.573 5.2.3
	{"POST", "/n32c-handshake/v1/n32f-terminate", Handshake, ""},      // 29.573 5.2.4
	{"POST", "/n32c-handshake/v1/n32f-error", Handshake, ""},          // 29.573 5.2.5
}

// shared lists the NF types and services that a visited network needs before a subscriber has chosen a slice. It may
// discover them, subscribe to them and get tokens for them without naming one.
var shared = []string{"AUSF", "UDM", "NSSF", "NRF", "nausf-auth", "nudm-sdm", "nudm-uecm", "nnssf-nsselection", "nnrf-disc", "nnrf-nfm"}

// operationOf returns the operation of a request. Its kind is Unknown if the table has none.
func operationOf(method, path string) operation {
	for _, o := range operations {
		if o.method == method && matches(o.path, path) {
			return o
		}
	}
	return operation{}
}

func matches(pattern, path string) bool {
	for pattern != "" && path != "" {
		var want, got string
		want, pattern, _ = strings.Cut(pattern, "/")
		if got, path, _ = strings.Cut(path, "/"); got != want && want != "*" {
			return false
		}
	}
	return pattern == path
}

// namesAPI reports whether a segment of a path is the name of an API in the table.
func namesAPI(path string) bool {
	return path != "" && slices.ContainsFunc(operations, func(o operation) bool {
		api, _, _ := strings.Cut(o.path[1:], "/")
		return strings.Contains(strings.ToLower(path)+"/", "/"+api+"/")
	})
}
