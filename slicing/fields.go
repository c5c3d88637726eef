package slicing

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// A field is a JSON member or a parameter that names a network, a slice or an API.
type field struct {
	name string
	read func(r *Request, value []byte) error
}

// The tables below map folded names to fields. The names are those of the OpenAPI files of 3GPP Release 18.
var (
	// bodyFields come from TS 29.502 (PDU sessions), TS 29.503 (registrations) and TS 29.509 (authentication).
	// The last rows are for subscriptions at the NRF, and for one that accepts a token request as JSON (TS 29.510).
	bodyFields = slices.Concat(
		fields(readSlice, "sNssai", "hplmnSnssai", "altSnssai", "altHplmnSnssai", "singleNssai"),
		fields(readFrom, "servingNetwork"),
		fields(readFromName, "servingNetworkName", "reqNfFqdn", "requesterFqdn"),
		fields(readGUAMI, "guami"),
		fields(readBackupAMFs, "backupAmfInfo"),
		fields(readPLMN, "plmnId"),
		fields(readFromURI, "amfEeSubscriptionId", "hsmfPduSessionUri", "newSmfPduSessionUri", "interPlmnApiRoot"),
		fields(readMonitored, "monitoredResourceUris"),
		fields(readCallback, "vsmfPduSessionUri", "ismfPduSessionUri", "callbackReference", "deregCallbackUri",
			"pcscfRestorationCallbackUri", "dataRestorationCallbackUri", "staleCheckCallbackUri",
			"nfStatusNotificationUri"),
		fields(readSUPI, "supi"),
		fields(readSessionID, "pduSessionId"),
		fields(readIndication, "requestIndication"),
		fields(readStatus, "statusInfo"),
		fields(readContextFilter, "ueConSmfDataSubFilter"),
		fields(readCondition, "subscrCond"),
		fields(readSlices, "targetSnssaiList"),
		fields(readFrom, "requesterPlmn", "requesterPlmnList", "reqPlmnList"),
		fields(readFunctions, "scope", "targetNfType"),
		fields(readNRF, "hnrfUri", "hnrfAccessTokenUri"),
		fields(readTo, "targetPlmn"),
	).index()
	// handshakeFields come from TS 29.573.
	handshakeFields = slices.Concat(
		fields(readSender, "sender"),
		fields(readFromName, "senderN32fFqdn"),
		fields(readOffered, "plmnIdList"),
		fields(readTo, "targetPlmnId"),
		fields(readCapabilities, "supportedSecCapabilityList"),
	).index()
	// formFields come from TS 29.510 (discovery and token requests), TS 29.531 and TS 29.503. The requester's own
	// slices are not among them, because the terms list only the home network's.
	formFields = slices.Concat(
		fields(readSlices, "snssais", "additional-snssais", "single-nssai", "targetSnssaiList"),
		fields(readSlices, "snssai"), // not in the specifications, but Open5GS's NSSF acts on it
		fields(readPLMNSlices, "plmn-specific-snssai-list"),
		fields(readFrom, "requester-plmn-list", "requesterPlmn", "requesterPlmnList", "plmn-id"),
		fields(readFromName, "requester-nf-instance-fqdn", "requesterFqdn"),
		fields(readTo, "target-plmn-list", "targetPlmn", "home-plmn-id"),
		fields(readDataSets, "dataset-names"),
		fields(readSelection, "slice-info-request-for-pdu-session"),
		fields(readFunctions, "target-nf-type", "service-names", "scope", "targetNfType"),
		fields(readNRF, "hnrf-uri", "nrf-disc-uri", "hnrfAccessTokenUri"),
	).index()
	// tokenFields come from TS 29.510.
	tokenFields = slices.Concat(
		fields(readTokenSlices, "producerSnssaiList"),
		fields(readFrom, "consumerPlmnId"),
		fields(readTo, "producerPlmnId"),
	).index()
)

// releaseMembers are the members of HsmfUpdateData and VsmfUpdateData (3GPP TS 29.502) that a release may have. They
// set up no tunnel and no QoS flow.
var releaseMembers = []string{
	"requestIndication", "cause", "ngApCause", "5gMmCauseValue", "n1smCause", "backOffTimer", "pti", "n1SmInfoFromUe",
	"unknownN1SmInfo", "n1SmInfoToUe", "qosFlowsRelRequestList", "revokeEbiList", "supportedFeatures", "pei",
	"servingNetwork", "anType", "ratType", "ueLocation", "addUeLocation", "ueTimeZone", "secondaryRatUsageReport",
	"secondaryRatUsageInfo",
}

