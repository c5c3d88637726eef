package integration

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

func TestServices(t *testing.T) {
	t.Parallel()
	net := devnettest.Start(t, 1)
	c := did.Client{Nodes: net.Nodes, Trust: net.Client.Trust(), Now: time.Now}
	const one, two = "did:quorate:quorate.example:org:op-one", "did:quorate:quorate.example:org:op-two"
	resolve := func(u string) *did.Result { return testkit.Must(c.Resolve(t.Context(), testkit.Must(did.ParseURL(u)))) }
	update := func(org, url string) {
		t.Helper()
		r := endpoints.Record{Services: []endpoints.Service{{ID: "login", Type: "OpenIDProvider", URL: url}},
			Keys: []endpoints.Key{{"kid": "token", "kty": "OKP", "crv": "Ed25519", "x": strings.Repeat("A", 43)}}}
		err := endpoints.Update(t.Context(), &client.Caller{
			Client: net.Client, Signer: net.Signer(t, org, "service.key"),
		}, r)
		if err != nil {
			t.Fatal(err)
		}
	}
	empty := resolve(one)
	update("op-one", "https://old.example")
	old := resolve(one)
	update("op-one", "https://new.example")
	update("op-two", "https://two.example")
	current := resolve(one)

	for want, r := range map[string]*did.Result{
		"https://new.example": current,
		"https://old.example": resolve(one + "?versionId=" + old.Metadata.VersionID),
	} {
		if got := testkit.Must(r.Document.Dereference(did.URL{Fragment: "login"})).(did.Service); got.Endpoint != want {
			t.Errorf("got %+v, want %s", got, want)
		}
	}
	d := current.Document
	if len(d.AssertionMethod) != 1 || d.AssertionMethod[0] != one+"#token" ||
		!bytes.Contains(d.VerificationMethod[0].PublicKeyJWK, []byte("Ed25519")) {
		t.Errorf("got %+v", d)
	}
	r := resolve(one + "?versionId=" + empty.Metadata.VersionID)
	if r.Document.Service != nil || r.Metadata.NextVersionID != old.Metadata.VersionID {
		t.Errorf("the first version is %+v, and the next is %s", r.Document, r.Metadata.NextVersionID)
	}

	old.Metadata.Proof[1].StatusProof = resolve(one + "?versionId=" + old.Metadata.VersionID).
		Metadata.Proof[1].StatusProof
	other := resolve(two)
	other.Metadata.Proof[0] = current.Metadata.Proof[0]
	for name, answer := range map[string][]byte{
		"another URL": bytes.ReplaceAll(testkit.Must(json.Marshal(current)), []byte("//new."),
			[]byte("//evil.")),
		"a replaced value": testkit.Must(json.Marshal(old)),
		"another organisation's services": bytes.ReplaceAll(testkit.Must(json.Marshal(other)),
			[]byte(two), []byte(one)),
	} {
		_, err := did.Verify(c.Trust, testkit.Must(did.ParseURL(one)), answer, time.Now(), time.Minute)
		if code, _ := reason.CodeOf(err); code != reason.DIDNotProved {
			t.Errorf("%s: %v", name, err)
		}
	}

	id, _, err := net.Client.Registry().KeyOwner(t.Context(), net.Signer(t, "op-one", "service.key").KeyID())
	if err != nil {
		t.Fatal(err)
	}
	suspend := ledger.EncodeBody(ledger.OpOrganisationChange, ledger.OrganisationChange{
		Organisation: id, State: new(ledger.OrgSuspended),
	})
	proposal := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
		Title: "test", Bodies: [][]byte{suspend}, Expires: ledger.MillisOf(time.Now().Add(time.Hour)),
	})
	govern := func(body []byte) uint64 {
		return testkit.Must(net.Client.Operate(t.Context(), [][]byte{body}, ledger.AllOrNothing, time.Now(),
			net.Signer(t, "ca-a", "governance.key"))).Verdicts[0].LogIndex
	}
	govern(ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal: govern(proposal), Choice: ledger.Approve, Digest: ledger.Sum(proposal),
	}))
	if r := resolve(one); r.Metadata.Status != did.Suspended || r.Document.Service != nil ||
		r.Document.VerificationMethod != nil {
		t.Errorf("a suspended organisation is %s, with %+v", r.Metadata.Status, r.Document)
	}
}
