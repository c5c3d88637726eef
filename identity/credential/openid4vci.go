package credential

// This file serves OpenID for Verifiable Credential Issuance 1.0 with the pre-authorized code flow, and the issuer's
// keys.

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// StatusPath is the path of the status list below Config.StatusOrigin.
	StatusPath = "/credentials/status"
	// walletPath makes the wallets' authorization server differ from the OpenID Connect provider at the same origin.
	walletPath      = "/wallet"
	configurationID = "subscriber"
	proofJWT        = "openid4vci-proof+jwt"
	maxRequest      = 64 << 10 // bytes
)

type object = map[string]any

// walletClaims returns the names of the claims that a wallet gets, as far as the person has them. The operator's other
// claims may be internal.
func walletClaims() []string {
	return []string{"name", "given_name", "family_name", "birthdate", "age_over_18", "phone_number"}
}

// Mount adds the routes that must be reachable at Config.URL.
func (i *Issuer) Mount(mux *http.ServeMux) {
	server := object{
		"issuer":                                          i.cfg.URL + walletPath,
		"token_endpoint":                                  i.cfg.URL + walletPath + "/token",
		"grant_types_supported":                           []string{grantOffer, grantRefresh},
		"response_types_supported":                        []string{},
		"token_endpoint_auth_methods_supported":           []string{"none"},
		"pre-authorized_grant_anonymous_access_supported": true,
	}
	fixed := func(o object) endpoint { return func(*http.Request) (object, error) { return o, nil } }
	for path, e := range map[string]endpoint{
		"/.well-known/jwt-vc-issuer":                           i.serveKeys,
		"/.well-known/openid-credential-issuer":                fixed(i.metadata()),
		"/.well-known/oauth-authorization-server" + walletPath: fixed(server),
		walletPath + "/token":                                  i.serveToken,
		walletPath + "/nonce":                                  i.serveNonce,
		walletPath + "/credential":                             i.serveCredentials,
	} {
		mux.Handle(path, http.MaxBytesHandler(i.handler(e), maxRequest))
	}
	// RFC 8414 puts the well-known path before the server's own, but some wallets append it.
	mux.Handle(walletPath+"/.well-known/oauth-authorization-server", i.handler(fixed(server)))
	mux.Handle("GET "+StatusPath, i)
}

// metadata returns the credential issuer's metadata (section 12.2).
func (i *Issuer) metadata() object {
	var claims []object
	for _, name := range walletClaims() {
		claims = append(claims, object{"path": []string{name}})
	}
	algorithms := []jose.SignatureAlgorithm{jose.ES256}
	return object{
		"credential_issuer":         i.cfg.URL,
		"authorization_servers":     []string{i.cfg.URL + walletPath},
		"credential_endpoint":       i.cfg.URL + walletPath + "/credential",
		"nonce_endpoint":            i.cfg.URL + walletPath + "/nonce",
		"batch_credential_issuance": object{"batch_size": walletBatch},
		"display":                   []object{{"name": i.cfg.Name()}},
		"credential_configurations_supported": object{configurationID: object{
			"format": credentialJWT,
			"vct":    Type,
			"cryptographic_binding_methods_supported": []string{"jwk"},
			"credential_signing_alg_values_supported": algorithms,
			"proof_types_supported": object{
				"jwt": object{"proof_signing_alg_values_supported": algorithms},
			},
			"credential_metadata": object{"claims": claims,
				"display": []object{{"name": i.cfg.Name() + " subscriber", "locale": "en"},
					{"name": i.cfg.Name() + " 用户凭证", "locale": "zh"}}},
		}},
	}
}

// An endpoint answers with JSON. Its error is an *oauthError if the client is at fault.
type endpoint func(*http.Request) (object, error)

// An oauthError has the standard's name for a refusal.
type oauthError struct {
	name string
	error
}

func refuse(name, format string, args ...any) error {
	return &oauthError{name, reason.New(reason.BadCredentialRequest, format, args...)}
}

// blame gives the standard's name to an error with one of these codes.
func blame(err error, name string, codes ...reason.Code) error {
	if code, ok := reason.CodeOf(err); ok && slices.Contains(codes, code) {
		return &oauthError{name, err}
	}
	return err
}

// handler serves an endpoint to any origin, because some wallets run in a browser. No endpoint reads a cookie.
func (i *Issuer) handler(e endpoint) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Access-Control-Allow-Origin", "*")
		if r.Method == http.MethodOptions {
			h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type")
			return
		}
		answer, err := e(r)
		status := http.StatusOK
		if refusal, ok := errors.AsType[*oauthError](err); ok {
			status = http.StatusBadRequest
			answer = object{"error": refusal.name, "error_description": refusal.Error()}
			if refusal.name == "invalid_token" {
				status = http.StatusUnauthorized
				h.Set("WWW-Authenticate", `Bearer error="invalid_token"`)
			}
		} else if err != nil {
			if r.Context().Err() == nil {
				i.cfg.Logger.Error("a wallet's request failed", "error", err)
			}
			status = http.StatusServiceUnavailable
			answer = object{"error": "temporarily_unavailable"}
		}
		h.Set("Content-Type", "application/json")
		h.Set("Cache-Control", "no-store")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(answer) // The client may be gone.
	}
}

// serveKeys returns the JWT VC Issuer Metadata of SD-JWT VC, in which a verifier finds the key with a credential's kid.
func (i *Issuer) serveKeys(r *http.Request) (object, error) {
	keys, err := i.readKeys(r.Context())
	if err != nil {
		return nil, err
	}
	public := []jose.JSONWebKey{}
	for _, k := range keys {
		public = append(public, new(i.jwk(k)).Public())
	}
	return object{"issuer": i.cfg.URL, "jwks": jose.JSONWebKeySet{Keys: public}}, nil
}

