package acme_test

import (
	"crypto/rand"
	"crypto/x509"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func TestRefusals(t *testing.T) {
	s := newService(t)
	owner := s.account(www)
	cert := owner.obtain(www)
	newOrder, newAccount := s.url("new-order"), s.url("new-account")
	newKey := func() *client { return s.stranger() }
	device := func(status enrolltest.Status) func(*client) *reply {
		return func(*client) *reply {
			c := &client{service: s, key: s.ca.AddDevice(status).Key, directory: enroll.DeviceDirectory}
			return c.post(c.url("new-account"), object{})
		}
	}
	tkauth := func(c *client, token object) *reply {
		return c.answer(c.post(newOrder, identifiers("NfInstanceId", nfID)), "tkauth-01", token).Error
	}
	replace := func(c *client, name string) *reply {
		payload := identifiers("dns", name)
		payload["replaces"] = encode(cert.AuthorityKeyId) + "." + encode(cert.SerialNumber.Bytes())
		return c.post(newOrder, payload)
	}

	// Each case gets a new account that is bound to the name "other".
	for _, tt := range []struct {
		name   string
		status int
		kind   string
		code   reason.Code
		do     func(c *client) *reply
	}{
		{"GET", 405, "malformed", reason.RequestMalformed, func(*client) *reply {
			return s.do("GET", newOrder, "", nil)
		}},
		{"content type", 415, "malformed", reason.RequestMalformed, func(*client) *reply {
			return s.do("POST", newOrder, "text/plain", nil)
		}},
		{"not a JWS", 400, "malformed", reason.RequestMalformed, func(*client) *reply {
			return s.send(newOrder, []byte("{}"))
		}},
		{"too large", 413, "malformed", reason.RequestTooLarge, func(*client) *reply {
			return s.send(newOrder, make([]byte, 1<<17))
		}},
		{"MAC as signature", 400, "badSignatureAlgorithm", reason.RequestUnsupported, func(c *client) *reply {
			return s.send(c.kid, sign(make([]byte, 32), c.kid, c.kid, s.nonce(), nil))
		}},
		{"wrong key", 403, "unauthorized", reason.ClientUnauthenticated, func(c *client) *reply {
			return s.send(c.kid, sign(newKey().key, c.kid, c.kid, s.nonce(), nil))
		}},
		{"wrong URL", 403, "unauthorized", reason.ClientUnauthenticated, func(c *client) *reply {
			return s.send(c.kid, sign(c.key, c.kid, newOrder, s.nonce(), nil))
		}},
		{"replay", 400, "badNonce", reason.RequestReplayed, func(c *client) *reply {
			body := sign(c.key, c.kid, c.kid, s.nonce(), nil)
			s.send(c.kid, body).want(c.t, "valid")
			return s.send(c.kid, body)
		}},
		{"forged nonce", 400, "badNonce", reason.RequestReplayed, func(c *client) *reply {
			return s.send(c.kid, sign(c.key, c.kid, c.kid, s.nonce()[:40]+"AAAAAAAA", nil))
		}},
		{"order without an account", 400, "malformed", reason.RequestMalformed,
			func(*client) *reply { return newKey().order(www) }},
		{"unknown account", 400, "accountDoesNotExist", reason.ACMEAccountUnknown, func(c *client) *reply {
			c.kid += "x"
			return c.order(other)
		}},
		{"deactivated account", 403, "unauthorized", reason.ACMEAccountDeactivated, func(c *client) *reply {
			c.post(c.kid, object{"status": "deactivated"}).want(c.t, "deactivated")
			return c.order(other)
		}},
		{"another's account", 403, "unauthorized", reason.ClientUnauthenticated, func(c *client) *reply {
			return c.post(owner.kid, nil)
		}},
		{"bad contact", 400, "invalidContact", reason.RequestMalformed, func(c *client) *reply {
			return c.post(c.kid, object{"contact": []string{"mailto:a@example.com,b@example.com"}})
		}},

		{"used credential", 403, "unauthorized", reason.CredentialSpent, func(c *client) *reply {
			cred, first, second := s.credential(), newKey(), newKey()
			first.register(cred, first.key).want(c.t, "valid")
			return second.register(cred, second.key)
		}},
		{"wrong HMAC key", 403, "unauthorized", reason.CredentialRefused, func(*client) *reply {
			c := newKey()
			return c.register(&enroll.Credential{ID: s.credential().ID, Secret: s.credential().Secret}, c.key)
		}},
		{"binding of another key", 403, "unauthorized", reason.ACMECredentialRefused, func(c *client) *reply {
			return newKey().register(s.credential(), c.key)
		}},
		{"key change to a used key", 409, "malformed", reason.ACMEAccountKeyInUse, func(c *client) *reply {
			return c.changeKey(owner.key, c.kid)
		}},
		{"key change of another account", 403, "unauthorized", reason.ClientUnauthenticated, func(c *client) *reply {
			return c.changeKey(newKey().key, owner.kid)
		}},

		{"no binding", 403, "externalAccountRequired", reason.ACMECredentialRefused, func(*client) *reply {
			return (&client{service: s, key: s.ca.AddDevice(enrolltest.Good).Key}).post(newAccount, object{})
		}},
		{"unpublished device", 403, "unauthorized", reason.ClientNotPublished, device(enrolltest.Unpublished)},
		{"revoked device", 403, "unauthorized", reason.ClientRevoked, device(enrolltest.Revoked)},
		{"suspended device", 403, "unauthorized", reason.ClientSuspended, device(enrolltest.Suspended)},
		{"another operator's device", 403, "unauthorized", reason.DeviceNotHeld, device(enrolltest.HeldByAnother)},
		{"device revoked after ordering", 403, "unauthorized", reason.ClientRevoked, func(*client) *reply {
			c, d := s.deviceAccount()
			order := c.order(d.DNSName).want(c.t, "ready")
			s.ca.SetStatus(d, enrolltest.Revoked)
			return c.finalize(order, d.DNSName)
		}},
		{"device orders a server's name", 400, "rejectedIdentifier", reason.NameNotAllowed, func(*client) *reply {
			c, _ := s.deviceAccount()
			return c.order(www)
		}},
		{"device changes its key", 400, "malformed", reason.RequestUnsupported, func(*client) *reply {
			c, _ := s.deviceAccount()
			return c.changeKey(newKey().key, c.kid)
		}},

		{"foreign name", 400, "rejectedIdentifier", reason.NameNotAllowed, func(c *client) *reply {
			return c.order("www.op-two.example")
		}},
		{"name outside the policy", 400, "rejectedIdentifier", reason.NameNotAllowed, func(c *client) *reply {
			return c.order("mail.op-one.example")
		}},
		{"device's name", 400, "rejectedIdentifier", reason.NameNotAllowed, func(c *client) *reply {
			return c.order("a." + enrolltest.DeviceDomain)
		}},
		{"URL as a name", 400, "rejectedIdentifier", reason.NameNotAllowed, func(c *client) *reply {
			return c.order("evil.example/." + www)
		}},
		{"email address", 400, "unsupportedIdentifier", reason.RequestUnsupported, func(c *client) *reply {
			return c.post(newOrder, identifiers("email", "a@op-one.example"))
		}},
		{"public IP address", 400, "rejectedIdentifier", reason.NameNotAllowed, func(c *client) *reply {
			return c.post(newOrder, identifiers("ip", "192.0.2.1"))
		}},
		{"another's order", 404, "malformed", reason.ACMEResourceNotFound, func(c *client) *reply {
			return c.finalize(owner.order(www), www)
		}},
		{"open challenge", 403, "orderNotReady", reason.ACMEOrderNotReady, func(c *client) *reply {
			return c.finalize(c.order(www), www)
		}},
		{"deactivated authorisation", 403, "orderNotReady", reason.ACMEOrderNotReady, func(c *client) *reply {
			order := c.order(other)
			c.post(order.Authorizations[0], object{"status": "deactivated"}).want(c.t, "deactivated")
			return c.finalize(order, other)
		}},
		{"expired order", 403, "orderNotReady", reason.ACMEOrderNotReady, func(c *client) *reply {
			order := c.order(other)
			s.advance(25 * time.Hour)
			return c.finalize(order, other)
		}},
		{"extra name in the CSR", 400, "badCSR", reason.ACMENamesDiffer, func(c *client) *reply {
			return c.finalize(c.order(other), other, www)
		}},
		{"bad CSR signature", 400, "badCSR", reason.BadProofOfPossession, func(c *client) *reply {
			csr := newCSR(newKey().key, other)
			csr[len(csr)-1] ^= 1
			return c.post(c.order(other).Finalize, object{"csr": encode(csr)})
		}},
		{"account key in the CSR", 400, "badCSR", reason.KeyNotAccepted, func(c *client) *reply {
			return c.post(c.order(other).Finalize, object{"csr": encode(newCSR(c.key, other))})
		}},

		{"wrong http-01 response", 403, "incorrectResponse", reason.ACMEChallengeFailed, func(c *client) *reply {
			s.serveHTTP01(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Write([]byte("internal secret"))
			}))
			order := c.order(www)
			if r := c.answer(order, "http-01", object{}); strings.Contains(r.http.Body.String(), "secret") {
				c.t.Errorf("the client learns the response: %s", r.http.Body)
			}
			return c.post(order.location, nil).want(c.t, "invalid").Error
		}},
		{"no TXT record", 403, "dns", reason.ACMEChallengeFailed, func(c *client) *reply {
			return c.answer(c.order(www), "dns-01", object{}).Error
		}},
		{"no TLS server", 403, "connection", reason.ACMEChallengeFailed, func(c *client) *reply {
			return c.answer(c.order(www), "tls-alpn-01", object{}).Error
		}},
		{"http-01 for a wildcard", 404, "malformed", reason.ACMEResourceNotFound, func(c *client) *reply {
			return c.post(strings.Replace(c.order("*." + www).Authorizations[0], "/authz/", "/challenge/", 1)+
				"/http-01", object{})
		}},
		{"token of another key", 403, "incorrectResponse", reason.ACMEChallengeFailed, func(c *client) *reply {
			return tkauth(c, s.token(owner.key, nfID))
		}},
		{"token of another NF", 403, "incorrectResponse", reason.ACMEChallengeFailed, func(c *client) *reply {
			return tkauth(c, s.token(c.key, "f"+nfID[1:]))
		}},
		{"token of another service", 403, "incorrectResponse", reason.ACMEChallengeFailed, func(c *client) *reply {
			foreign := newService(t)
			foreign.advance(time.Duration(s.ahead.Load()))
			return tkauth(c, foreign.token(c.key, nfID))
		}},
		{"expired token", 403, "incorrectResponse", reason.ACMEChallengeFailed, func(c *client) *reply {
			token := s.token(c.key, nfID)
			s.advance(16 * time.Minute)
			return tkauth(c, token)
		}},

		{"revocation by another account", 403, "unauthorized", reason.NotOwnCertificate, func(c *client) *reply {
			c.order(www).want(c.t, "pending")
			return c.revoke(cert, 0)
		}},
		{"revocation by an account that is allowed the same name", 403, "unauthorized", reason.NotOwnCertificate,
			func(*client) *reply {
				c := s.account(www)
				c.order(www).want(c.t, "ready")
				return c.revoke(cert, 0)
			}},
		{"revocation by another key", 403, "unauthorized", reason.NotOwnCertificate, func(*client) *reply {
			return newKey().revoke(cert, 0)
		}},
		{"revocation by a device", 403, "unauthorized", reason.NotOwnCertificate, func(*client) *reply {
			c, _ := s.deviceAccount()
			return c.revoke(cert, 0)
		}},
		{"revocation with a copied serial number", 404, "malformed", reason.ACMEResourceNotFound, func(*client) *reply {
			c, template := newKey(), &x509.Certificate{SerialNumber: cert.SerialNumber}
			return c.revoke(testkit.Must(x509.ParseCertificate(testkit.Must(x509.CreateCertificate(rand.Reader,
				template, template, c.key.Public(), c.key)))), 0)
		}},
		{"revocation reason", 400, "badRevocationReason", reason.RevocationReasonRefused, func(*client) *reply {
			return owner.revoke(cert, 2)
		}},
		{"taking a name by replacing its certificate", 400, "rejectedIdentifier", reason.NameNotAllowed,
			func(*client) *reply {
				settings := enroll.CredentialSettings{Policy: enroll.Rules(enroll.Allow, other)}
				return replace(s.accountOf(testkit.Must(s.credentials.Add(t.Context(), settings))), www)
			}},
		{"replacing with other names", 400, "malformed", reason.RequestMalformed, func(*client) *reply {
			return replace(owner, other)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s.t = t
			tt.do(s.account(other)).wantProblem(t, tt.status, tt.kind, tt.code)
			if s.ca.Signed() != 1 || s.ca.Record(cert).Revoked {
				t.Fatal("a refused request has signed or revoked a certificate")
			}
		})
	}
}

