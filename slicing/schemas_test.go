package slicing

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// TestIndirectSelection checks that no wildcard, parameter or URI selects what a path would not get. A case is a
// request line, and optionally a body or a header. The slice 2 is linked, and 9 is not.
func TestIndirectSelection(t *testing.T) {
	expand := strings.NewReplacer(
		"$SDM", "/nudm-sdm/v2/imsi-00102", "$UECM", "/nudm-uecm/v1/imsi-00102/registrations",
		"$SEARCH", "GET /nnrf-disc/v1/nf-instances", "$SESSIONS", sessions,
		"$HOME", "nf.5gc.mnc002.mcc001.3gppnetwork.org", "$OWN", "nf.5gc.mnc001.mcc001.3gppnetwork.org",
		"$2", `{"sst":2}`, "$9", `{"sst":9}`, "$P1", plmn01, "$P3", plmn03).Replace
	const monitor = `POST $SDM/sdm-subscriptions {"monitoredResourceUris":`
	for want, cases := range map[reason.Code][]string{
		reason.Accepted: {
			`GET $SDM?dataset-names=AM,SMF_SEL&plmn-id=$P1`,
			`GET $SDM?dataset-names=AM,SM&single-nssai=$2`,
			`GET /nudm-sdm/v2/nai-a@b.example/nssai`,
			monitor + `["imsi-00102/am-data","$SDM/nssai","https://$HOME$SDM/sms-data"],"plmnId":$P1}`,
			monitor + `["imsi-00102/sm-data"],"singleNssai":$2}`,
			`PUT $UECM/smf-registrations/5 {"singleNssai":$2,"plmnId":$P1}`,
			`PUT $UECM/amf-3gpp-access {"supi":"imsi-00102","backupAmfInfo":[{"backupAmf":"$OWN"}]}`,
			`$SEARCH?target-nf-type=UDM&service-names=nudm-sdm,nudm-uecm&requester-nf-instance-fqdn=$OWN`,
			`POST /nnrf-nfm/v1/subscriptions {"subscrCond":{"nfType":"UDM"},"plmnId":{"mcc":"001","mnc":"02"}}`,
			`GET $SDM/nssai 3gpp-Sbi-Discovery-Target-Nf-Type:UDM`,
		},
		reason.OperationUnknown: {
			`GET /nudm-sdm/v2/shared-data?shared-data-ids=1`,
			`GET /nudm-sdm/v2/shared-data/am-data`,
			`GET /nudm-sdm/v2/multiple-identifiers?dataset-names=AM`,
			`GET /nudm-sdm/v2/*/am-data`,
			`GET /nudm-sdm/v2/nai-*/am-data`,
			`GET /nudm-sdm/v2/imsi-00102,imsi-00103/am-data`,
			`POST /nudm-sdm/v2/anyUE/sdm-subscriptions {"monitoredResourceUris":["anyUE/am-data"]}`,
			`PUT $UECM/smf-registrations/all {"singleNssai":$2}`,
			`PUT $UECM/smf-registrations/5 {"singleNssai":$2,"wildcardInd":true}`,
			`PUT $UECM/amf-3gpp-access {"supi":"imsi-00103"}`,
			`GET $SDM`,
			`GET $SDM?dataset-names=`,
			`GET $SDM?dataset-names=AM,LCS_PRIVACY`,
			`GET $SDM/am-data?dataset-names=AM`,
			`GET $SDM/am-data?shared-data-ids=1`,
			`GET $SDM/am-data?adjacent-plmns=[$P3]`,
			`GET $SDM/am-data?fields=trace`,
			`GET $SDM/am-data {"dnn":"a"}`,
			`GET $SDM/am-data []`,
			`POST $SDM/sdm-subscriptions {}`,
			monitor + `["imsi-00102/am-data","imsi-00102/trace-data"]}`,
			monitor + `["imsi-00103/am-data"]}`,
			monitor + `["$SDM"]}`,
			monitor + `["/nudm-sdm/v2/shared-data"]}`,
			monitor + `["/nudr-dr/v2/subscription-data/imsi-00102/am-data"]}`,
			monitor + `["$SDM/am-data?plmn-id=x"]}`,
			monitor + `["$SDM/am-data"],"subscriptionId":"1"}`,
			`PATCH $SDM/sdm-subscriptions/1 {"monitoredResourceUris":["$SDM/lcs-privacy-data"]}`,
			`POST $SESSIONS {"sNssai":$2,"oldPduSessionRef":"https://$HOME$SESSIONS/7"}`,
			`POST $SESSIONS {"sNssai":$2,"pcfUeCallbackInfo":{"callbackUri":"https://$HOME/x"}}`,
			`POST $SESSIONS/5/release?all=true`,
			`POST /nausf-auth/v1/ue-authentications {"traceData":{}}`,
			`$SEARCH?snssais=[$2]`,
			`$SEARCH?snssais=[$2]&target-nf-type=UDR`,
			`$SEARCH?target-nf-type=UDM&service-names=nudm-ueau`,
			`$SEARCH?target-nf-type=UDM&complete-profile=true`,
			`POST /oauth2/token {"targetSnssaiList":[$2]}`,
			`POST /oauth2/token {"targetSnssaiList":[$2],"scope":"nudr-dr"}`,
			`POST /oauth2/token {"scope":"nudm-sdm","targetNfType":"UDR"}`,
			`PATCH /nnrf-nfm/v1/subscriptions/1 {"subscrCond":{"nfType":"UDM"}}`,
			`GET $SDM/nssai 3gpp-Sbi-Discovery-Complex-Query:x`,
		},
		reason.SliceMissing: {
			`GET $SDM?dataset-names=AM,SM`,
			monitor + `["imsi-00102/sm-data"]}`,
			`PATCH $SDM/sdm-subscriptions/1 {"monitoredResourceUris":["$SDM/sm-data"]}`,
			`$SEARCH?target-nf-type=SMF&service-names=nudm-sdm`,
			`POST /oauth2/token {"scope":"nsmf-pdusession","targetNfType":"UDM"}`,
		},
		reason.SliceNotLinked: {
			`GET $SDM?dataset-names=SM&single-nssai=$9`,
			monitor + `["imsi-00102/sm-data"],"singleNssai":$9}`,
		},
		reason.WrongPLMN: {
			`GET $SDM/am-data?plmn-id=$P3`,
			monitor + `["imsi-00102/am-data"],"plmnId":$P3}`,
			monitor + `["https://$OWN$SDM/am-data"]}`,
			`PUT $UECM/amf-3gpp-access {"amfEeSubscriptionId":"https://$HOME/x"}`,
			`PUT $UECM/amf-3gpp-access {"backupAmfInfo":[{"backupAmf":"$HOME"}]}`,
			`PUT $UECM/amf-3gpp-access {"backupAmfInfo":[{"backupAmf":"$OWN","guamiList":[{"plmnId":$P3}]}]}`,
			`PUT $UECM/smf-registrations/5 {"singleNssai":$2,"staleCheckCallbackUri":"https://$HOME/x"}`,
			`$SEARCH?target-nf-type=UDM&requester-nf-instance-fqdn=$HOME`,
			`POST /n32c-handshake/v1/exchange-capability {"senderN32fFqdn":"$HOME"}`,
		},
		reason.SBIMalformed: {
			monitor + `[]}`,
			monitor + `["imsi-00102/am-data/../trace-data"]}`,
			`GET $SDM?dataset-names=AM&dataset-names=SM`,
		},
	} {
		for _, text := range cases {
			if got := decideOn(expand(text)); got != want {
				t.Errorf("%s: got %s, want %s", text, got, want)
			}
		}
	}
}