func (i *Issuer) serveToken(r *http.Request) (object, error) {
	grantType := r.PostFormValue("grant_type")
	parameter, ok := map[string]string{grantOffer: "pre-authorized_code", grantRefresh: "refresh_token"}[grantType]
	if !ok {
		return nil, refuse("unsupported_grant_type", "the grant type must be %s or %s", grantOffer, grantRefresh)
	}
	access, refresh, err := i.exchange(r.Context(), grantType, r.PostFormValue(parameter))
	if err != nil {
		return nil, blame(err, "invalid_grant", reason.BadGrant)
	}
	return object{
		"access_token":  access,
		"token_type":    "Bearer",
		"expires_in":    int(offerLifetime.Seconds()),
		"refresh_token": refresh,
	}, nil
}

// nonces returns the nonces of this period and the previous one. Anyone can ask for one, so none is stored. A nonce
// only shows that a proof is recent.
func (i *Issuer) nonces(ctx context.Context) (valid [2]string, err error) {
	key, err := i.cfg.Secrets.Key(ctx, "credential-nonce")
	if err != nil {
		return valid, err
	}
	for age := range valid {
		mac := hmac.New(sha256.New, key)
		mac.Write(strconv.AppendInt(nil, i.cfg.Now().UnixNano()/int64(offerLifetime)-int64(age), 10))
		valid[age] = encode(mac.Sum(nil))
	}
	return valid, nil
}

func (i *Issuer) serveNonce(r *http.Request) (object, error) {
	valid, err := i.nonces(r.Context())
	return object{"c_nonce": valid[0]}, err
}

// serveCredentials issues a credential for each key that the wallet proves (section 8).
func (i *Issuer) serveCredentials(r *http.Request) (object, error) {
	ctx := r.Context()
	_, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	p, err := i.bearer(ctx, token)
	if err != nil {
		return nil, blame(err, "invalid_token", reason.BadGrant, reason.UnknownPerson, reason.PersonSuspended,
			reason.UnknownPersonKey)
	}
	nonces, err := i.nonces(ctx)
	if err != nil {
		return nil, err
	}
	keys, err := provenKeys(r.Body, i.cfg.URL, nonces)
	if err != nil {
		return nil, err
	}
	if err := i.countIssued(ctx, p.DID, len(keys)); err != nil {
		return nil, blame(err, "credential_request_denied", reason.BadCredentialRequest)
	}
	names := slices.DeleteFunc(walletClaims(), func(name string) bool {
		_, known := claimOf(&p.Record, name, i.cfg.Now())
		if name == "phone_number" {
			_, err := i.numbers.CheckOwn(ctx, p.DID, p.Phone)
			known = !numbers.Refused(err) // Issue reports any other failure.
		}
		return !known
	})
	batch, err := i.Issue(audittrail.WithActor(ctx, "wallet"), p.DID, keys, names)
	if err != nil {
		return nil, blame(err, "credential_request_denied", reason.BadCredentialRequest, reason.PersonSuspended)
	}
	if _, err := i.bearer(ctx, token); err != nil { // A revocation in the meantime may have missed this batch.
		return nil, blame(err, "invalid_token", reason.BadGrant)
	}
	var credentials []object
	for _, c := range batch.Credentials {
		credentials = append(credentials, object{"credential": c})
	}
	return object{"credentials": credentials}, nil
}

// provenKeys reads a credential request, checks its proofs (appendix F.1) and returns their keys.
func provenKeys(body io.Reader, issuer string, nonces [2]string) (keys []jose.JSONWebKey, err error) {
	var request struct {
		Configuration string `json:"credential_configuration_id"`
		Proofs        struct{ JWT []string }
		Proof         struct{ JWT string } // as in draft 15, which many wallets still follow
	}
	if json.NewDecoder(body).Decode(&request) != nil {
		return nil, refuse("invalid_credential_request", "the body is not the expected JSON of at most %d bytes",
			maxRequest)
	}
	if request.Configuration != configurationID {
		return nil, refuse("unknown_credential_configuration", "the only credential_configuration_id is %s",
			configurationID)
	}
	proofs := request.Proofs.JWT
	if len(proofs) == 0 {
		proofs = []string{request.Proof.JWT}
	}
	if len(proofs) > walletBatch {
		return nil, refuse("invalid_credential_request", "a request has at most %d proofs, not %d",
			walletBatch, len(proofs))
	}
	for n, proof := range proofs {
		var claims struct {
			Audience jwt.Audience `json:"aud"`
			Nonce    string       `json:"nonce"`
		}
		signed, err := parseJWT(proof, proofJWT, &claims)
		if err != nil {
			return nil, refuse("invalid_proof", "proof %d is not a JWT of the type %s with ES256", n+1, proofJWT)
		}
		key := cmp.Or(signed.Signatures[0].Protected.JSONWebKey, new(jose.JSONWebKey))
		if _, err := signed.Verify(key); err != nil || !claims.Audience.Contains(issuer) {
			return nil, refuse("invalid_proof",
				"proof %d must be signed by the jwk in its header, and its aud must be %s", n+1, issuer)
		}
		if !slices.Contains(nonces[:], claims.Nonce) {
			return nil, refuse("invalid_nonce", "the nonce of proof %d is unknown or has expired; fetch a new one", n+1)
		}
		keys = append(keys, *key)
	}
	return keys, blame(checkHolderKeys(keys), "invalid_proof", reason.BadCredentialRequest)
}
