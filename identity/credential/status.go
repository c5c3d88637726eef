package credential

import (
	"bytes"
	"compress/zlib"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Contract is the name under which the contract is deployed. Its keys are the short names of operators.
const Contract = "credentials"

// refusedChanged is the contract's refusal of a record whose version is not the next one.
const refusedChanged = 3

// MaxListSize is the largest number of entries in a status list.
const MaxListSize = 1 << 27

// An anchor is an operator's record in the contract.
type anchor struct {
	Version int64  `json:"version"`
	Keys    []byte `json:"keys"`   // uncompressed P-256 points, concatenated
	URL     string `json:"url"`    // of the status list
	Digest  []byte `json:"digest"` // SHA-256 of the uncompressed status list
}

// key returns the operator's key with a kid, or nil.
func (a anchor) key(operator, kid string) *ecdsa.PublicKey {
	for point := range slices.Chunk(a.Keys, pointSize) {
		if keyID(operator, point) == kid {
			key, _ := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), point) // An invalid point is no key.
			return key
		}
	}
	return nil
}

// decodeAnchor decodes a value of the contract. A missing value gives version 0.
func decodeAnchor(value []byte) (a anchor, err error) {
	if len(value) > 0 {
		err = cbor.Unmarshal(value, &a)
	}
	return a, err
}

// A statusList has one bit for each credential, which is 1 if it is revoked. The least significant bit of a byte comes
// first (draft-ietf-oauth-status-list, section 4.1).
type statusList []byte

// check returns an error unless the list has the entry and it is 0.
func (l statusList) check(index int64) error {
	if index < 0 || index/8 >= int64(len(l)) {
		return reason.New(reason.BadStatusList, "it has no entry %d", index)
	}
	if l[index/8]>>(index%8)&1 == 1 {
		return reason.New(reason.CredentialRevoked, "")
	}
	return nil
}

func (l statusList) digest() []byte {
	sum := sha256.Sum256(l)
	return sum[:]
}

// compress returns the list as the member lst of a status list token.
func (l statusList) compress() string {
	var out bytes.Buffer
	w := zlib.NewWriter(&out)
	_, _ = w.Write(l) // Writing to a buffer cannot fail.
	_ = w.Close()
	return encode(out.Bytes())
}

// openStatusList decompresses a list and checks that it has the given digest.
func openStatusList(compressed string, digest []byte) (list statusList, err error) {
	r, err := zlib.NewReader(base64.NewDecoder(base64.RawURLEncoding, bytes.NewBufferString(compressed)))
	if err != nil {
		return nil, reason.New(reason.BadStatusList, "%v", err)
	}
	list, err = io.ReadAll(io.LimitReader(r, MaxListSize/8+1))
	if err != nil {
		return nil, reason.New(reason.BadStatusList, "%v", err)
	}
	if !bytes.Equal(list.digest(), digest) {
		return nil, reason.New(reason.BadStatusList, "its hash differs from the one on the ledger")
	}
	return list, nil
}

// A statusToken is the payload of a status list token (draft-ietf-oauth-status-list, section 5.1).
type statusToken struct {
	Subject    string `json:"sub"`
	IssuedAt   int64  `json:"iat"`
	Expires    int64  `json:"exp"`
	StatusList struct {
		Bits int    `json:"bits"`
		List string `json:"lst"`
	} `json:"status_list"`
}

// An IssuerProof is what a verifier needs to check one operator's credentials offline. It can come from anyone, because
// the verifier checks it against the trust policy.
type IssuerProof struct {
	Evidence   login.Evidence            `json:"evidence"`         // of the operator's record in the contract
	StatusList string                    `json:"status_list"`      // compressed with zlib, in base64url
	Ranges     map[string]login.Evidence `json:"ranges,omitempty"` // of the operator's number ranges, by prefix
}

// Fetch downloads an operator's status list from its service, and the proof of the list's hash from the nodes. The
// error wraps ledger.ErrNotFound if the operator has never issued a credential.
func Fetch(ctx context.Context, nodes *client.Client, policy outbound.Policy, operator string) (*IssuerProof, error) {
	// A token has the list in base64 twice.
	web := outbound.New(outbound.Config{Policy: policy, Timeout: time.Minute, MaxBody: MaxListSize / 4})
	defer web.CloseIdleConnections()
	const attempts, pause = 8, 250 * time.Millisecond
	_, a, err := fetchAnchor(ctx, nodes, operator)
	if err != nil {
		return nil, err
	}
	for attempt := 1; ; attempt++ {
		// The list comes first, because the service publishes pending revocations before it answers.
		proof := new(IssuerProof)
		if proof.StatusList, err = downloadList(ctx, web, a.URL); err != nil {
			return nil, fmt.Errorf("downloading the status list: %w", err)
		}
		if proof.Evidence, a, err = fetchAnchor(ctx, nodes, operator); err != nil {
			return nil, err
		}
		_, err = openStatusList(proof.StatusList, a.Digest)
		if err == nil {
			if proof.Ranges, err = fetchRanges(ctx, nodes, operator); err != nil {
				return nil, err
			}
			return proof, nil
		}
		if attempt == attempts {
			return nil, err
		}
		if !daemon.Sleep(ctx, pause) { // The list has changed again, or the node is behind.
			return nil, ctx.Err()
		}
	}
}

func fetchAnchor(ctx context.Context, nodes *client.Client, operator string) (login.Evidence, anchor, error) {
	v, err := nodes.Contracts().Get(ctx, Contract, operator)
	if err != nil {
		return login.Evidence{}, anchor{}, fmt.Errorf("reading the issuer's record: %w", err)
	}
	encoded, err := contract.EncodeValue(v.Value)
	if err != nil {
		return login.Evidence{}, anchor{}, err
	}
	a, err := decodeAnchor(encoded)
	return login.Evidence{Receipt: string(v.Receipt), Status: string(v.StatusProof)}, a, err
}

// downloadList returns the compressed list in a token. It ignores the token's signature, because the ledger has the
// hash.
func downloadList(ctx context.Context, web *http.Client, url string) (string, error) {
	body, err := outbound.Get(ctx, web, url, MaxListSize/4)
	if err != nil {
		return "", fmt.Errorf("downloading %s: %w", url, err)
	}
	var token statusToken
	if _, err := parseJWT(string(body), statusListJWT, &token); err != nil {
		return "", reason.New(reason.BadStatusList, "%v", err)
	}
	return token.StatusList.List, nil
}
