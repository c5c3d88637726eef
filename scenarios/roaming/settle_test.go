package roaming

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

// The contract's refusal codes.
const (
	invalidCall, alreadySigned, backDated, notLatest, wrongValue, wrongState = 2, 3, 4, 5, 6, 7
	notCurrent, ownSettlement, notCreditor, monthNotOver, tooEarly           = 8, 9, 10, 11, 12
	notSealed, missingRole                                                   = 249, 250
)

const answerTime = 30 * 24 * time.Hour

func TestScenario(t *testing.T) { scenariotest.Run(t, Scenario()) }

// A pair is two operators whose tariff applies from start on.
type pair struct {
	*scenarios.Stage
	one, two Side
	start    time.Time
}

func play(t *testing.T, tariff string, test func(pair)) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		p := pair{Stage: s, start: s.NextMonth()}
		p.one, p.two = agree(s, p.start.Format("2006-01"), tariff)
		test(p)
	})
}

func (p pair) month(n int) string { return p.start.AddDate(0, n, 0).Format("2006-01") }

func (p pair) refused(code uint8, side Side, command string, arguments scenarios.Args) {
	p.Refused(scenarios.Refusal(code), side.Party, side.call(command, arguments))
}

func (p pair) fails(what string, code uint8, err error) {
	got, _ := reason.CodeOf(err)
	p.Equal(what, got, scenarios.Refusal(code))
}

func (p pair) state(want string) {
	var m struct{ State string }
	p.Query(name, "settlement", p.one.arguments(scenarios.Args{"month": p.one.Month}), &m)
	p.Equal("the month's state", m.State, want)
}

func (p pair) send(side Side, command, kind, text string, arguments scenarios.Args) error {
	_, _, err := side.Send(p.Ctx, command, kind, []byte(text), arguments)
	return err
}

func (p pair) settle(side Side, alone bool) Result {
	r, err := side.Settle(p.Ctx, alone)
	p.Check(err)
	return r
}

func TestSigning(t *testing.T) {
	play(t, storyTariff, func(p pair) {
		tariff := func(replaces int, arbiter string) scenarios.Args {
			return scenarios.Args{"kind": "tariff", "replaces": replaces, "arbiter": arbiter}
		}
		p.fails("its own arbiter", invalidCall, p.send(p.one, "propose", "tariff", storyTariff, tariff(1, "op-one")))
		p.fails("a second first version", notLatest,
			p.send(p.one, "propose", "tariff", storyTariff, tariff(0, "regulator")))
		p.fails("another context", notSealed, p.send(p.one, "propose", "aa14", "text", tariff(1, "regulator")))
		ref, version, err := p.one.Send(p.Ctx, "propose", "ir21", []byte("text"), scenarios.Args{"kind": "ir21"})
		p.Check(err)
		terms := scenarios.Args{"version": version, "month": p.one.Month, "sealed": ref.Commitment[:]}
		p.Submit("op-one", p.one.call("sign", terms))
		p.refused(alreadySigned, p.one, "sign", terms)
		p.refused(missingRole, Side{Party: "op-two", Partner: "op-one", Signatories: p.one.Signatories}, "sign", terms)
		p.Appoint("op-two", name, "signatory", "", p.one.Signatories...)
		p.refused(alreadySigned, Side{Party: "op-two", Partner: "op-one", Signatories: p.one.Signatories},
			"sign", terms)
		p.refused(wrongValue, p.two, "sign",
			scenarios.Args{"version": version, "month": p.one.Month, "sealed": make([]byte, 32)})
		p.refused(wrongState, p.two, "acknowledge", scenarios.Args{"version": version})
		p.Submit("op-one", p.one.call("withdraw", scenarios.Args{"version": version}))
		p.Equal("agreed after a withdrawal", p.Submit("op-two", p.two.call("sign", terms)), false)
		p.refused(wrongState, p.two, "withdraw", scenarios.Args{"version": 1})
		p.Submit("op-two", p.two.call("acknowledge", scenarios.Args{"version": 1}))
		p.SetTime(p.start)
		p.Equal("agreed in a month that has begun", p.Submit("op-one", p.one.call("sign", terms)), true)
		p.fails("an early report", monthNotOver, p.send(p.one, "report", "report", `{"usage": {}}`, nil))
	})
}

