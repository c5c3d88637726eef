package slicing

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A border is PLMN 001-02 with a peer from 001-01. The first link has the slice 1-00000a, and the second the slice 2.
type border struct {
	View
	peer        Peer
	certificate *mirror.Certificate
	outbound    bool
	resource    *Resource // what the gate finds for a request that needs it
	callback    bool
}

func (b *border) Lookup(ledger.Hash) (*mirror.Certificate, error) { return b.certificate, nil }

func newBorder(now time.Time) *border {
	ca := []*x509.Certificate{{NotAfter: now.Add(time.Hour)}}
	b := &border{peer: Peer{Networks: []Network{"001-001"}, SEPP: true},
		certificate: &mirror.Certificate{CA: ledger.Hash{1}, Status: ledger.Good, NotAfter: now.Add(time.Hour)}}
	b.resource = &Resource{Partner: "001-001", Slices: []Slice{"1-00000a"}, Session: true}
	b.View = View{Local: []PLMN{"001-02"}, AsOf: now, MaxAge: time.Hour, Certificates: b,
		Anchors: []*Anchor{{"001-01", "a", ledger.Hash{1}, ca}, {"001-03", "c", ledger.Hash{3}, ca}}}
	for _, slice := range []Slice{"1-00000a", "2"} {
		b.Links = append(b.Links, &Link{
			Visited: Party{"001-01", "a"},
			Home:    Party{"001-02", "b"},
			Terms:   new(DefaultTerms("001-01", "001-02", slice)),
		})
	}
	return b
}

