package cmp

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

const hostName = "gw." + enrolltest.Namespace

func withParameters(oid asn1.ObjectIdentifier, parameters any) pkix.AlgorithmIdentifier {
	return pkix.AlgorithmIdentifier{
		Algorithm:  oid,
		Parameters: asn1.RawValue{FullBytes: testkit.Must(asn1.Marshal(parameters))},
	}
}

// pbmac1Key returns a key for PBMAC1 with PBKDF2-HMAC-SHA-256 and HMAC-SHA-512.
func pbmac1Key(secret string, iterations, keySize int) *macKey {
	hmacWith := func(arc int) pkix.AlgorithmIdentifier {
		return pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 113549, 2, arc}}
	}
	salt := randomBytes(16)
	kdf := withParameters(oidPBKDF2, pbkdf2Parameters{salt, iterations, keySize, hmacWith(9)})
	return &macKey{withParameters(oidPBMAC1, pbmac1Parameters{kdf, hmacWith(11)}), enrolltest.CredentialID, sha512.New,
		testkit.Must(pbkdf2.Key(sha256.New, secret, salt, iterations, keySize))}
}

// newSystemIR returns a request of a gateway that has only a credential.
func newSystemIR(t testing.TB) *draft {
	key, subject := enrolltest.NewKey(t), testkit.Must(asn1.Marshal(pkix.Name{CommonName: hostName}.ToRDNSequence()))
	return &draft{
		header: newHeader(time.Now()), bodyType: bodyIR, body: []certReqMsg{*testkit.Must(newCertReqMsg(subject, key))},
		key: key,
	}
}

func (f *fixture) sendWithMAC(d *draft, key *macKey) *message {
	return f.post(testkit.Must(key.protect(d.header, d.bodyType, d.body, f.issuer.Root.RawSubject, nil)))
}

func TestPBMAC1(t *testing.T) {
	f := newFixture(t)
	ir, key := newSystemIR(t), pbmac1Key(enrolltest.CredentialSecret, 1000, 64)
	ip := f.sendWithMAC(ir, key)
	if !slices.Equal(ip.Protection.Bytes, key.sum(testkit.Must(ip.protectedPart()))) {
		t.Fatalf("the response does not have the request's MAC: %v", statusOf(ip).err())
	}
	cert := certificateOf(ip)
	hash := sha256.Sum256(cert.Raw)
	conf := ir.then(ip, bodyCertConf, []certStatus{{CertHash: hash[:]}})
	conf.cert = cert
	wantRefusal(t, f.send(conf), reason.ClientUnauthenticated, wrongIntegrity)
	wantRefusal(t, f.sendWithMAC(conf, pbmac1Key("wrong", 1000, 64)), reason.CredentialRefused, badMessageCheck)
	m := f.sendWithMAC(conf, pbmac1Key(enrolltest.CredentialSecret, 1, 32))
	if m.Body.Tag != bodyPKIConf || !f.issuer.Record(cert).Confirmed {
		t.Errorf("certConf: %v", statusOf(m).err())
	}
}

func TestMACRefusals(t *testing.T) {
	f := newFixture(t)
	good := pbmac1Key(enrolltest.CredentialSecret, 1, 32)
	unknown := pbmac1Key(enrolltest.CredentialSecret, 1, 32)
	costly := pbmac1Key("", 1, 32)
	unknown.credential = "another"
	costly.algorithm = withParameters(oidPasswordBasedMac,
		pbmParameter{nil, pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 3, 14, 3, 2, 26}},
			1 << 40, pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 113549, 2, 9}}})
	for _, tt := range []struct {
		name     string
		key      *macKey
		bodyType int
		code     reason.Code
		bit      failBit
	}{
		{"wrong secret", pbmac1Key("wrong", 1, 32), bodyIR, reason.CredentialRefused, badMessageCheck},
		{"unknown id", unknown, bodyIR, reason.CredentialRefused, badMessageCheck},
		{"endless PasswordBasedMac", costly, bodyIR, reason.RequestUnsupported, badAlg},
		{"too many iterations", pbmac1Key(enrolltest.CredentialSecret, maxIterations+1, 32), bodyIR,
			reason.RequestUnsupported, badAlg},
		{"key of one byte", pbmac1Key(enrolltest.CredentialSecret, 1, 1), bodyIR, reason.RequestUnsupported, badAlg},
		{"kur", good, bodyKUR, reason.ClientUnauthenticated, wrongIntegrity},
		{"rr", good, bodyRR, reason.ClientUnauthenticated, wrongIntegrity},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := newSystemIR(t)
			d.bodyType = tt.bodyType
			m := f.sendWithMAC(d, tt.key)
			if wantRefusal(t, m, tt.code, tt.bit); m.hasMAC() || f.issuer.Signed() != 0 {
				t.Error("a stranger got a MAC or a certificate")
			}
		})
	}
	for code, bit := range map[reason.Code]failBit{reason.IssuanceLimitReached: systemUnavail,
		reason.KeyRevokedAsCompromised: badCertTemplate, reason.CredentialSpent: notAuthorized} {
		f.issuer.Refuse(reason.New(code, ""))
		wantRefusal(t, f.sendWithMAC(newSystemIR(t), good), code, bit)
	}
}

func TestNestedMessage(t *testing.T) {
	f := newFixture(t)
	ra, device := newSystemIR(t), f.issuer.AddDevice(enrolltest.Good)
	ra.cert = certificateOf(f.sendWithMAC(ra, pbmac1Key(enrolltest.CredentialSecret, 1, 32)))
	nest := func(by, inner *draft) *draft {
		return &draft{inner.header, bodyNested, []asn1.RawValue{{FullBytes: inner.encode()}}, by.cert, by.key, nil}
	}
	if m := f.send(nest(ra, newIR(device))); m.Body.Tag != bodyIP || certificateOf(m).DNSNames[0] != device.DNSName {
		t.Errorf("got %v, want the device's certificate", statusOf(m).err())
	}
	wantRefusal(t, f.send(nest(ra, newIR(f.issuer.AddDevice(enrolltest.Revoked)))), reason.ClientRevoked, certRevoked)
	wantRefusal(t, f.send(nest(newIR(device), newIR(device))), reason.RequestUnsupported, notAuthorized)
	wantRefusal(t, f.send(nest(&draft{cert: ra.cert, key: device.Key}, newIR(device))), reason.ClientUnauthenticated,
		badMessageCheck)
	batch := nest(ra, newIR(device))
	batch.TransactionID = randomBytes(16)
	wantRefusal(t, f.send(batch), reason.RequestUnsupported, badRequest)
}

func FuzzMACScheme(f *testing.F) {
	f.Add(pbmac1Key("", 1, 32).algorithm.Parameters.FullBytes)
	f.Fuzz(func(t *testing.T, parameters []byte) {
		for _, oid := range []asn1.ObjectIdentifier{oidPBMAC1, oidPasswordBasedMac} {
			scheme, err := parseMACScheme(pkix.AlgorithmIdentifier{
				Algorithm:  oid,
				Parameters: asn1.RawValue{FullBytes: parameters},
			})
			if err == nil && len(testkit.Must(scheme.deriveKey("secret"))) < minMACKeySize {
				t.Error("the key is too short")
			}
		}
	})
}
