package oidc

// This file reaches a person's phone through the operator's own systems.

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Phones says how an operator reaches its subscribers. The pages offer only the methods that it sets up.
type Phones struct {
	App     bool             // the operator has an app that uses the API of package phone
	SIM     *callout.SIM     // may be nil
	Tokens  *callout.Tokens  // may be nil
	Webhook *callout.Webhook // may be nil
	Links   bool             // the webhook sends onboarding links by text message
	Dialling
}

// A prompter sends requests to people, by the methods that the operator has set up.
type prompter struct {
	cfg          *Config
	writer       *store.Writer
	sessions     *sessions
	promptLimits *promptLimits
	hasher       *hasher
	clients      *clients
	passkeys     *relyingParty
	approvals    *approvals

	prompts *simPrompts
}

// offers reports whether the operator has set a method up.
func (p *prompter) offers(method string) bool {
	switch phones := p.cfg.Phones; method {
	case methodPhone:
		return phones.App || phones.SIM != nil
	case methodQR:
		return phones.App
	case methodLink:
		return phones.Links && p.passkeys != nil && phones.Webhook != nil
	}
	return method == methodPasskey && p.passkeys != nil
}

func promptOf(r *phone.Request) callout.Prompt {
	return callout.Prompt{Kind: r.Kind, Summary: r.Summary()}
}

// announcement returns the function that queues a waiting session's event for the webhook, or nil if it has no event.
func (p *prompter) announcement(ctx context.Context, s *session, to addressee) (func(*store.Tx), error) {
	q := &s.Prompt
	e := callout.Event{
		Type: callout.LoginRequest,
		Data: callout.Data{Phone: to.number, Expires: s.Deadline, Language: to.language},
	}
	switch {
	case q.Method == methodLink:
		e.Type = callout.OnboardingLink
		e.Data.URL = p.onboardingURL(s, to.number)
	case q.Method == methodPhone && p.cfg.Phones.Webhook != nil && (p.cfg.Phones.App || q.ByPasskey):
		r, err := p.approvals.request(s)
		if err != nil {
			return nil, err
		}
		e.Data.Prompt = promptOf(r)
		if q.ByPasskey {
			e.Data.URL = p.cfg.Issuer + approvalPath + p.hasher.approvalToken(s.id)
		}
	case q.Method == methodPhone && q.sender.anonymous() && !p.cfg.Phones.App:
		// A request that takes no pass to the SIM must not count.
		_, err := p.clients.app(s.Ask.ClientID)
		return nil, err
	default:
		return nil, nil
	}
	e.Data.Pass = p.hasher.passFor(q.sender, to.number, s.AskedAt)
	lane := callout.Apps
	if q.sender.anonymous() {
		lane = callout.Anonymous
	}
	_, queue, err := p.cfg.Phones.Webhook.Prepare(ctx, lane, s.party(), e)
	if is(err, reason.WebhookQueueFull) && e.Data.URL == "" { // The app can fetch the request without the event.
		return nil, nil
	}
	return queue, err
}

// maxPrompts is how many requests of anonymous browsers wait at the SIM platform, and how many others.
const maxPrompts = 1000

// simPrompts are the requests that wait at the SIM platform. When all slots are taken, the sender with the most gives
// one up.
type simPrompts struct {
	anonymous, others *share.Slots
	running           sync.WaitGroup
	ctx               context.Context // ends with Provider.Run
	stop              context.CancelFunc
}

func newSIMPrompts() *simPrompts {
	slots := func() *share.Slots {
		return share.NewSlots(maxPrompts, maxPrompts).WithEviction(time.Second, 5*time.Second)
	}
	ctx, stop := context.WithCancel(context.Background())
	return &simPrompts{anonymous: slots(), others: slots(), ctx: ctx, stop: stop}
}

// promptSIM asks the SIM of a number to approve a stored session. It works in the background, so that the browser's
// response is the same for every number.
func (p *prompter) promptSIM(s session, number string) {
	p.prompts.running.Go(func() {
		err := p.askSIM(p.prompts.ctx, &s, number)
		if err != nil && p.prompts.ctx.Err() == nil &&
			!is(err, reason.UnknownPerson, reason.LoginNotPending, reason.LoginTooWeak,
				reason.WrongPerson, reason.WrongMatchingCode, reason.KeyCoolingOff, reason.ApprovalMismatch) {
			p.cfg.Logger.Warn("cannot ask a SIM to approve a login", "error", err)
		}
	})
}

func (p *prompter) askSIM(ctx context.Context, s *session, number string) error {
	who, err := p.cfg.Persons.ByPhone(ctx, number)
	if err != nil {
		return err
	}
	if who.Status != login.Active || !who.HasCard() {
		return nil
	}
	r, err := p.approvals.requestTo(ctx, who, s)
	if err != nil {
		return err
	}
	r.Approval.Claims = without(r.Approval.Claims, r.Declined...) // A SIM's prompt offers no choice of claims.
	var keys []login.Key
	for _, k := range who.Keys {
		if k.Kind == login.Card {
			keys = append(keys, k.Key)
		}
	}
	consent := r.Consent(nil)
	question := callout.SignRequest{Phone: number, Expires: s.Deadline.UTC().Truncate(time.Second), Prompt: promptOf(r)}
	question.Code = s.Prompt.Code
	question.Pass = p.hasher.passFor(s.Prompt.sender, number, s.AskedAt)
	a, err := p.callSIM(ctx, s, question, r.ApprovalMessage(consent), keys)
	if err != nil {
		s.purgeAt = s.AskedAt.Add(pageLifetime) // The platform's outage must not count against the app for a day.
		p.denyUnanswerable(ctx, s)
		return err
	}
	switch a.Result {
	case callout.Signed: // This checks the typed code, and the session and the person again.
		_, err := p.approvals.answerFromPhone(ctx, phone.Answer{RequestID: s.id, Code: a.Code, Consent: consent,
			KeyID: a.KeyID, Signature: login.Signature{Value: a.Signature}})
		return err
	case callout.Declined:
		return p.sessions.deny(ctx, s, s.loginEvent(who.DID, "denied", "method="+s.Prompt.Method))
	}
	p.denyUnanswerable(ctx, s)
	return nil
}

