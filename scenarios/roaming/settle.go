package roaming

import (
	"bytes"
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"maps"

	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// An Envelope is a sealed document as the parties keep and exchange it. Only its Seal goes on the ledger.
type Envelope struct {
	Seal scenarios.Hex `json:"seal"`
	Salt scenarios.Hex `json:"salt"`
	Body []byte        `json:"body"`
}

// Seal puts a document into an envelope.
func Seal(body []byte) Envelope {
	seal, salt := client.Commit(body)
	return Envelope{seal, salt, body}
}

// Open parses an envelope's JSON, and checks the body against the seal.
func Open(data []byte) (e Envelope, err error) {
	if err = json.Unmarshal(data, &e); err == nil {
		err = client.CheckCommitment(e.Seal, e.Salt, e.Body)
	}
	if err != nil {
		return Envelope{}, reason.New(reason.BadArguments, "not an intact envelope: %v", err)
	}
	return e, nil
}

// A Side is one operator in its dealings with another.
type Side struct {
	Party, Partner string
	Signatories    []crypto.Signer // cosign its calls
}

func (s Side) arguments(more scenarios.Args) scenarios.Args {
	arguments := scenarios.Args{"party": s.Party, "partner": s.Partner}
	maps.Copy(arguments, more)
	return arguments
}

func (s Side) call(command string, arguments scenarios.Args) scenarios.Call {
	return scenarios.Call{Contract: name, Command: command, Arguments: s.arguments(arguments), Cosigners: s.Signatories}
}

// A Month is what a side needs to settle: the tariff, its own report and its partner's.
type Month struct {
	Name                 string // such as "2030-01"
	Tariff, Ours, Theirs Envelope
}

func (s Side) creditor(r Result) string {
	if r.Net < 0 {
		return s.Partner
	}
	return s.Party
}

// Settle rates a month. It returns the result, its envelope for the partner, and the call that offers it.
func (s Side) Settle(m Month) (Result, Envelope, scenarios.Call, error) {
	r, err := Rate(m.Tariff.Body, m.Ours.Body, m.Theirs.Body)
	if err != nil {
		return Result{}, Envelope{}, scenarios.Call{}, err
	}
	body, err := json.Marshal(r)
	e := Seal(body)
	return r, e, s.call("settle", scenarios.Args{"month": m.Name, "tariff": []byte(m.Tariff.Seal), "ours": []byte(m.Ours.Seal),
		"theirs": []byte(m.Theirs.Seal), "result": []byte(e.Seal), "creditor": s.creditor(r)}), err
}

// ErrDisagree reports a settlement that does not follow from the documents.
var ErrDisagree = errors.New("the settlement does not match")

// Accept recomputes the partner's settlement from the documents that it names, and accepts it if it is right. The
// result is from the partner's point of view.
func (s Side) Accept(ctx context.Context, l scenarios.Ledger, m Month, result Envelope) (Result, error) {
	var offered struct {
		Tariff  scenarios.Hex
		Reports map[string]scenarios.Hex
	}
	if err := l.Query(ctx, name, "settlement", s.arguments(scenarios.Args{"month": m.Name}), &offered); err != nil {
		return Result{}, err
	}
	if !bytes.Equal(offered.Tariff, m.Tariff.Seal) || !bytes.Equal(offered.Reports[s.Party], m.Ours.Seal) ||
		!bytes.Equal(offered.Reports[s.Partner], m.Theirs.Seal) {
		return Result{}, fmt.Errorf("%w: the month is not settled on this tariff and these reports", ErrDisagree)
	}
	partner := Side{Party: s.Partner, Partner: s.Party}
	r, recomputed, _, err := partner.Settle(Month{m.Name, m.Tariff, m.Theirs, m.Ours})
	if err != nil {
		return Result{}, err
	}
	if !bytes.Equal(recomputed.Body, result.Body) {
		return Result{}, fmt.Errorf("%w: the partner's result is not the recomputed one, whose net is %s", ErrDisagree, money(r.Net))
	}
	_, err = scenarios.Do(ctx, l, s.call("accept", scenarios.Args{"month": m.Name, "result": []byte(result.Seal), "creditor": partner.creditor(r)}))
	return r, err
}

// money formats cents.
func money(cents int64) string {
	if cents < 0 {
		return "-" + money(-cents)
	}
	return fmt.Sprintf("%d.%02d", cents/100, cents%100)
}