func TestAdminRefusals(t *testing.T) {
	s := newService(t)
	token := func(id, fingerprint string, types ...string) error {
		_, err := s.NewToken(t.Context(), acme.TokenRequest{NFInstanceID: id, NFTypes: types, Fingerprint: fingerprint})
		return err
	}
	thumbprint := encode(make([]byte, 32))
	for _, tt := range []struct {
		name string
		err  error
		want reason.Code
	}{
		{"not a UUID", token("amf-1", thumbprint, "AMF"), reason.NameNotAllowed},
		{"short fingerprint", token(nfID, "SHA256 00:11", "AMF"), reason.RequestMalformed},
		{"no NF type", token(nfID, thumbprint), reason.RequestMalformed},
	} {
		if code, _ := reason.CodeOf(tt.err); code != tt.want {
			t.Errorf("%s: got %v, want %s", tt.name, tt.err, tt.want)
		}
	}
}

// FuzzRequest sends its input to every endpoint, both as the body and as the payload of a correctly signed request.
func FuzzRequest(f *testing.F) {
	s := newService(f)
	c, key := s.account(www), enrolltest.NewKey(f)
	ready, nf := c.order(www), c.post(s.url("new-order"), identifiers("NfInstanceId", nfID))
	urls := []string{s.url("new-order"), s.url("key-change"), s.url("revoke-cert"), ready.Finalize,
		c.post(nf.Authorizations[0], nil).Challenges[0].URL, nf.Authorizations[0]}
	stranger := &client{service: s, key: key}
	senders := []func([]byte) *reply{
		func(data []byte) *reply { return s.send(urls[0], data) },
		func(data []byte) *reply { return stranger.post(s.url("new-account"), data) },
	}
	for _, url := range urls {
		senders = append(senders, func(data []byte) *reply { return c.post(url, data) })
	}
	for i := range uint8(len(senders)) {
		f.Add(i, []byte(sign(key, "", urls[1], "", object{"account": c.kid})))
		f.Add(i, []byte(`{"identifiers":[{"type":"dns","value":"*.op-one.example"}],"replaces":"AA.AA"}`))
		f.Add(i, []byte(`{"csr":"`+encode(newCSR(key, other))+`","certificate":"`+encode(s.ca.CA.Raw)+
			`","tkauth":"e30.e30.e30"}`))
		f.Add(i,
			[]byte(`{"contact":["mailto:a@example.com"],"externalAccountBinding":{"protected":"e30","payload":"",`+
				`"signature":""}}`))
		f.Add(i, []byte("null"))
	}
	// Each input goes to one endpoint, because a signed request costs far more than parsing its payload.
	f.Fuzz(func(t *testing.T, endpoint uint8, data []byte) {
		if r := senders[int(endpoint)%len(senders)](data); r.http.Code >= 500 || r.http.Code >= 400 && r.Code == 0 {
			t.Fatalf("got %d %s", r.http.Code, r.http.Body)
		}
	})
}