func TestDecide(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	end := func(ago time.Duration, links int) func(*border) {
		return func(b *border) {
			for _, l := range b.Links[:links] {
				l.Ended, l.Stopped = true, now.Add(-ago)
			}
		}
	}
	twoPLMNs := func(b *border) {
		b.peer.Networks, b.Anchors[1] = []Network{"001-001", "001-003"}, &Anchor{"001-03", "a", ledger.Hash{1},
			b.Anchors[0].Chain}
	}
	twoLocal := func(b *border) { b.Local = append(b.Local, "001-04") }
	const (
		auth   = "/nausf-auth/v1/ue-authentications"
		target = HeaderTarget + ": https://nf.5gc.mnc002.mcc001.3gppnetwork.org"
	)
	const (
		search    = "GET /nnrf-disc/v1/nf-instances?"
		selection = "GET /nnssf-nsselection/v2/network-slice-information?"
		subscribe = "/nnrf-nfm/v1/subscriptions"
		forTwo    = `slice-info-request-for-pdu-session={"sNssai":{"sst":2}}`
	)
	callback := func(ended int) func(*border) {
		return func(b *border) { b.outbound, b.callback = true, true; end(time.Second, ended)(b) }
	}
	const n32c = "/n32c-handshake/v1/exchange-capability"
	create := message{sessions, asJSON, video}
	release := message{sessions + "/5/release", bearer(`{"producerSnssaiList":[{"sst":1,"sd":"00000a"}]}`), ""}
	for name, c := range map[string]struct {
		change  func(*border)
		m       message
		verdict Verdict
		code    reason.Code
	}{
		"linked slice": {nil, create, Allow, 0},
		"no SD is no wildcard": {nil, message{sessions, asJSON, `{"sNssai":{"sst":2,"sd":"000001"}}`}, Refuse,
			reason.SliceNotLinked},
		"slices of two links": {nil,
			message{sessions, asJSON + "\n" + bearer(`{"producerSnssaiList":[{"sst":2}]}`), video}, Refuse,
			reason.SliceNotLinked},
		"slice only in token": {nil, message{sessions, bearer(`{"producerSnssaiList":[{"sst":2}]}`), ""},
			Refuse, reason.SliceMissing},
		"no slice needed": {nil, message{"/nausf-auth/v1/ue-authentications", "", ""}, Allow, 0},
		"longer API name": {nil, message{"/nausf-authx/v1/ue-authentications", "", ""}, Refuse,
			reason.OperationUnknown},
		"path outside the terms": {func(b *border) {
			b.Links = b.Links[:1]
			b.Links[0].Terms.ToHome = []string{"/nausf"}
		}, message{auth, "", ""}, Refuse, reason.PathNotLinked},
		"other method": {nil, message{"DELETE " + sessions, asJSON, video}, Refuse,
			reason.OperationUnknown},
		"other case": {nil, message{"/nsmf-pdusession/v1/PDU-Sessions", asJSON, video}, Refuse,
			reason.OperationUnknown},
		"longer path": {nil, message{sessions + "/5/modify/x", "", ""}, Refuse,
			reason.OperationUnknown},
		"SM context": {nil, message{"/nsmf-pdusession/v1/sm-contexts", asJSON, video}, Refuse,
			reason.OperationUnknown},
		"all profiles": {nil, message{"GET /nnrf-nfm/v1/nf-instances", "", ""}, Refuse,
			reason.OperationUnknown},
		"stored search": {nil, message{"GET /nnrf-disc/v1/searches/1/complete", "", ""}, Refuse,
			reason.OperationUnknown},
		"search: linked": {nil, message{search + `target-nf-type=SMF&snssais=[{"sst":2}]`, "", ""},
			Allow, 0},
		"search: shared function": {nil, message{search + "target-nf-type=AUSF", "", ""}, Allow, 0},
		"search: no slice": {nil, message{search + "target-nf-type=SMF", "", ""}, Refuse,
			reason.SliceMissing},
		"search: empty list": {nil, message{search + "target-nf-type=SMF&snssais=[]", "", ""}, Refuse,
			reason.SliceMissing},
		"search: slice in a header": {nil, message{search + "target-nf-type=SMF",
			`3gpp-Sbi-Discovery-snssais: [{"sst":2}]`, ""}, Refuse, reason.SliceMissing},
		"search: complex query": {nil, message{search + "target-nf-type=UDM&complex-query={}", "", ""}, Refuse,
			reason.OperationUnknown},
		"search: slice instance": {nil, message{search + "target-nf-type=UDM&nsi-list=7", "", ""}, Refuse,
			reason.OperationUnknown},
		"search: foreign NRF": {nil,
			message{search + "target-nf-type=UDM&hnrf-uri=http://10.0.0.1/x", "", ""}, Refuse, reason.WrongPLMN},
		"selection: linked": {nil, message{selection + forTwo, "", ""}, Allow, 0},
		"selection: unlinked": {nil, message{selection + strings.Replace(forTwo, "2", "9", 1), "", ""},
			Refuse, reason.SliceNotLinked},
		"selection: second parameter": {nil, message{selection + forTwo + `&snssai={"sst":9}`, "", ""}, Refuse,
			reason.SliceNotLinked},
		"selection: registration": {nil, message{selection + forTwo + "&slice-info-request-for-registration={}",
			"", ""}, Refuse, reason.OperationUnknown},
		"token: shared services": {nil, message{"/oauth2/token", asForm, "scope=nudm-sdm+nudm-sdm:nssai:read"},
			Allow, 0},
		"token: no slice": {nil, message{"/oauth2/token", asForm, "scope=nudm-sdm+nsmf-pdusession"},
			Refuse, reason.SliceMissing},
		"token: escaped space": {nil, message{"/oauth2/token", asJSON,
			`{"scope":"nudm-sdm:a\u0020nsmf-pdusession"}`}, Refuse, reason.SliceMissing},
		"token: scope in the query": {nil,
			message{"/oauth2/token?scope=nudm-sdm", asForm, "scope=nsmf-pdusession"}, Refuse, reason.OperationUnknown},
		"subscription: linked": {nil, message{subscribe, asJSON, `{"subscrCond":{"snssaiList":[{"sst":2}]}}`},
			Allow, 0},
		"subscription: unlinked": {nil, message{subscribe, asJSON, `{"subscrCond":{"snssaiList":[{"sst":9}]}}`},
			Refuse, reason.SliceNotLinked},
		"subscription: all SMFs": {nil, message{subscribe, asJSON, `{"subscrCond":{"nfType":"SMF"}}`}, Refuse,
			reason.SliceMissing},
		"subscription: two conditions": {nil, message{subscribe, asJSON,
			`{"subscrCond":{"snssaiList":[{"sst":2}],"nfType":"SMF"}}`}, Refuse, reason.SliceMissing},
		"subscription: prolonged": {nil, message{"PATCH " + subscribe + "/1", asJSON,
			`[{"op":"replace","path":"/validityTime","value":""}]`}, Allow, 0},
		"subscription: widened": {nil, message{"PATCH " + subscribe + "/1", asJSON,
			`[{"op":"remove","path":"/subscrCond"}]`}, Refuse, reason.OperationUnknown},
		"delegated: no slice": {nil, message{auth, "3gpp-Sbi-Discovery-target-nf-type: SMF", ""}, Refuse,
			reason.SliceMissing},
		"delegated: shared function": {nil, message{auth, "3gpp-Sbi-Discovery-target-nf-type: AUSF", ""}, Allow, 0},
		"callback into the home network": {nil,
			message{sessions, asJSON,
				`{"sNssai":{"sst":2},"vsmfPduSessionUri":"http://udr.5gc.mnc002.mcc001.3gppnetwork.org/x"}`}, Refuse,
			reason.WrongPLMN},
		"unknown session": {func(b *border) { b.resource = nil },
			message{sessions + "/5/release", "", ""}, Refuse, reason.ResourceUnknown},
		"another's session": {func(b *border) { b.resource.Partner = "001-003" },
			message{sessions + "/5/release", "", ""}, Refuse, reason.ResourceUnknown},
		"session moves to no link": {nil, message{sessions + "/5/modify", asJSON, `{"altSnssai":{"sst":9}}`},
			Refuse, reason.SliceNotLinked},
		"one ended: modify": {end(time.Minute, 1), message{sessions + "/5/modify", "", ""}, Refuse,
			reason.SliceNotLinked},
		"one ended: modify to release": {end(time.Minute, 1),
			message{sessions + "/5/modify", asJSON, `{"requestIndication":"UE_REQ_PDU_SES_REL"}`}, Allow, 0},
		"one ended: tunnel in a release": {end(time.Minute, 1), message{sessions + "/5/modify", asJSON,
			`{"requestIndication":"UE_REQ_PDU_SES_REL","vcnTunnelInfo":{}}`}, Refuse, reason.SliceNotLinked},
		"one ended: data as a release": {end(time.Minute, 1), message{sessions + "/5/transfer-mo-data", asJSON,
			`{"requestIndication":"UE_REQ_PDU_SES_REL"}`}, Refuse, reason.OperationUnknown},
		"one ended: callback": {callback(1), message{"/cb/modify", asJSON,
			`{"statusInfo":{"resourceStatus":"RELEASED"}}`}, Refuse, reason.SliceNotLinked},
		"draining: released": {callback(2),
			message{"/cb", asJSON, `{"statusInfo":{"resourceStatus":"RELEASED"}}`}, Allow, 0},
		"session in the visited network": {func(b *border) { b.outbound = true }, message{sessions, asJSON, video},
			Refuse, reason.PathNotLinked},
		"callback to the home network": {func(b *border) { b.callback = true }, message{"/cb", "", ""}, Refuse,
			reason.PathNotLinked},
		"callback": {callback(0), message{"/namf-callback/v1/x", "", ""}, Allow, 0},
		"another's token": {nil,
			message{sessions, asJSON + "\n" + bearer(`{"consumerPlmnId":`+plmn03+`}`), video}, Refuse,
			reason.WrongPLMN},
		"padded MNC": {nil, message{sessions, asJSON + "\n" + HeaderOrigin + ": 001-001", video},
			Refuse, reason.WrongPLMN},
		"transit": {nil,
			message{sessions, asJSON + "\n" + HeaderTarget + ": https://smf.5gc.mnc003.mcc001.3gppnetwork.org", video},
			Refuse, reason.WrongPLMN},
		"another's N32-c": {nil, message{n32c, asJSON, `{"plmnIdList":[` + plmn03 + `]}`}, Refuse,
			reason.WrongPLMN},
		"slice only in query": {nil, message{sessions + `?snssais={"sst":2}`, asJSON, "{}"}, Refuse,
			reason.OperationUnknown},
		"slice in other member": {nil, message{sessions, asJSON, `{"singleNssai":{"sst":2}}`}, Refuse,
			reason.OperationUnknown},
		"JSON token: slice": {nil, message{"/oauth2/token", asJSON,
			`{"scope":"nudm-sdm","targetSnssaiList":[{"sst":9}]}`}, Refuse, reason.SliceNotLinked},
		"JSON token: PLMN": {nil, message{"/oauth2/token", asJSON, `{"requesterPlmn":` + plmn03 + `}`},
			Refuse, reason.WrongPLMN},
		"delegated: slice": {nil, message{auth, `3gpp-Sbi-Discovery-snssais: %5B{"sst":9}%5D`, ""},
			Refuse, reason.SliceNotLinked},
		"delegated: PLMN": {nil,
			message{auth, "3gpp-Sbi-Discovery-requester-plmn-list: [" + plmn03 + "]", ""}, Refuse, reason.WrongPLMN},
		"own AMF": {nil, message{"PUT /nudm-uecm/v1/imsi-00102/registrations/amf-3gpp-access",
			asJSON, `{"guami":{"amfId":"cafe00","plmnId":` + plmn01 + `}}`}, Allow, 0},
		"another's AMF": {nil, message{"PUT /nudm-uecm/v1/imsi-00102/registrations/amf-3gpp-access",
			asJSON, `{"guami":{"plmnId":` + plmn03 + `}}`}, Refuse, reason.WrongPLMN},
		"two networks in a name": {nil,
			message{auth, asJSON,
				`{"servingNetworkName":"5G:mnc003.mcc001.3gppnetwork.org.mnc001.mcc001.3gppnetwork.org"}`}, Refuse,
			reason.WrongPLMN},
		"path in the target": {nil, message{auth, target + "/other", ""}, Refuse, reason.PathNotLinked},
		"API in the target": {nil, message{auth, target + sessions + "/5/modify", ""}, Refuse,
			reason.OperationUnknown},
		"N32-c below a path": {nil, message{n32c, target + "/nnrf-nfm/v1/nf-instances", ""}, Refuse,
			reason.OperationUnknown},
		"agreed prefix": {func(b *border) {
			b.Links[0].Terms.ToHome = []string{"/nausf-auth", "/a/nausf-auth"}
		}, message{auth, target + "/a", ""}, Allow, 0},
		"unlinked by name": {twoPLMNs,
			message{auth, asJSON, `{"servingNetworkName":"5G:mnc003.mcc001.3gppnetwork.org"}`}, Refuse,
			reason.LinkStopped},
		"unlinked own PLMN": {twoLocal, message{auth, strings.Replace(target, "mnc002", "mnc004", 1), ""},
			Refuse, reason.PathNotLinked},
		"shared own SEPP": {twoLocal,
			message{"https://sepp.5gc.mnc004.mcc001.3gppnetwork.org" + auth, target, ""}, Allow, 0},
		"draining: false release": {end(time.Second, 2),
			message{sessions + "/5/modify" + sessions + "/5/release", "", ""}, Refuse, reason.OperationUnknown},
		"not a SEPP":  {func(b *border) { b.peer.SEPP = false }, create, Abort, reason.NotSEPP},
		"unpublished": {func(b *border) { b.certificate = nil }, create, Abort, reason.SEPPNotGood},
		"suspended": {func(b *border) { b.certificate.Status = ledger.Suspended }, create, Abort,
			reason.SEPPNotGood},
		"expired": {func(b *border) { b.certificate.NotAfter = now.Add(-1) }, create, Abort,
			reason.SEPPNotGood},
		"another's anchor": {func(b *border) { b.certificate.CA = ledger.Hash{3} }, create, Abort,
			reason.NoAnchor},
		"two anchors": {func(b *border) { b.peer.Networks = []Network{"001-001", "001-003"} },
			create, Abort, reason.NoAnchor},
		"two PLMNs": {twoPLMNs, create, Allow, 0},
		"the unlinked of two": {twoPLMNs,
			message{sessions, asJSON + "\n" + HeaderOrigin + ": 001-03", video}, Refuse, reason.LinkStopped},
		"new owner": {func(b *border) { b.Anchors[0].Organisation = "d" }, create, Disconnect,
			reason.NoLink},
		"stale": {func(b *border) { b.AsOf = now.Add(-2 * time.Hour) }, create, Refuse,
			reason.SliceViewStale},
		"not begun": {func(b *border) { b.Links[0].Terms.Start = now.Add(1) }, create, Refuse,
			reason.SliceNotLinked},
		"end date": {func(b *border) { b.Links[0].Terms.End = now }, create, Refuse,
			reason.SliceNotLinked},
		"one ended":          {end(time.Minute, 1), create, Refuse, reason.SliceNotLinked},
		"one ended: release": {end(time.Minute, 1), release, Allow, 0},
		"draining":           {end(time.Second, 2), create, Refuse, reason.LinkStopped},
		"draining: release":  {end(time.Second, 2), release, Allow, 0},
		"draining: NONE": {end(time.Second, 2),
			message{n32c, asJSON, `{"supportedSecCapabilityList":["NONE"]}`}, Allow, 0},
		"draining: TLS": {end(time.Second, 2),
			message{n32c, asJSON, `{"supportedSecCapabilityList":["TLS"]}`}, Refuse, reason.LinkStopped},
		"drained": {end(time.Minute, 2), release, Disconnect, reason.LinkStopped},
	} {
		b := newBorder(now)
		if c.change != nil {
			c.change(b)
		}
		r, err := c.m.parse()
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if r.Outbound = b.outbound; b.callback {
			r.AttachCallback(b.resource)
		} else if r.Kind == Use || r.Kind == Release {
			r.Resource = b.resource
		}
		if d := Decide(NewView(b.View), &b.peer, r, now); d.Verdict != c.verdict || d.Code != c.code {
			t.Errorf("%s: %s (%v), want %s (%s)", name, d.Verdict, d.Err(), c.verdict, c.code)
		}
	}
}

func TestRepeatedSlicesAreRecordedOnce(t *testing.T) {
	r := Request{Slices: []Slice{"2", "1", "2", "1"}}
	if got := r.Creates("001-001").Slices; len(got) != 2 {
		t.Errorf("the record has the slices %v", got)
	}
}

func TestAnchorMustBeACA(t *testing.T) {
	err := new(Orchestrator).Anchor(t.Context(), "001-01", []*x509.Certificate{{}})
	if code, _ := reason.CodeOf(err); code != reason.AnchorInvalid {
		t.Errorf("got %v, want anchor-invalid", err)
	}
}