type fieldList []field

func fields(read func(*Request, []byte) error, names ...string) (list fieldList) {
	for _, name := range names {
		list = append(list, field{name, read})
	}
	return list
}

func (list fieldList) index() map[string]field {
	table := map[string]field{}
	for _, f := range list {
		table[fold(f.name)] = f
	}
	return table
}

// take reads the elements that a table lists. The place is "query", "body", "header" or "token".
func (r *Request) take(place string, table map[string]field, elements []element) error {
	for _, e := range elements {
		f, known := table[fold(e.name)]
		if !known {
			continue
		}
		if e.name != f.name {
			return fmt.Errorf("%s is spelled in another case", f.name)
		}
		before := len(r.Slices) + r.shared
		if err := f.read(r, e.value); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		if len(r.Slices)+r.shared > before {
			r.attributed = append(r.attributed, place+"."+f.name)
		}
	}
	return nil
}

// admit compares the names in a query or a body with the operation's schema.
func (r *Request) admit(place, name string) {
	if !r.operation.allows(place, name) {
		r.unlisted = fmt.Sprintf("%.40q in the %s", name, place)
	}
	if in, required, _ := strings.Cut(r.operation.required, "."); in == place && required == name {
		r.hasRequired = true
	}
}

func readFrom(r *Request, value []byte) error    { return appendEach(&r.From.PLMNs, value, plmnOf) }
func readTo(r *Request, value []byte) error      { return appendEach(&r.To.PLMNs, value, plmnOf) }
func readOffered(r *Request, value []byte) error { return appendEach(&r.Offered, value, plmnOf) }
func readSlices(r *Request, value []byte) error  { return appendEach(&r.Slices, value, sliceOf) }

// readPLMN reads a plmnId. It names the serving network, except in a subscription at the NRF.
func readPLMN(r *Request, value []byte) error {
	if r.Path == subscriptionsPath {
		return readTo(r, value)
	}
	return readFrom(r, value)
}

func readSUPI(r *Request, value []byte) (err error) {
	r.supi, err = parseString(value)
	if err != nil {
		return err
	}
	if r.subscriber() != "" && r.supi != r.subscriber() {
		r.unlisted = "a body about another subscriber than the path"
	}
	return nil
}

func readSessionID(r *Request, value []byte) (err error) {
	if r.sessionID, err = strconv.ParseUint(string(value), 10, 8); err != nil {
		return errors.New("it is not a number from 0 to 255")
	}
	return nil
}

func readSlice(r *Request, value []byte) error {
	slice, err := sliceOf(value)
	if err != nil {
		return err
	}
	r.Slices = append(r.Slices, slice)
	return nil
}

// readSelection reads a SliceInfoForPDUSession (3GPP TS 29.531 clause 6.1.6.2.11).
func readSelection(r *Request, value []byte) error {
	values, err := members(value, "sNssai", "homeSnssai", "roamingIndication")
	if err != nil {
		return err
	}
	if values[1] != nil {
		if err := readSlice(r, values[1]); err != nil {
			return err
		}
	}
	return readSlice(r, values[0])
}

func readContextFilter(r *Request, value []byte) error {
	values, err := members(value, "snssaiList", "dnnList", "emergencyInd")
	if err != nil {
		return err
	}
	if values[0] == nil {
		return nil
	}
	return readSlices(r, values[0])
}

// readCondition reads what a subscription at the NRF is for. A condition with several members attributes nothing,
// because an NRF might act on any one of them.
func readCondition(r *Request, value []byte) error {
	condition, err := parseObject(value)
	if err != nil {
		return err
	}
	if len(condition) == 1 && condition[0].name == "snssaiList" {
		return readSlices(r, condition[0].value)
	}
	if len(condition) == 1 && (condition[0].name == "nfType" || condition[0].name == "serviceName") {
		return readFunctions(r, condition[0].value)
	}
	return nil
}

// readFunctions reads an NF type, or service names that are separated by spaces or commas.
func readFunctions(r *Request, value []byte) error {
	list, err := textOf(value)
	if err != nil {
		return err
	}
	allShared := true
	for name := range strings.SplitSeq(strings.ReplaceAll(list, ",", " "), " ") {
		service, operation, _ := strings.Cut(name, ":") // a scope may name an operation of the service
		if !reachable(service) || strings.Trim(operation, "abcdefghijklmnopqrstuvwxyz0123456789-_:") != "" {
			r.unlisted = fmt.Sprintf("the function or service %.40q", name)
		}
		allShared = allShared && slices.Contains(shared, service)
	}
	if allShared {
		r.shared++
	}
	return nil
}

