package slicing

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// These lists name members of the answers and notifications of the operations, after the same OpenAPI files.
var (
	// An object is about the slices in these members. It is removed if one of them has no linked slice left.
	defining = []string{"sNssai", "singleNssai", "sNssais", "sNssaiList", "snssaiList", "perPlmnSnssaiList", "nssais",
		"sNssaiSmfInfoList", "sNssaiUpfInfoList", "sNssaiInfoList", "smfInfo", "smfInfoList", "upfInfo", "upfInfoList",
		"nfServices", "nfServiceList", "nfProfile", "completeNfProfile", "profileChanges", "notifyItems", "changes",
		"newValue", "access_token"}
	// These lists are mandatory, so they stay even if they become empty.
	mandatory = []string{"nfInstances", "defaultSingleNssais"}
	// These maps have S-NSSAIs as their keys.
	keyed = []string{"subscribedSnssaiInfos", "sharedSnssaiInfos", "additionalSnssaiData"}
	// These members tell of other slices in a way that cannot be attributed. They are always removed.
	opaque = []string{"wildcardSd", "sdRanges", "nsiList", "nrfInfo", "nfInstanceList", "numNfInstComplete", "searchId",
		"ladnServiceAreas", "sharedDnnConfigurations", "origValue"}
	// These members, in lower case, say where a function is reached.
	hosts = []string{
		"fqdn", "interplmnfqdn", "apiprefix", "href", "nfinstanceuri", "nrfid", "nrfnfmgturi", "nrfaccesstokenuri",
	}
	// A change at such a JSON pointer cannot be attributed, because it selects its slice by a position or a key.
	insideSlice = regexp.MustCompile(`/[0-9]+(-[0-9A-Fa-f]{6})?(/|$)|/(sst|sd)$|/(smfInfoList|upfInfoList|nfServiceList)/`)
)

// Filter returns the body of an answer or a callback without what it says about slices that are not linked. It also
// removes the profiles of functions that no operation reaches, and load reports about slices from the header (3GPP TS
// 29.500 clauses 5.2.3.2.9 and 5.2.3.2.10). It fails if it cannot read the body, or if nothing of it is left.
//
// If a partner wrote the body as a home network, home has its networks. Filter then also removes the functions that
// claim to be in any other, so that the visited NRF does not cache them.
func Filter(h http.Header, body []byte, home []Network, linked func(Slice) bool) ([]byte, error) {
	for _, name := range []string{"3gpp-Sbi-Oci", "3gpp-Sbi-Lci"} {
		if slices.ContainsFunc(h[name], func(value string) bool {
			return strings.Contains(strings.ToUpper(value), "NSSAI")
		}) {
			delete(h, name)
		}
	}
	if len(body) == 0 {
		return body, nil
	}
	if err := checkEncoding(h); err != nil {
		return nil, err
	}
	document, err := documentOf(h.Get("Content-Type"), body)
	if err != nil {
		return nil, err
	}
	if home != nil { // The receiver must read the members that the filter reads.
		if _, err := parseJSON(document); err != nil {
			return nil, err
		}
	}
	var value any
	decoder := json.NewDecoder(bytes.NewReader(document))
	decoder.UseNumber()
	if decoder.Decode(&value) != nil || len(bytes.TrimSpace(document[decoder.InputOffset():])) > 0 {
		return nil, errors.New("the JSON is malformed")
	}
	f := filter{linked: linked, home: home}
	value, _ = f.prune("", value)
	if value == nil {
		return nil, errors.New("it is about a slice without a link")
	}
	if !f.changed {
		return body, nil
	}
	pruned, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	return bytes.Replace(body, document, pruned, 1), nil
}

type filter struct {
	linked  func(Slice) bool
	home    []Network
	changed bool
}

// prune returns what is left of the value of a member, and whether its parent should keep it. The result is an empty
// array or object if all its elements were removed, and nil if the value itself is about a slice without a link.
func (f *filter) prune(name string, value any) (_ any, keep bool) {
	switch v := value.(type) {
	case map[string]any:
		return f.object(name, v)
	case []any:
		kept := v[:0]
		for _, item := range v {
			if item, keep := f.prune("", item); keep && !f.foreignPLMN(name, item) {
				kept = append(kept, item)
			}
		}
		f.changed = f.changed || len(kept) < len(v)
		return kept, len(kept) > 0 || len(v) == 0
	case string:
		var token Request
		if name == "access_token" && (token.parseToken("Bearer "+v) != nil ||
			slices.ContainsFunc(token.TokenSlices, func(s Slice) bool { return !f.linked(s) })) {
			return nil, false
		}
	}
	return value, true
}

func (f *filter) object(name string, object map[string]any) (_ any, keep bool) {
	if value, ok := object["sst"]; ok {
		sst, _ := value.(json.Number)
		if sd, ok := object["sd"].(string); ok {
			sst += json.Number("-" + sd)
		}
		if !f.names(string(sst)) {
			return nil, false
		}
	}
	if nfType, ok := object["nfType"].(string); ok && !reachable(nfType) {
		return nil, false
	}
	// A ChangeItem (3GPP TS 29.571 clause 5.2.4.8) has the new value of the member at the end of its path.
	pointer, _ := object["path"].(string)
	from, _ := object["from"].(string)
	if object["op"] != nil && (insideSlice.MatchString(pointer) || insideSlice.MatchString(from) ||
		slices.Contains(opaque, path.Base(pointer))) {
		return nil, false
	}
	before := len(object)
	for member, value := range object {
		as := member
		if member == "newValue" {
			as = path.Base(pointer)
		}
		keep = !slices.Contains(opaque, member) && (!slices.Contains(keyed, name) || f.names(member))
		if keep {
			object[member], keep = f.prune(as, value)
		}
		switch {
		case f.foreignHost(as, value):
			return nil, false
		case keep || slices.Contains(mandatory, member):
		case slices.Contains(defining, member) || fold(as) == "plmnlist":
			return nil, false
		default:
			delete(object, member)
			f.changed = true
		}
	}
	return object, len(object) > 0 || before == 0
}

// names reports whether text is a linked S-NSSAI.
func (f *filter) names(text string) bool {
	slice, err := ParseSlice(text)
	return err == nil && f.linked(slice)
}

// foreignHost reports whether a member places a function in a 3GPP domain that is not the home network's.
func (f *filter) foreignHost(member string, value any) bool {
	host, _ := value.(string)
	if f.home == nil || !strings.Contains(strings.ToLower(host), "3gppnetwork") ||
		!slices.Contains(hosts, fold(member)) {
		return false
	}
	if u, err := url.Parse(host); err == nil && u.Host != "" && u.User == nil {
		host = u.Hostname()
	}
	return !slices.Contains(f.home, NetworkOf(host))
}

// foreignPLMN reports whether an item of a list says that a function belongs to another network than the home network.
func (f *filter) foreignPLMN(list string, item any) bool {
	if f.home == nil || fold(list) != "plmnlist" {
		return false
	}
	object, _ := item.(map[string]any)
	return !slices.Contains(f.home, PLMN(fmt.Sprint(object["mcc"], "-", object["mnc"])).Network())
}