func TestNotice(t *testing.T) {
	play(t, storyTariff, func(p pair) {
		p.SetTime(p.start)
		current := func(month int) bool {
			var d map[string]any
			p.Query(name, "in_force", p.one.arguments(scenarios.Args{"time": p.start.AddDate(0, month, 0).Unix()}), &d)
			return d != nil
		}
		p.refused(tooEarly, p.two, "terminate", scenarios.Args{"month": p.month(2)})
		p.refused(missingRole, Side{Party: "op-two", Partner: "op-one", Signatories: p.two.Signatories[:1]},
			"terminate", scenarios.Args{"month": p.month(4)})
		for month := 200; month >= 4; month-- { // These must not make a settlement run out of work.
			p.Submit("op-two", p.two.call("terminate", scenarios.Args{"month": p.month(month)}))
		}
		p.refused(wrongState, p.one, "terminate", scenarios.Args{"month": p.month(5)})
		p.Equal("in force", []bool{current(-1), current(3), current(4), current(300)},
			[]bool{false, true, false, false})
		p.SetTime(p.start.AddDate(0, 5, 0))
		report(p.Stage, p.one, usage("AAAT1", "AAAT2", 1, 9))
		report(p.Stage, p.two, usage("AAAT2", "AAAT1", 9, 1))
		p.settle(p.one, false)
	})
}

func TestSilentPartner(t *testing.T) {
	committed := strings.Replace(storyTariff, `"Unconditional"`, `"`+dealRevenue+`", "commitment": {"value": 100}`, 1)
	play(t, committed, func(p pair) {
		p.SetTime(p.start.AddDate(0, 1, 0))
		stale := strings.Replace(string(usage("AAAT1", "AAAT2", 1, 1)), `"service"`, `"yearMonth": 199901, "service"`,
			1)
		p.Equal("a record of another month is refused", p.send(p.one, "report", "report", stale, nil) != nil, true)
		p.Check(p.send(p.one, "report", "report", `{"usage": {"inbound": []}}`, nil))
		_, err := p.one.Settle(p.Ctx, true)
		p.fails("settling alone at once", tooEarly, err)
		p.SetTime(p.World.Now().Add(answerTime))
		p.Equal("the shortfall of a month without traffic", p.settle(p.one, true).Net, int64(10_000))
		_, err = p.two.Accept(p.Ctx)
		p.Equal("accepting without a report", errors.Is(err, ErrDisagree), true)
		p.SetTime(p.World.Now().Add(answerTime - time.Second))
		p.state("settled")
		p.SetTime(p.World.Now().Add(time.Second))
		p.state("accepted")
		p.fails("a late dispute", wrongState, p.send(p.two, "dispute", "dispute", "too late", nil))

		paid := p.two.call("paid", scenarios.Args{"month": p.two.Month})
		p.Submit("op-two", paid)
		p.fails("the debtor's own remittance", notCreditor, p.send(p.two, "dispute", "dispute", "no", nil))
		p.Check(p.send(p.one, "dispute", "dispute", "no money came", nil))
		p.state("accepted")
		p.Submit("op-two", paid)
		p.state("remitted")
		p.SetTime(p.World.Now().Add(answerTime))
		p.state("paid")
	})
}

func TestLyingPartner(t *testing.T) {
	play(t, storyTariff, func(p pair) {
		p.SetTime(p.start.AddDate(0, 1, 0))
		report(p.Stage, p.one, usage("AAAT1", "AAAT2", 1, 9))
		report(p.Stage, p.two, usage("AAAT2", "AAAT1", 900, 1))
		rejected := func(what string) {
			_, err := p.one.Accept(p.Ctx)
			p.Equal(what, errors.Is(err, ErrDisagree), true)
			p.Check(p.send(p.one, "dispute", "dispute", what, nil))
		}
		p.settle(p.two, false)
		rejected("inflated usage")
		p.one.Limit = new(int64(1_000_000))

		report(p.Stage, p.two, usage("AAAT2", "AAAT1", 9, 1))
		m, err := p.two.month(p.Ctx)
		p.Check(err)
		p.Refused(scenarios.Refusal(wrongValue), "op-two", m.Offer.call(p.two, "settle"))
		r := p.settle(p.two, false)
		p.Check(p.send(p.two, "dispute", "dispute", "withdrawn", nil))
		m, err = p.two.month(p.Ctx)
		p.Check(err)
		honest, forged := *m.Offer, *m.Offer
		forged.Tariff[0]++
		p.Refused(scenarios.Refusal(notCurrent), "op-two", forged.call(p.two, "settle"))
		forged, r.Net = honest, 9999
		forged.Result = sealedvalue.Digest(p.Seal("op-two", p.two.context("result"), r.encode(), "op-one"))
		p.Submit("op-two", forged.call(p.two, "settle"))
		p.Refused(scenarios.Refusal(ownSettlement), "op-two", forged.call(p.two, "accept"))
		p.Refused(scenarios.Refusal(wrongValue), "op-one", honest.call(p.one, "accept"))
		rejected("a forged result")
		forged = honest
		forged.Creditor = "op-one"
		p.Submit("op-two", forged.call(p.two, "settle"))
		rejected("another creditor")

		decision := scenarios.Call{
			Contract: name,
			Command:  "decide",
			Arguments: p.one.arguments(scenarios.Args{
				"month":    p.one.Month,
				"creditor": "op-two",
				"sealed":   p.Seal("regulator", p.one.context("decision"), []byte("0.87"), "op-one", "op-two"),
			}),
		}
		p.Appoint("op-two", name, "arbiter", "", p.ServiceKey("op-two"))
		p.Refused(scenarios.Refusal(missingRole), "op-two", decision)
		p.Appoint("regulator", name, "arbiter", "", p.ServiceKey("regulator"))
		p.Submit("regulator", decision)
		p.state("accepted")
		p.Refused(scenarios.Refusal(wrongState), "regulator", decision)
	})
}

