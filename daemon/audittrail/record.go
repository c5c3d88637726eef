package audittrail

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// The results that are not the name of a reason code.
const (
	OK      = "ok"
	Started = "started" // the action is about to happen, outside the transaction of its record
)

// maxField is the length in bytes at which each field of an Event is cut.
const maxField = 1024

// An Event says who did what, to what, and with which result. It must contain no secret and no personal data. A
// subscriber appears only as "person:" and their DID.
type Event struct {
	// Actor is KIND:ID, such as "admin:alice" or "device:ID". Empty means the actor of the context; see [WithActor].
	Actor string `json:"actor"`
	// Action is NOUN.VERB, such as "certificate.revoke".
	Action string `json:"action"`
	// Target is KIND:ID, or empty.
	Target string `json:"target,omitempty"`
	// Result is OK or the name of a reason code; see [ResultOf]. Empty means OK.
	Result string `json:"result"`
	// Detail has further facts as NAME=VALUE, separated by spaces.
	Detail string `json:"detail,omitempty"`
	// Change is the id that the steps of one change share. Empty means that of the context, if any; see [InChange].
	Change string `json:"change,omitempty"`
}

// ResultOf returns the Result of an action that ended with err, which may be nil. It never includes the error's text.
func ResultOf(err error) string {
	if err == nil {
		return OK
	}
	code, refused := reason.CodeOf(err)
	if !refused {
		code = reason.ServiceFailed
	}
	return reason.Of(code).Slug
}

type actorKey struct{}

// WithActor returns a context whose events are attributed to an actor, unless they name their own.
func WithActor(ctx context.Context, actor string) context.Context {
	return context.WithValue(ctx, actorKey{}, actor)
}

// ActorOf returns the actor of a context, or "service" if it has none.
func ActorOf(ctx context.Context) string {
	actor, _ := ctx.Value(actorKey{}).(string)
	return cmp.Or(actor, "service")
}

type changeKey struct{}

// InChange returns a context whose events are the steps of one change. Within another change, they belong to that one.
// A search shows only the last step for each target, so that step must say what has changed.
func InChange(ctx context.Context) context.Context {
	return context.WithValue(ctx, changeKey{}, cmp.Or(ChangeOf(ctx), NewChange()))
}

// NewChange returns an id for Event.Change.
func NewChange() string { return rand.Text()[:16] }

// ChangeOf returns the id of a context's change, or "" if it has none.
func ChangeOf(ctx context.Context) string {
	id, _ := ctx.Value(changeKey{}).(string)
	return id
}

// Split returns an event as one or more, so that the trail cuts nothing off its detail. Each part is a change of its
// own, because a search shows only one record of a change. Three dots mark where a detail continues.
func Split(ctx context.Context, e Event) (parts []Event) {
	const mark = "..."
	change := cmp.Or(e.Change, ChangeOf(ctx), NewChange())
	for len(e.Detail) > maxField {
		part := e
		part.Detail = e.Detail[:maxField-len(mark)] + mark
		e.Detail = mark + e.Detail[maxField-len(mark):]
		parts = append(parts, part)
		e.Change = fmt.Sprintf("%s+%d", change, len(parts))
	}
	return append(parts, e)
}

// complete fills in the defaults. It also makes every field a text that SQL, JSON and a terminal leave unchanged.
func (e Event) complete(ctx context.Context) Event {
	clean := func(text string) string {
		return strings.Map(func(r rune) rune {
			if r < ' ' || r > '~' {
				return '?'
			}
			return r
		}, text[:min(len(text), maxField)])
	}
	return Event{clean(cmp.Or(e.Actor, ActorOf(ctx))), clean(e.Action), clean(e.Target), clean(cmp.Or(e.Result, OK)),
		clean(e.Detail), clean(cmp.Or(e.Change, ChangeOf(ctx)))}
}

// A Record is an event at its place in a chain.
type Record struct {
	Chain    string    `json:"chain"`
	Sequence int64     `json:"sequence"` // 1 for a chain's first record
	Time     time.Time `json:"time"`     // in whole milliseconds
	Event
	Previous Hash `json:"previous"` // of the record before this one, or zero
	Hash     Hash `json:"hash"`
}

// head returns the head of a chain that ends with r, and covers only r.
func (r *Record) head() Head {
	return Head{Chain: r.Chain, From: r.Sequence - 1, Size: r.Sequence, Hash: r.Hash, Time: r.Time.UnixMilli()}
}

// sum returns the hash of a record. docs/guides/operator/audit.md defines it.
func (r *Record) sum() Hash {
	b := append(make([]byte, 0, 512), "quorate audit record\n"...)
	b = append(b, r.Previous[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(r.Sequence))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Time.UnixMilli()))
	for _, field := range []string{r.Chain, r.Actor, r.Action, r.Target, r.Result, r.Detail, r.Change} {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(field))), field...)
	}
	return sha256.Sum256(b)
}

// A Hash is a SHA-256 hash. JSON shows it in hex.
type Hash [sha256.Size]byte

func (h Hash) String() string { return hex.EncodeToString(h[:]) }

// MarshalText implements encoding.TextMarshaler.
func (h Hash) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, h[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (h *Hash) UnmarshalText(text []byte) error {
	parsed, err := ledger.ParseHash(string(text))
	if err != nil {
		return err
	}
	*h = Hash(parsed)
	return nil
}

// Scan implements sql.Scanner. A damaged column becomes a wrong hash, which verification reports.
func (h *Hash) Scan(value any) error {
	b, _ := value.([]byte)
	*h = Hash{}
	copy(h[:], b)
	return nil
}
