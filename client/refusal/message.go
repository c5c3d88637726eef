package refusal

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// Message says why a certificate was refused with code. If a line key's quota or namespaces are the cause, it names the
// key and the limit. Otherwise it returns the code's sentence and the [Explainer.Detail].
func (x *Explainer) Message(ctx context.Context, der []byte, code reason.Code) string {
	detail := x.Detail(ctx, der, code)
	if detail == "" {
		return reason.Of(code).Sentence
	}
	var message string
	if x.publisher.CA == nil {
		switch code {
		case reason.QuotaDay, reason.QuotaTotal:
			message = x.quotaMessage(ctx, code == reason.QuotaDay)
		case reason.NameNotOwned, reason.SerialNotOwned:
			message = x.namespaceMessage(ctx, detail, code)
		}
	}
	if message == "" {
		message = reason.Of(code).Sentence + " Detail: " + detail
	}
	return message
}

// namespaceMessage returns the message for a name or serial outside the line key's namespaces. It returns "" if the
// detail shows another cause, or if the line key is not known.
func (x *Explainer) namespaceMessage(ctx context.Context, detail string, code reason.Code) string {
	x.load(ctx)
	if x.line == nil {
		return ""
	}
	quoted, ok := strings.CutSuffix(detail, scope(x.line, code))
	name, err := strconv.Unquote(quoted)
	if !ok || err != nil || name == "" || quoted != `"`+name+`"` {
		return ""
	}
	if code == reason.SerialNotOwned {
		name = "serial " + name
	}
	limit := "It has no namespace."
	if names := namespaces(x.line); names != "" {
		limit = "It is limited to " + names + "."
	}
	return fmt.Sprintf("Line key %x may not publish %s. %s", x.line.Key[:4], name, limit)
}

// quotaMessage says whether the line key or its organisation has reached its daily or total quota. It returns "" if no
// node reports their usage.
func (x *Explainer) quotaMessage(ctx context.Context, daily bool) string {
	x.load(ctx)
	if x.line == nil {
		return ""
	}
	line := x.line.Line
	org := x.line.Organisation
	x.usageOnce.Do(func() {
		x.lineUsage = x.usage(ctx, x.line.Key[:])
		x.orgUsage = x.usage(ctx, line.Owner[:])
	})
	if x.lineUsage == nil || x.orgUsage == nil {
		return ""
	}
	lineLimit := line.QuotaTotal
	lineUsed := x.lineUsage.Total
	orgLimit := org.QuotaTotal
	orgUsed := x.orgUsage.Total
	period := "in total"
	flag := "--quota-total"
	retry := ""
	if daily {
		lineLimit = line.QuotaDay
		lineUsed = x.lineUsage.Published
		orgLimit = org.QuotaDay
		orgUsed = x.orgUsage.Published
		period = "per day"
		flag = "--quota-day"
		retry = ", or retry after 00:00 UTC"
	}
	if min(lineLimit, orgLimit) == 0 { // Another day changes nothing.
		retry = ""
	}
	// The quota with less room is the cause. Neither may be used up, because a dry run consumes nothing.
	if lineLimit-min(lineLimit, lineUsed) < orgLimit-min(orgLimit, orgUsed) {
		return fmt.Sprintf("Line key %x has reached its limit of %s %s (organisation limit: %s). Register a key with a higher %s%s.",
			x.line.Key[:4], certificates(lineLimit), period, thousands(orgLimit), flag, retry)
	}
	return fmt.Sprintf("Organisation %s has reached its limit of %s %s. Raise it with quorate org update %s%s.",
		org.Name, certificates(orgLimit), period, flag, retry)
}

// usage returns today's usage of a line key or organisation as a node reports it, or nil if no node answers.
func (x *Explainer) usage(ctx context.Context, id []byte) *record.Usage {
	ctx = client.WithAnnounced(ctx) // The record only explains a refusal.
	u := new(record.Usage)
	for rec, err := range x.publisher.Client.Records(ctx, record.KindUsage, id, nil) {
		if err != nil || slices.Equal(rec.Key, id) && ledger.Decode(rec.Value, u) != nil {
			return nil
		}
		break // The exact key sorts first.
	}
	if u.Day != ledger.MillisOf(x.publisher.Now()).Day() {
		u.Published = 0
	}
	return u
}

func certificates(n uint64) string {
	if n == 1 {
		return "1 certificate"
	}
	return thousands(n) + " certificates"
}

// thousands formats a number with commas, as in 10,000.
func thousands(n uint64) string {
	if n < 1000 {
		return strconv.FormatUint(n, 10)
	}
	return fmt.Sprintf("%s,%03d", thousands(n/1000), n%1000)
}
