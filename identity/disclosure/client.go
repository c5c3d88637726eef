package disclosure

// This file has the steps that the regulator and the operators' admins take.

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"filippo.io/age"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// maxAnswer is the size limit of an Answer as JSON, in bytes.
const maxAnswer = 64 << 10

// NewOpening returns the confidential part of a new request about a sub. The regulator must keep it.
func NewOpening(subject string) Opening {
	return Opening{ID: login.NewID(), Subject: subject, Salt: rand.Text()}
}

// Terms are the public parts of a request that the regulator chooses.
type Terms struct {
	App       string // the client id
	Reference string // 1 to 200 bytes
	Recipient *age.X25519Recipient
	Expires   time.Time // within 90 days
}

// File puts a request on the ledger. The caller must sign with a regulator's service key.
func File(ctx context.Context, caller *client.Caller, o Opening, t Terms) error {
	call, err := client.NewCall(Contract, "request", "", map[string]any{
		"id":         o.ID,
		"app":        t.App,
		"reference":  t.Reference,
		"commitment": o.commitment(),
		"recipient":  t.Recipient.String(),
		"expires":    t.Expires.Unix(),
	})
	if err != nil {
		return err
	}
	_, err = caller.Call(ctx, call)
	return err
}

// Get returns a request and verifies it against the log, or fails with reason.UnknownDisclosure. Its approvals are only
// those that have been confirmed.
func Get(ctx context.Context, c *client.Client, id string) (*Request, error) {
	if !login.ValidID(id) {
		return nil, reason.New(reason.UnknownDisclosure, "an id has 32 lower-case hexadecimal digits")
	}
	v, err := c.Contracts().Get(ctx, Contract, requestPrefix+id)
	if errors.Is(err, ledger.ErrNotFound) {
		return nil, reason.New(reason.UnknownDisclosure, "%s", id)
	} else if err != nil {
		return nil, err
	}
	return requestOf(v.Value)
}

// List returns the requests whose ids start with prefix, with all their approvals. A node reports them, and they are
// not verified.
func List(ctx context.Context, c *client.Client, prefix string) ([]*Request, error) {
	list := []*Request{}
	for item, err := range c.Contracts().QueryAll(ctx, Contract, "requests", map[string]any{"id": prefix}) {
		if err != nil {
			return nil, err
		}
		r, err := requestOf(item)
		if err != nil {
			return nil, err
		}
		list = append(list, r)
	}
	return list, nil
}

func requestOf(value any) (*Request, error) {
	encoded, err := contract.EncodeValue(value)
	if err != nil {
		return nil, err
	}
	return decodeRequest(encoded)
}

// Approval returns the operations with which an operator's admins approve a request. The last one is the approval. The
// others withdraw appointments that are no longer needed, because a key can have only ledger.MaxOwnRoles of them.
// Submit them with ledger.EachAlone.
func Approval(
	ctx context.Context, c *client.Client, r *Request, operator string, id ledger.OrgID,
) (bodies [][]byte, _ error) {
	if operator != r.Operator && operator != r.Home {
		return nil, reason.New(reason.NotAuthorised,
			"the request does not name %s as the app's operator or the home operator", operator)
	}
	spent, _, err := c.Contracts().Query(ctx, Contract, "spent", map[string]any{"key": r.Key, "operator": operator},
		contract.Page{})
	if err != nil {
		return nil, err
	}
	appointment := func(scope string, withdraw bool) []byte {
		a := ledger.Appoint{Contract: Contract, Organisation: id, Role: approvalRole, Scope: scope, Withdraw: withdraw}
		copy(a.Key[:], r.Key)
		return ledger.EncodeBody(ledger.OpAppoint, a)
	}
	const mostWithdrawn = 8 // An offer holds only a few changes. The next approval withdraws more.
	scopes, _ := spent.([]any)
	for _, item := range scopes {
		if scope, _ := item.(string); login.ValidID(scope) && scope != r.ID && len(bodies) < mostWithdrawn {
			bodies = append(bodies, appointment(scope, true))
		}
	}
	return append(bodies, appointment(r.ID, false)), nil
}

// Fetch asks the app's operator for the result of a request, decrypts it, and checks that the operator that it names
// has recorded it on the ledger. While an approval is missing, it fails with reason.DisclosureNotApproved.
func Fetch(
	ctx context.Context, c *client.Client, policy outbound.Policy, o Opening, key *age.X25519Identity,
) (*Result, error) {
	r, err := Get(ctx, c, o.ID)
	if err != nil {
		return nil, err
	}
	if !r.Opens(o) {
		return nil, reason.New(reason.DisclosureMismatch, "the sub or the salt differs")
	}
	if key.Recipient().String() != r.Recipient {
		return nil, reason.New(reason.DisclosureMismatch, "the result is encrypted to %s, and the key is %s",
			r.Recipient, key.Recipient())
	}
	services, err := endpoints.Get(ctx, c, r.Operator)
	if err != nil {
		return nil, err
	}
	answer, err := post(ctx, policy, services.Service("login")+Path, o)
	if err != nil {
		return nil, err
	}
	result := new(Result)
	plain, err := age.Decrypt(bytes.NewReader(answer.Encrypted), key)
	if err != nil {
		return nil, fmt.Errorf("decrypting the result: %w", err)
	}
	if err := json.NewDecoder(plain).Decode(result); err != nil {
		return nil, fmt.Errorf("decrypting the result: %w", err)
	}
	if err := awaitRecord(ctx, c, o.ID, result.Operator, answer); err != nil {
		return nil, err
	}
	return result, nil
}

func post(ctx context.Context, policy outbound.Policy, url string, o Opening) (answer Answer, err error) {
	body, err := json.Marshal(o)
	if err != nil {
		return answer, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return answer, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Close = true
	// The operator may have to search all of its subjects.
	resp, err := outbound.New(outbound.Config{Policy: policy, Timeout: 5 * time.Minute, MaxBody: maxAnswer}).Do(req)
	if err != nil {
		return answer, fmt.Errorf("cannot reach the app's operator: %w", err)
	}
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") == problem.ContentType {
		return answer, problem.Read(resp)
	}
	if resp.StatusCode != http.StatusOK {
		return answer, fmt.Errorf("%s answers %s", url, resp.Status)
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return answer, fmt.Errorf("reading the answer of the app's operator: %w", err)
	}
	return answer, nil
}

// awaitRecord checks that an operator has recorded the hash of an answer. Anyone can encrypt to the regulator, so only
// this shows who wrote the result. It tries for a few seconds, because the node may be behind.
func awaitRecord(ctx context.Context, c *client.Client, id, operator string, a Answer) error {
	for delay := 50 * time.Millisecond; ; delay *= 2 {
		r, err := Get(ctx, c, id)
		if err != nil {
			return err
		}
		if r.recorded(operator, a) {
			return nil
		}
		if delay > 2*time.Second {
			return reason.New(reason.DisclosureMismatch, "the home operator has not recorded this result")
		}
		if !daemon.Sleep(ctx, delay) {
			return ctx.Err()
		}
	}
}