// readDataSets reads the names of a subscriber's data sets, which are separated by commas.
func readDataSets(r *Request, value []byte) error {
	for name := range strings.SplitSeq(string(value), ",") {
		r.selectData(dataSets[name], name, "query.single-nssai")
	}
	return nil
}

// readMonitored reads the data that a subscription at the UDM is for. The UDM sends that data in its notifications.
// Open5GS gives URIs that are relative to the API, such as "imsi-001020000000001/am-data".
func readMonitored(r *Request, value []byte) error {
	var uris []*url.URL
	if err := appendEach(&uris, value, uriOf); err != nil {
		return err
	}
	if len(uris) == 0 {
		return errors.New("it is empty")
	}
	for _, u := range uris {
		if u.Host != "" {
			r.To.URIs = append(r.To.URIs, NetworkOf(u.Hostname()))
		}
		data, own := strings.CutPrefix(strings.TrimPrefix(u.Path, r.Prefix+"/nudm-sdm/v2/"), r.subscriber()+"/")
		if !own || u.RawQuery != "" {
			r.unlisted = "a monitored URI with a query, or for anything but the subscriber's data,"
		} else {
			r.selectData(data, data, "body.singleNssai")
		}
	}
	return nil
}

// selectData holds a request that selects a subscriber's data by some name to the rule for a GET of that data's path.
// If that GET needs a slice, the request must name one in the given place.
func (r *Request) selectData(data, name, place string) {
	switch get := operationOf(http.MethodGet, "/nudm-sdm/v2/"+r.subscriber()+"/"+data); {
	case data == "" || get.kind == Unknown:
		r.unlisted = fmt.Sprintf("the data set %.40q", name)
	case get.slice != "":
		r.operation.slice = place
	}
}

// subscriber returns the SUPI in the path of an operation at the UDM, or "".
func (r *Request) subscriber() string {
	if !strings.Contains(r.operation.path, "{supi}") {
		return ""
	}
	return strings.Split(r.Path, "/")[3]
}

// textOf returns a text that is quoted in JSON and bare in a form.
func textOf(value []byte) (string, error) {
	if bytes.HasPrefix(value, []byte(`"`)) && json.Valid(value) {
		return parseString(bytes.TrimSpace(value))
	}
	return string(value), nil
}

// uriOf parses a URI. Its path may be relative.
func uriOf(value []byte) (*url.URL, error) {
	text, err := textOf(value)
	if err != nil {
		return nil, errors.New("it is not a plain URL")
	}
	u, err := url.Parse(text)
	if err != nil || u.User != nil || u.Fragment != "" ||
		u.Path != "" && !cleanPath("/"+strings.TrimPrefix(u.Path, "/")) {
		return nil, errors.New("it is not a plain URL")
	}
	return u, nil
}

// readFromURI reads a URI of the sender's own resource, which the receiver may call later.
func readFromURI(r *Request, value []byte) error {
	u, err := uriOf(value)
	if err != nil {
		return err
	}
	r.From.URIs = append(r.From.URIs, NetworkOf(u.Hostname()))
	return nil
}

// readCallback reads a URI that the receiver will call. It must be in the sender's network.
func readCallback(r *Request, value []byte) error {
	u, err := uriOf(value)
	if err != nil {
		return err
	}
	if kind := operationOf(http.MethodPost, u.Path).kind; kind != Unknown || u.Path == "" {
		r.unsupported = "a callback without a path of its own"
	}
	r.From.URIs = append(r.From.URIs, NetworkOf(u.Hostname()))
	r.Callbacks = append(r.Callbacks, callbackAddress(*u))
	return nil
}

// readNRF reads a URI to which an NRF forwards the request. It must be in the receiver's network.
func readNRF(r *Request, value []byte) error {
	u, err := uriOf(value)
	if err != nil {
		return err
	}
	r.To.URIs = append(r.To.URIs, NetworkOf(u.Hostname()))
	return nil
}

func readIndication(r *Request, value []byte) error {
	r.releasing = string(value) == `"UE_REQ_PDU_SES_REL"` || string(value) == `"NW_REQ_PDU_SES_REL"`
	return nil
}

func readStatus(r *Request, value []byte) error {
	status, err := parseObject(value)
	if err != nil {
		return err
	}
	r.released = slices.ContainsFunc(status, func(e element) bool {
		return e.name == "resourceStatus" && string(e.value) == `"RELEASED"`
	})
	return nil
}

