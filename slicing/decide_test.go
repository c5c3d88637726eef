package slicing

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/mirror"
	"github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/reason"
)

func TestContract(t *testing.T) {
	results, err := contract.RunTests("slicing.star", []byte(Source))
	if err != nil || len(results) == 0 {
		t.Fatalf("%d tests: %v", len(results), err)
	}
	for _, r := range results {
		if r.Failure != "" {
			t.Errorf("%s: %s", r.Name, r.Failure)
		}
	}
}

// A border is PLMN 001-02 with a peer from 001-01. The first link has the slice 1-00000a, and the second the slice 2.
type border struct {
	View
	peer        Peer
	certificate *mirror.Certificate
	outbound    bool
}

func (b *border) Lookup(ledger.Hash) (*mirror.Certificate, error) { return b.certificate, nil }

func newBorder(now time.Time) *border {
	ca := []*x509.Certificate{{NotAfter: now.Add(time.Hour)}}
	b := &border{peer: Peer{Networks: []Network{"001-001"}, SEPP: true},
		certificate: &mirror.Certificate{CA: ledger.Hash{1}, Status: ledger.Good, NotAfter: now.Add(time.Hour)}}
	b.View = View{Local: []PLMN{"001-02"}, AsOf: now, MaxAge: time.Hour, Certificates: b,
		Anchors: []*Anchor{{"001-01", "a", ledger.Hash{1}, ca}, {"001-03", "c", ledger.Hash{3}, ca}}}
	for _, slice := range []Slice{"1-00000a", "2"} {
		b.Links = append(b.Links, &Link{Visited: Party{"001-01", "a"}, Home: Party{"001-02", "b"}, Terms: new(DefaultTerms("001-01", "001-02", slice))})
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
		b.peer.Networks, b.Anchors[1] = []Network{"001-001", "001-003"}, &Anchor{"001-03", "a", ledger.Hash{1}, b.Anchors[0].Chain}
	}
	twoLocal := func(b *border) { b.Local = append(b.Local, "001-04") }
	const (
		auth   = "/nausf-auth/v1/ue-authentications"
		target = HeaderTarget + ": https://nf.5gc.mnc002.mcc001.3gppnetwork.org"
	)
	const n32c = "/n32c-handshake/v1/exchange-capability"
	create, release := message{sessions, asJSON, video}, message{sessions + "/5/release", bearer(`{"producerSnssaiList":[{"sst":1,"sd":"00000a"}]}`), ""}
	for name, c := range map[string]struct {
		change  func(*border)
		m       message
		verdict Verdict
		code    reason.Code
	}{
		"linked slice":            {nil, create, Allow, 0},
		"no SD is no wildcard":    {nil, message{sessions, asJSON, `{"sNssai":{"sst":2,"sd":"000001"}}`}, Refuse, reason.SliceNotLinked},
		"slices of two links":     {nil, message{sessions, asJSON + "\n" + bearer(`{"producerSnssaiList":[{"sst":2}]}`), video}, Refuse, reason.SliceNotLinked},
		"slice only in token":     {nil, message{sessions, bearer(`{"producerSnssaiList":[{"sst":2}]}`), ""}, Refuse, reason.SliceMissing},
		"no slice needed":         {nil, message{"/nausf-auth/v1/ue-authentications", "", ""}, Allow, 0},
		"longer API name":         {nil, message{"/nausf-authx/v1", "", ""}, Refuse, reason.PathNotLinked},
		"wrong direction":         {nil, message{"/namf-callback/v1/x", "", ""}, Refuse, reason.PathNotLinked},
		"callback":                {func(b *border) { b.outbound = true }, message{"/namf-callback/v1/x", "", ""}, Allow, 0},
		"another's token":         {nil, message{sessions, asJSON + "\n" + bearer(`{"consumerPlmnId":`+plmn03+`}`), video}, Refuse, reason.WrongPLMN},
		"padded MNC":              {nil, message{sessions, asJSON + "\n" + HeaderOrigin + ": 001-001", video}, Refuse, reason.WrongPLMN},
		"transit":                 {nil, message{sessions, asJSON + "\n" + HeaderTarget + ": https://smf.5gc.mnc003.mcc001.3gppnetwork.org", video}, Refuse, reason.WrongPLMN},
		"another's N32-c":         {nil, message{n32c, asJSON, `{"plmnIdList":[` + plmn03 + `]}`}, Refuse, reason.WrongPLMN},
		"slice only in query":     {nil, message{sessions + `?snssais={"sst":2}`, asJSON, "{}"}, Refuse, reason.SliceMissing},
		"slice in other member":   {nil, message{sessions, asJSON, `{"singleNssai":{"sst":2}}`}, Refuse, reason.SliceMissing},
		"JSON token: slice":       {nil, message{"/oauth2/token", asJSON, `{"targetSnssaiList":[{"sst":9}]}`}, Refuse, reason.SliceNotLinked},
		"JSON token: PLMN":        {nil, message{"/oauth2/token", asJSON, `{"requesterPlmn":` + plmn03 + `}`}, Refuse, reason.WrongPLMN},
		"delegated: slice":        {nil, message{auth, `3gpp-Sbi-Discovery-snssais: %5B{"sst":9}%5D`, ""}, Refuse, reason.SliceNotLinked},
		"delegated: PLMN":         {nil, message{auth, "3gpp-Sbi-Discovery-requester-plmn-list: [" + plmn03 + "]", ""}, Refuse, reason.WrongPLMN},
		"own AMF":                 {nil, message{"/nudm-uecm/v1/x", asJSON, `{"guami":{"amfId":"cafe00","plmnId":` + plmn01 + `}}`}, Allow, 0},
		"another's AMF":           {nil, message{"/nudm-uecm/v1/x", asJSON, `{"guami":{"plmnId":` + plmn03 + `}}`}, Refuse, reason.WrongPLMN},
		"two networks in a name":  {nil, message{auth, asJSON, `{"servingNetworkName":"5G:mnc003.mcc001.3gppnetwork.org.mnc001.mcc001.3gppnetwork.org"}`}, Refuse, reason.WrongPLMN},
		"path in the target":      {nil, message{"/nnrf-disc", target + "/nnrf-nfm/v1/nf-instances", ""}, Refuse, reason.PathNotLinked},
		"N32-c below a path":      {nil, message{"/n32c-handshake", target + "/nnrf-nfm/v1/nf-instances", ""}, Refuse, reason.PathNotLinked},
		"agreed prefix":           {func(b *border) { b.Links[0].Terms.ToHome = []string{"/nausf-auth", "/a/nausf-auth"} }, message{auth, target + "/a", ""}, Allow, 0},
		"unlinked by name":        {twoPLMNs, message{auth, asJSON, `{"servingNetworkName":"5G:mnc003.mcc001.3gppnetwork.org"}`}, Refuse, reason.LinkStopped},
		"unlinked own PLMN":       {twoLocal, message{auth, strings.Replace(target, "mnc002", "mnc004", 1), ""}, Refuse, reason.PathNotLinked},
		"shared own SEPP":         {twoLocal, message{"https://sepp.5gc.mnc004.mcc001.3gppnetwork.org" + auth, target, ""}, Allow, 0},
		"draining: false release": {end(time.Second, 2), message{sessions + "/5/modify" + sessions + "/5/release", "", ""}, Refuse, reason.LinkStopped},
		"not a SEPP":              {func(b *border) { b.peer.SEPP = false }, create, Abort, reason.NotSEPP},
		"unpublished":             {func(b *border) { b.certificate = nil }, create, Abort, reason.SEPPNotGood},
		"suspended":               {func(b *border) { b.certificate.Status = ledger.Suspended }, create, Abort, reason.SEPPNotGood},
		"expired":                 {func(b *border) { b.certificate.NotAfter = now.Add(-1) }, create, Abort, reason.SEPPNotGood},
		"another's anchor":        {func(b *border) { b.certificate.CA = ledger.Hash{3} }, create, Abort, reason.NoAnchor},
		"two anchors":             {func(b *border) { b.peer.Networks = []Network{"001-001", "001-003"} }, create, Abort, reason.NoAnchor},
		"two PLMNs":               {twoPLMNs, create, Allow, 0},
		"the unlinked of two":     {twoPLMNs, message{sessions, asJSON + "\n" + HeaderOrigin + ": 001-03", video}, Refuse, reason.LinkStopped},
		"new owner":               {func(b *border) { b.Anchors[0].Organisation = "d" }, create, Disconnect, reason.NoLink},
		"stale":                   {func(b *border) { b.AsOf = now.Add(-2 * time.Hour) }, create, Refuse, reason.SliceViewStale},
		"not begun":               {func(b *border) { b.Links[0].Terms.Start = now.Add(1) }, create, Refuse, reason.SliceNotLinked},
		"end date":                {func(b *border) { b.Links[0].Terms.End = now }, create, Refuse, reason.SliceNotLinked},
		"one ended":               {end(time.Minute, 1), create, Refuse, reason.SliceNotLinked},
		"one ended: release":      {end(time.Minute, 1), release, Allow, 0},
		"draining":                {end(time.Second, 2), create, Refuse, reason.LinkStopped},
		"draining: release":       {end(time.Second, 2), release, Allow, 0},
		"draining: NONE":          {end(time.Second, 2), message{n32c, asJSON, `{"supportedSecCapabilityList":["NONE"]}`}, Allow, 0},
		"draining: TLS":           {end(time.Second, 2), message{n32c, asJSON, `{"supportedSecCapabilityList":["TLS"]}`}, Refuse, reason.LinkStopped},
		"drained":                 {end(time.Minute, 2), release, Disconnect, reason.LinkStopped},
	} {
		b := newBorder(now)
		if c.change != nil {
			c.change(b)
		}
		r, err := c.m.parse()
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		r.Outbound = b.outbound
		if d := Decide(NewView(b.View), &b.peer, r, now); d.Verdict != c.verdict || d.Code != c.code {
			t.Errorf("%s: %s (%v), want %s (%s)", name, d.Verdict, d.Err(), c.verdict, c.code)
		}
	}
}

func TestAnchorMustBeACA(t *testing.T) {
	err := new(Orchestrator).Anchor(t.Context(), "001-01", []*x509.Certificate{{}})
	if code, _ := reason.CodeOf(err); code != reason.AnchorInvalid {
		t.Errorf("got %v, want anchor-invalid", err)
	}
}
