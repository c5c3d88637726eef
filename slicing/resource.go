package slicing

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"
)

// A Resource is a PDU session, a subscription, a registration or an authentication that a visited network has created
// in a home network. Later requests for it name no slice, so the gate records what it belongs to.
type Resource struct {
	Partner Network `json:"partner"`
	Slices  []Slice `json:"slices,omitempty"`
	Session bool    `json:"session,omitempty"` // it is a PDU session
	Brief   bool    `json:"brief,omitempty"`   // it is an authentication, which the visited network need not release
}

// Address returns the form of a URL by which resources and callbacks are compared. It has no scheme and no query.
func Address(u *url.URL) string {
	host := strings.TrimSuffix(strings.ToLower(u.Hostname()), ".")
	if port := u.Port(); port != "" && port != "80" && port != "443" {
		host += ":" + port
	}
	return host + u.Path
}

// Creates returns the Resource that a Creation asks for.
func (r *Request) Creates(partner Network) Resource {
	// the sender must not choose the size of a record
	distinct := slices.Compact(slices.Sorted(slices.Values(r.Slices)))
	return Resource{
		Partner: partner,
		Slices:  distinct,
		Session: r.Path == sessionsPath,
		Brief:   r.Path == authenticationsPath,
	}
}

// SessionName returns the subscriber and the id of the PDU session that the request creates, or "". An SMF drops the
// session that had the same name before (3GPP TS 29.502 clause 5.2.2.7.1).
func (r *Request) SessionName() string {
	if r.Path != sessionsPath || r.supi == "" {
		return ""
	}
	return fmt.Sprint(r.supi, " ", r.sessionID)
}

// SMFOf returns the NF instance id that an SMF gives for itself in a message about a PDU session, and its recovery time
// in Unix nanoseconds (3GPP TS 29.502 clauses 6.1.6.2.9 to 6.1.6.2.11). Each is zero if the message lacks it.
func SMFOf(h http.Header, body []byte) (id string, started int64) {
	var m struct{ VsmfID, IsmfID, HSmfInstanceID, SmfInstanceID, RecoveryTime string }
	document, _ := documentOf(h.Get("Content-Type"), body)
	_ = json.Unmarshal(document, &m) // Filter and ParseRequest refuse a malformed message.
	if t, err := time.Parse(time.RFC3339, m.RecoveryTime); err == nil {
		started = t.UnixNano()
	}
	return cmp.Or(m.VsmfID, m.IsmfID, m.HSmfInstanceID, m.SmfInstanceID), started
}

// ResourceAddress returns the address of the Resource that a Use or a Release is for.
func (r *Request) ResourceAddress() string {
	// the last segment names the action
	if r.method == http.MethodPost || strings.HasPrefix(r.Path, authenticationsPath) {
		return path.Dir(Address(&r.URL))
	}
	return Address(&r.URL)
}

// CallbackAddress returns the address that a Resource must have among its callbacks if the request is to be one. It
// returns "" if the request cannot be a callback.
func (r *Request) CallbackAddress() string {
	if r.method != http.MethodPost || r.operation.kind != Unknown && r.operation.kind != Use {
		return ""
	}
	return callbackAddress(r.URL)
}

// callbackAddress leaves out the actions that a home SMF appends (3GPP TS 29.502 clauses 5.2.2.8 and 5.2.2.13).
func callbackAddress(u url.URL) string {
	u.Path = strings.TrimSuffix(strings.TrimSuffix(u.Path, "/modify"), "/transfer-mt-data")
	return Address(&u) + "?" + u.RawQuery
}

// AttachCallback makes the request a callback of a resource. A notification that a PDU session has ended is a Release.
func (r *Request) AttachCallback(resource *Resource) {
	r.Resource = resource
	r.Callback = true
	r.Kind = Use
	if resource.Session && r.Released() {
		r.Kind = Release
	}
}

// Released reports whether the request has the form of a notification that a PDU session has ended (3GPP TS 29.502
// clause 5.2.2.10).
func (r *Request) Released() bool {
	return r.released && r.CallbackAddress() == Address(&r.URL)+"?"+r.URL.RawQuery
}

// closing reports whether the request ends something, so that it passes after its link has stopped. Either side starts
// the release of a PDU session by an update (3GPP TS 29.502 clause 5.2.2.8).
func (r *Request) closing() bool {
	return r.Kind == Release || r.Kind == Teardown ||
		r.releasing && r.Resource != nil && r.Resource.Session && strings.HasSuffix(r.Path, "/modify")
}

// RemoveRouting removes all headers but those that are known not to change what the receiver acts on.
func (r *Request) RemoveRouting(h http.Header) {
	discovers := r.delegated && r.Resource == nil
	maps.DeleteFunc(h, func(name string, _ []string) bool {
		return !passedHeaders[name] && !(discovers && strings.HasPrefix(name, headerDiscovery))
	})
}