// readGUAMI reads the identity of the sender's AMF, from which a UDM learns which network serves a subscriber.
func readGUAMI(r *Request, value []byte) error {
	values, err := members(value, "plmnId", "amfId")
	if err != nil {
		return err
	}
	return readFrom(r, values[0])
}

// readBackupAMFs reads the AMFs that a UDM notifies if the registered one fails.
func readBackupAMFs(r *Request, value []byte) error {
	var amfs [][][]byte
	var guamis [][]byte
	err := appendEach(&amfs, value, func(item []byte) ([][]byte, error) {
		return members(item, "backupAmf", "guamiList")
	})
	if err != nil {
		return err
	}
	for _, amf := range amfs {
		if err := readFromName(r, amf[0]); err != nil {
			return err
		}
		if amf[1] != nil {
			if err := appendEach(&guamis, amf[1], func(item []byte) ([]byte, error) { return item, nil }); err != nil {
				return err
			}
		}
	}
	for _, guami := range guamis {
		if err := readGUAMI(r, guami); err != nil {
			return err
		}
	}
	return nil
}

func readTokenSlices(r *Request, value []byte) error {
	return appendEach(&r.TokenSlices, value, sliceOf)
}

func readCapabilities(r *Request, value []byte) error {
	return appendEach(&r.capabilities, value, parseString)
}

// readFromName reads a host name, or a serving network name such as "5G:mnc001.mcc001.3gppnetwork.org".
func readFromName(r *Request, value []byte) error {
	name, err := textOf(value)
	if err != nil {
		return err
	}
	r.From.Networks = append(r.From.Networks, NetworkOf(strings.TrimPrefix(name, "5G:")))
	return nil
}

func readSender(r *Request, value []byte) error {
	var err error
	if r.Sender, err = parseString(value); err != nil || len(r.Sender) > 253 {
		return errors.New("it is not a host name")
	}
	return readFromName(r, value)
}

func readPLMNSlices(r *Request, value []byte) error {
	var lists [][][]byte
	err := appendEach(&lists, value, func(item []byte) ([][]byte, error) {
		return members(item, "plmnId", "sNssaiList")
	})
	if err != nil {
		return err
	}
	for _, list := range lists {
		if err := readSlices(r, list[1]); err != nil {
			return err
		}
	}
	return nil
}

// appendEach parses the items of an array, or else a single value.
func appendEach[T any](list *[]T, value []byte, parse func([]byte) (T, error)) (err error) {
	items := []element{{value: value}}
	if startsWith(value, '[') {
		if items, err = parseJSON(value); err != nil {
			return err
		}
	}
	for _, item := range items {
		v, err := parse(item.value)
		if err != nil {
			return err
		}
		*list = append(*list, v)
	}
	return nil
}

// members returns the values of an object's members in the order of names, with nil for an absent one. It refuses any
// other member: wildcardSd, sdRanges and nid would change what the object means.
func members(object []byte, names ...string) ([][]byte, error) {
	elements, err := parseObject(object)
	if err != nil {
		return nil, err
	}
	values := make([][]byte, len(names))
	for _, e := range elements {
		i := slices.Index(names, e.name)
		if i < 0 {
			return nil, fmt.Errorf("only the members %s are supported", strings.Join(names, " and "))
		}
		values[i] = e.value
	}
	return values, nil
}

// plmnOf parses a PlmnId (3GPP TS 29.571 clause 5.4.4.3).
func plmnOf(object []byte) (PLMN, error) {
	values, err := members(object, "mcc", "mnc")
	if err != nil {
		return "", err
	}
	if values[0] == nil || values[1] == nil {
		return "", errors.New("mcc or mnc is missing")
	}
	mcc, errMCC := parseString(values[0])
	mnc, errMNC := parseString(values[1])
	if errMCC != nil || errMNC != nil {
		return "", errors.New("mcc and mnc must be strings of digits")
	}
	return ParsePLMN(mcc + "-" + mnc)
}

// sliceOf parses an Snssai (3GPP TS 29.571 clause 5.4.4.2).
func sliceOf(object []byte) (Slice, error) {
	values, err := members(object, "sst", "sd")
	if err != nil {
		return "", err
	}
	text := string(values[0])
	if !digits(text) {
		return "", errors.New("sst must be an integer")
	}
	if values[1] != nil {
		sd, err := parseString(values[1])
		if err != nil {
			return "", err
		}
		text += "-" + sd
	}
	return ParseSlice(text)
}