// denyUnanswerable denies a session that the SIM has not answered, if no other answer can come. A browser keeps
// waiting, because a failure would reveal that the number is enrolled.
func (p *prompter) denyUnanswerable(ctx context.Context, s *session) {
	if s.Flow != flowCIBA || s.Prompt.ByPasskey || p.cfg.Phones.App {
		return
	}
	s.Refusal = reason.CalloutFailed
	_ = p.sessions.deny(ctx, s) // Otherwise the request expires.
}

func (p *prompter) callSIM(
	ctx context.Context, s *session, r callout.SignRequest, message []byte, keys []login.Key,
) (callout.SignAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Deadline.Sub(p.cfg.Now()))
	defer cancel()
	slots := p.prompts.others
	if s.Prompt.sender.anonymous() {
		slots = p.prompts.anonymous
	}
	leave, err := slots.Occupy(ctx, s.party(), cancel)
	if err != nil {
		return callout.SignAnswer{}, err
	}
	defer leave()
	return p.cfg.Phones.SIM.Sign(ctx, r, message, keys)
}

// tokenOwner returns the number of an operator token. Each token works once.
func (p *prompter) tokenOwner(ctx context.Context, token, clientID, origin string) (string, error) {
	if p.cfg.Phones.Tokens == nil || strings.TrimSpace(token) == "" || len(token) > 8<<10 {
		return "", invalidRequest("an operator token has 1 to 8192 bytes, and needs an operator with an entitlement server")
	}
	number, err := p.cfg.Phones.Tokens.Owner(ctx, callout.TokenRequest{
		Token:     token,
		ClientID:  clientID,
		AppOrigin: origin,
	})
	if is(err, reason.CalloutFailed) { // The cause may name internal hosts.
		p.cfg.Logger.Warn("cannot check an operator token", "error", err)
		err = reason.New(reason.CalloutFailed, "")
	}
	if err != nil {
		return "", err
	}
	fresh, err := p.writer.Exec(ctx,
		`INSERT INTO oidc_assertions (id, purge_at) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
		digest(tokenHint+token), p.cfg.Now().Add(24*time.Hour).UnixMilli())
	if err != nil {
		return "", err
	}
	if !fresh {
		return "", reason.New(reason.BadOperatorToken, "")
	}
	return number, nil
}

// stop cancels the requests that wait at the SIM platform, and returns when they have ended.
func (p *prompter) stop() {
	p.prompts.stop()
	p.prompts.running.Wait()
}

// An addressee says where a prompt goes. Only methodPhone and methodLink need one. The session does not store it.
type addressee struct {
	number   string // in E.164 form
	language string // of the person's browser, or ""
}

// askPerson stores a draft as waiting for the answer to a prompt, and sends that prompt. It fills in the prompt's
// target, and the matching code of a browser.
func (p *prompter) askPerson(ctx context.Context, s *session, q prompt, to addressee) error {
	switch q.Method {
	case methodPhone:
		q.target = p.hasher.target(to.number)
	case methodLink:
		q.target = p.hasher.target("link " + to.number)
	}
	if q.Method == methodPhone && s.Flow != flowCIBA {
		q.Code = newMatchingCode()
	}

	now := p.cfg.Now()
	s.Prompt = q
	s.AskedAt = now
	s.purgeAt = now.Add(pageLifetime)
	if q.sender.unsolicited() {
		s.purgeAt = now.Add(missedLifetime)
	}
	s.advance(stateWaiting, now.Add(answerLifetime))
	if q.Method == methodLink {
		s.Deadline = s.purgeAt
	}

	queueEvent, err := p.announcement(ctx, s, to)
	if err != nil {
		return err
	}
	if err := p.promptLimits.insert(ctx, s, queueEvent); err != nil {
		return fmt.Errorf("storing a login: %w", err)
	}
	if q.Method == methodPhone && p.cfg.Phones.SIM != nil && s.Ask.allows(methodPhone) {
		p.promptSIM(*s, to.number)
	}
	return nil
}

func (p *prompter) onboardingURL(s *session, number string) string {
	address := p.cfg.Issuer + signInPath(s.id) + "/link"
	if pass := p.hasher.passFor(s.Prompt.sender, number, s.AskedAt); pass != "" {
		address += "?pass=" + pass
	}
	return address + "#" + p.hasher.onboardingToken(s, number)
}

func newMatchingCode() string {
	var random [8]byte
	rand.Read(random[:])
	return fmt.Sprintf("%04d", binary.BigEndian.Uint64(random[:])%10_000)
}