func TestHonestPartner(t *testing.T) {
	play(t, storyTariff, func(p pair) {
		p.SetTime(p.start.AddDate(0, 1, 0))
		report(p.Stage, p.one, usage("AAAT1", "AAAT2", 1, 9))
		report(p.Stage, p.two, usage("AAAT2", "AAAT1", 9, 1))
		p.Equal("net", p.settle(p.one, false).Net, int64(-87))
		_, err := p.two.Accept(p.Ctx)
		p.Check(err)
		p.Submit("op-two", p.two.call("paid", scenarios.Args{"month": p.two.Month}))
		p.state("paid")
	})
}

func TestSettleChecksThePartnersReport(t *testing.T) {
	play(t, storyTariff, func(p pair) {
		p.SetTime(p.start.AddDate(0, 1, 0))
		report(p.Stage, p.one, usage("AAAT1", "AAAT2", 0, 100))
		report(p.Stage, p.two, usage("AAAT2", "AAAT1", 200, 0))
		_, err := p.one.Settle(p.Ctx, false)
		p.failsWith(err, "owe 22.00 net, but your report shows 11.00 (to agree, add --despite-differences=22.00)")

		// The partner replaces its report after the side has seen the difference.
		o := options{Side: p.one}
		p.Check(o.setLimit("22.00"))
		report(p.Stage, p.two, usage("AAAT2", "AAAT1", 60_000_000, 0))
		_, err = o.Settle(p.Ctx, false)
		p.failsWith(err, "you would owe 6600000.00 net")
		p.state("open")
		report(p.Stage, p.two, usage("AAAT2", "AAAT1", 200, 0))
		p.Equal("net", p.settle(o.Side, false).Net, int64(-2200))
	})
}

func TestAReportCannotLowerWhatThePartnerEarns(t *testing.T) {
	balanced := strings.Replace(storyTariff, `"rate": {"linearPrice": 0.11}`,
		`"balancedRate": {"linearPrice": 1}, "unbalancedRate": {"linearPrice": 0.01}`, 1)
	play(t, balanced, func(p pair) {
		p.SetTime(p.start.AddDate(0, 1, 0))
		report(p.Stage, p.one, usage("AAAT1", "AAAT2", 0, 100))
		report(p.Stage, p.two, usage("AAAT2", "AAAT1", 100, 100))
		p.settle(p.one, false)
		_, err := p.two.Accept(p.Ctx)
		p.failsWith(err, "you would owe -1.00 net, but your report shows -87.65")
	})
}

func TestReviewRefusesAMadeUpResult(t *testing.T) {
	play(t, storyTariff, func(p pair) {
		for _, test := range []struct {
			context string
			line    Line
			want    string
		}{
			{p.one.context("result"), Line{Direction: inbound, Volume: strings.Repeat("9", 201)}, "the volume"},
			{p.one.context("result"), Line{Direction: "\x1b[2J"}, "the direction"},
			{p.in(1).one.context("result"), Line{Direction: inbound}, "the value is sealed for"},
		} {
			sealed := p.Seal("op-one", test.context, Result{Lines: []Line{test.line}}.encode(), "op-two")
			var m Status
			p.Check(json.Unmarshal(fmt.Appendf(nil, `{"settler": "op-one", "offer": {"result": "%x"}}`, sealed), &m))
			_, err := p.two.Review(p.Ctx, m)
			p.failsWith(err, test.want)
		}
	})
}