// decideOn returns the reason of the decision on a case of TestIndirectSelection.
func decideOn(text string) reason.Code {
	fields := append(strings.Fields(text), "")
	m := message{fields[0] + " " + fields[1], asJSON, fields[2]}
	if strings.HasPrefix(m.body, "3gpp") {
		m.headers, m.body = m.body, ""
	}
	r, err := m.parse()
	if code, refused := reason.CodeOf(err); refused {
		return code
	}
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	b := newBorder(now)
	if r.Kind == Use || r.Kind == Release {
		r.Resource = b.resource
	}
	return Decide(NewView(b.View), &b.peer, r, now).Code
}

// TestWildcardsNeedARecord checks that a path with a free segment reaches only what the partner has created.
func TestWildcardsNeedARecord(t *testing.T) {
	for _, o := range operations {
		if strings.Contains(o.path, "*") && o.kind != Use && o.kind != Release {
			t.Errorf("%s %s passes without a record", o.method, o.path)
		}
	}
}

// TestSuspectNamesAreRead checks that the gate reads each allowed name that looks like a URI, a slice or a network.
func TestSuspectNamesAreRead(t *testing.T) {
	// The sender's own slices are not in the terms, and the others are flags or rates.
	harmless := names("requester-snssais requesterSnssaiList reqSnssais dlServingPlmnRateCtl vplmnQos")
	for _, o := range operations {
		for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(o.query)), maps.Keys(o.body)) {
			folded := fold(name)
			suspect := strings.HasSuffix(folded, "uri") || strings.HasSuffix(folded, "uris") ||
				strings.HasSuffix(name, "Ref") || strings.Contains(folded, "nssai") || strings.Contains(folded, "plmn")
			_, inBody := bodyFields[folded]
			_, inForm := formFields[folded]
			_, inHandshake := handshakeFields[folded]
			read := o.query[name] && inForm || o.body[name] && (inBody || o.kind == Handshake && inHandshake)
			if suspect && !read && !harmless[name] {
				t.Errorf("%s %s allows %s, which the gate does not read", o.method, o.path, name)
			}
		}
	}
}

func TestOnlyKnownHeadersPass(t *testing.T) {
	h := http.Header{}
	for _, name := range []string{HeaderTarget, "3gpp-Sbi-Callback", "3gpp-Sbi-Binding", "3gpp-Sbi-Nrf-Uri-Callback",
		"3gpp-Sbi-Discovery-dnn", "X-Original-URL", "X-HTTP-Method", "Forwarded", "Range"} {
		h.Set(name, "x")
	}
	new(Request).RemoveRouting(h)
	if got := slices.Sorted(maps.Keys(h)); !slices.Equal(got, []string{"3gpp-Sbi-Callback", HeaderTarget}) {
		t.Errorf("the headers %v pass", got)
	}
}
