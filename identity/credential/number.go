package credential

// This file checks that the issuer of a credential may assert the phone number in it.

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/verify"
	"github.com/quorate-pki/quorate/verify/login"
)

// fetchRanges returns the proofs of an operator's number ranges, by prefix.
func fetchRanges(ctx context.Context, nodes *client.Client, operator string) (map[string]login.Evidence, error) {
	ranges := map[string]login.Evidence{}
	for item, err := range nodes.Contracts().QueryAll(ctx, numbers.Contract, "ranges",
		map[string]any{"holder": operator}) {
		if err != nil {
			// ledger.ErrNotFound has another meaning in Fetch.
			return nil, fmt.Errorf("reading the issuer's number ranges: %v", err)
		}
		prefix, _ := item.(string)
		v, err := nodes.Contracts().Get(ctx, numbers.Contract, numbers.RangePrefix+prefix)
		if err != nil {
			return nil, fmt.Errorf("reading the issuer's number ranges: %v", err)
		}
		ranges[prefix] = login.Evidence{Receipt: string(v.Receipt), Status: string(v.StatusProof)}
	}
	return ranges, nil
}

// verifyNumber sets the claim phone_number_verified if the number was disclosed, whatever the issuer said. A ported
// number is never verified: its statement names the person's DID, so a credential does not carry it.
func (v *Verifier) verifyNumber(issuer string, claims map[string]any, now time.Time) {
	delete(claims, "phone_number_verified")
	if _, shown := claims["phone_number"]; !shown {
		return
	}
	number, _ := claims["phone_number"].(string)
	holder, err := numbers.FindHolder(number, func(prefix string) (holder string, _ error) {
		proof, found := v.Issuers[issuer].Ranges[prefix]
		if !found {
			return "", nil
		}
		written, _, err := verify.Value(v.Trust, []byte(proof.Receipt), []byte(proof.Status), numbers.Contract,
			numbers.RangePrefix+prefix, now, cmp.Or(v.MaxAge, DefaultMaxAge))
		if err != nil {
			return "", err
		}
		err = cbor.Unmarshal(written.Value, &holder)
		return holder, err
	})
	claims["phone_number_verified"] = err == nil &&
		numbers.Decide(numbers.Assertion{Operator: issuer, Number: number}, numbers.Facts{Holder: holder}, now) == nil
}
