package slicing

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/reason"
)

// Terms are what the two parties of a link agreed on. The ledger has only a commitment to them.
type Terms struct {
	Visited PLMN    `json:"visited"`
	Home    PLMN    `json:"home"`
	Slices  []Slice `json:"slices"` // the home network's S-NSSAIs

	// ToHome and ToVisited are the API paths that may be called in each direction. Each covers the paths below it.
	ToHome    []string `json:"to_home"`
	ToVisited []string `json:"to_visited"`

	Start time.Time `json:"start,omitzero"`
	End   time.Time `json:"end,omitzero"`
	// DrainSeconds is how long releases still pass after the link has stopped.
	DrainSeconds int `json:"drain_seconds"`
	// Contract is the SHA-256 of a commercial contract, in hexadecimal. It is optional.
	Contract string `json:"contract,omitempty"`
}

// DefaultTerms returns terms for home-routed roaming: discovery, slice selection, tokens, authentication, subscriber
// data and PDU sessions. Callbacks may have any path, because the gate passes only those that the visited network gave.
func DefaultTerms(visited, home PLMN, homeSlices ...Slice) Terms {
	return Terms{
		Visited: visited, Home: home, Slices: homeSlices, DrainSeconds: 30,
		ToHome: []string{
			"/nnrf-disc", "/nnrf-nfm", "/nnssf-nsselection", "/oauth2/token", "/nausf-auth", "/nudm-sdm", "/nudm-uecm",
			"/nsmf-pdusession",
		},
		ToVisited: []string{"/"},
	}
}

const (
	maxListed = 256 // slices, and paths in each direction
	maxDrain  = 24 * 60 * 60
)

func (t *Terms) check() error {
	for _, plmn := range []PLMN{t.Visited, t.Home} {
		if _, err := ParsePLMN(string(plmn)); err != nil {
			return err
		}
	}
	for _, p := range slices.Concat(t.ToHome, t.ToVisited) {
		if !cleanPath(p) || len(p) > 256 {
			return fmt.Errorf("%.80q is not a path such as /nsmf-pdusession", p)
		}
	}
	hash, err := hex.DecodeString(t.Contract)
	switch {
	case t.Visited.Network() == t.Home.Network():
		return errors.New("the visited and the home PLMN are the same")
	case len(t.Slices) == 0 || max(len(t.Slices), len(t.ToHome), len(t.ToVisited)) > maxListed:
		return fmt.Errorf("terms have 1 to %d slices, and at most as many paths in each direction", maxListed)
	case !t.End.IsZero() && !t.End.After(t.Start):
		return errors.New("the end is not after the start")
	case t.DrainSeconds < 0 || t.DrainSeconds > maxDrain:
		return errors.New("the drain time is negative or longer than a day")
	case err != nil || len(hash) != 0 && len(hash) != 32:
		return errors.New("the contract's hash is not a SHA-256 in hexadecimal")
	}
	return nil
}

// covers reports whether a path is one of the prefixes or lies below one.
func covers(prefixes []string, path string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool {
		rest, ok := strings.CutPrefix(path, prefix)
		return ok && (rest == "" || rest[0] == '/' || prefix == "/")
	})
}

// An Offer is a link's terms with the signature of one side. It travels as a JSON file, which both parties keep.
// It is confidential.
type Offer struct {
	ID       ID              `json:"id"`
	Body     json.RawMessage `json:"terms"` // the id commits to this JSON without its white space
	Salt     []byte          `json:"salt"`
	Replaces ID              `json:"replaces,omitzero"`
	Signed   []byte          `json:"signed"` // a ledger.Signed in CBOR

	Terms Terms `json:"-"` // the decoded Body
}

// MaxOffer is the size in bytes of the largest offer file.
const MaxOffer = 256 << 10

// ParseOffer decodes an offer and checks its terms against its id. The ledger checks the signature.
// The error has the code reason.OfferInvalid.
func ParseOffer(data []byte) (*Offer, error) {
	o := new(Offer)
	if err := o.decode(data); err != nil {
		return nil, reason.New(reason.OfferInvalid, "%v", err)
	}
	return o, nil
}

func (o *Offer) decode(data []byte) error {
	if err := input.StrictJSON(data, o); err != nil {
		return err
	}
	var body bytes.Buffer
	if err := json.Compact(&body, o.Body); err != nil {
		return errors.New("the terms are missing")
	}
	if client.CheckCommitment(o.ID[:], o.Salt, body.Bytes()) != nil {
		return errors.New("the terms do not match the link's id")
	}
	if err := input.StrictJSON(o.Body, &o.Terms); err != nil {
		return err
	}
	return o.Terms.check()
}

// WriteFile writes the offer durably, to a file that only its owner can read.
func (o *Offer) WriteFile(name string) error {
	data, err := json.MarshalIndent(o, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(name, append(data, '\n'), 0o600)
}
