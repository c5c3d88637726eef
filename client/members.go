package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// Members reads and verifies a channel's member sets.
type Members struct{ c *Client }

// Members returns the calls for member sets.
func (c *Client) Members() Members { return Members{c} }

// Current returns the current member set and the epoch that proves it. The caller must check the epoch's age. A
// node cannot withhold a newer set, because the epoch names the current one. Afterwards, [Client.Trust] has the chain
// from the trust policy's set.
func (ms Members) Current(ctx context.Context) (*ledger.MemberSet, *verify.Epoch, error) {
	type found struct {
		set   *ledger.MemberSet
		epoch *verify.Epoch
	}
	f, err := withFreshest(ms.c, func(f found) time.Time { return f.epoch.AsOf }, func() (found, error) {
		trust, err := ms.follow(ctx)
		if err != nil {
			return found{}, err
		}
		raw, err := ms.c.transport.get(ctx, ms.c.transport.v1("/epoch"))
		if err != nil {
			return found{}, err
		}
		epoch, err := verify.LastEpoch(ms.c.Following(ctx), raw)
		if err != nil {
			return found{}, err
		}
		set := cmp.Or(ms.c.Trust().Members(), trust.Members())
		if ledger.Sum(ledger.Encode(set)) != epoch.MemberSet {
			return found{}, untrusted("the epoch at entry %d does not name member set %d", epoch.LogIndex, set.Number)
		}
		return found{set, epoch}, nil
	})
	return f.set, f.epoch, err
}

// Latest returns the current member set and the channel's record. It verifies that the set descends from the trust
// policy's set. It does not verify the rest of the record, or that no newer set exists; [Members.Current]
// verifies the latter.
func (ms Members) Latest(ctx context.Context) (*ledger.MemberSet, *record.Channel, error) {
	var trust *verify.Trust
	ch, err := withFailover(ms.c, func() (*record.Channel, error) {
		ch, err := fetchChannelRecord(ctx, ms.c)
		if err != nil {
			return nil, err
		}
		if trust, err = ms.follow(ctx); err != nil {
			return nil, err
		}
		ch.MemberSet = ledger.Encode(trust.Members())
		return ch, nil
	})
	if err != nil {
		return nil, nil, err
	}
	return trust.Members(), ch, nil
}

// Admission returns the channel's newest admission of a candidate, or nil if there has been none. The admission may
// have ended; see [record.Admission.StateAt]. On an idle channel, a proposal whose activation delay has passed shows
// here only after the next block. The result is unverified.
//
// The channel's record from [Members.Latest] has the last decision that a newcomer must accept.
func (c *Client) Admission(ctx context.Context) (*record.Admission, error) {
	return withFailover(c, func() (*record.Admission, error) {
		for rec, err := range c.Records(ctx, record.KindAdmission, nil, nil) {
			if err != nil {
				return nil, err
			}
			var a record.Admission
			if err := ledger.Decode(rec.Value, &a); err != nil {
				return nil, untrusted("the admission: %v", err)
			}
			return &a, nil
		}
		return nil, nil
	})
}

// ByHash fetches the member-set document with the given hash and passes it to proved for verification. Use the
// Members method of the [verify.Epoch] or [verify.VerifiedStatus] that names the hash.
func (ms Members) ByHash(
	ctx context.Context, document ledger.Hash, proved func(document []byte) (*ledger.MemberSet, error),
) (*ledger.MemberSet, error) {
	return withFailover(ms.c, func() (*ledger.MemberSet, error) {
		links, err := ms.Links(ctx)
		if err != nil {
			return nil, err
		}
		for _, l := range links {
			if ledger.Sum(l.Document) == document {
				return proved(l.Document)
			}
		}
		return proved(links[len(links)-1].Document) // proved reports the mismatch
	})
}

// ofEpoch fetches the member set of an epoch, and checks it against the epoch's hash.
func (ms Members) ofEpoch(ctx context.Context, e *verify.Epoch) (*ledger.MemberSet, error) {
	return ms.ByHash(ctx, e.MemberSet, e.Members)
}

// Follow fetches the member sets that follow the trust policy's set. The client trusts the last one from then
// on, if an epoch proves that it took effect.
func (ms Members) Follow(ctx context.Context) error {
	_, err := ms.follow(ctx)
	return err
}

// follow is like Follow, and returns a Trust that knows its member set. The result of Client.Trust may
// not, because SetPolicy can run at any time.
func (ms Members) follow(ctx context.Context) (*verify.Trust, error) {
	base := ms.c.Trust()
	if err := base.Usable(ms.c.cfg.Now()); err != nil {
		return nil, err
	}
	next, err := ms.fetchTrust(ctx, base)
	if code, _ := reason.CodeOf(err); code == reason.MemberSetNotCurrent {
		// retry once, because the members may have changed between the two requests
		next, err = ms.fetchTrust(ctx, base)
	}
	if err != nil {
		return nil, err
	}
	for {
		switch known := ms.c.known.Load(); {
		case known.File() != base.File():
			return ms.follow(ctx) // The policy was replaced meanwhile.
		case known.Members() != nil && !next.Supersedes(known):
			return known, nil
		case ms.c.known.CompareAndSwap(known, next):
			return next, nil
		}
	}
}

// fetchTrust fetches and verifies the chain from base to the current member set, and the epoch that names that set.
func (ms Members) fetchTrust(ctx context.Context, base *verify.Trust) (*verify.Trust, error) {
	way := &ledger.MemberChain{}
	var err error
	if way.Links, err = ms.links(ctx, beforeSetOf(base)); err != nil {
		return nil, err
	}
	// The policy's own set needs no proof.
	postQuantum := base.File().PostQuantum()
	if len(way.Links) > 1 && !postQuantum {
		if way.Epoch, err = ms.c.transport.get(ctx, ms.c.transport.v1("/epoch")); err != nil {
			return nil, err
		}
	}
	if postQuantum {
		if err := ms.addHandovers(ctx, base, way); err != nil {
			return nil, err
		}
	}
	return base.Follow(way)
}

// Links returns the channel's member sets, oldest first. It starts with the trust policy's set if the policy
// names one. The result is unverified; check it with [verify.Trust] or [ledger.Walk].
func (ms Members) Links(ctx context.Context) ([]ledger.MemberSetLink, error) {
	return ms.links(ctx, beforeSetOf(ms.c.Trust()))
}

// ReportedMembers is what a node says about the members. It is unverified.
type ReportedMembers struct {
	Links []ledger.MemberSetLink // all member sets, oldest first
	Set   *ledger.MemberSet      // the last of them
	AsOf  time.Time              // of the node's checkpoint; zero unless a quorum of Set has cosigned that
}

// Reported returns the members as a node reports them. It needs no valid trust policy, and proves nothing.
func (ms Members) Reported(ctx context.Context) (*ReportedMembers, error) {
	links, err := ms.links(ctx, nil)
	if err != nil {
		return nil, err
	}
	set, err := ledger.ParseMemberSet(links[len(links)-1].Document)
	if err != nil {
		return nil, untrusted("member set: %v", err)
	}
	note, err := ms.c.transport.get(ctx, ms.c.transport.v1("/checkpoint"))
	if err != nil {
		return nil, err
	}
	reported := &ReportedMembers{Links: links, Set: set}
	for _, postQuantum := range []bool{false, true} { // The kind of the client's policy decides what the node sends.
		if v, err := set.PolicyOfKind(postQuantum, 0, 0).Verify(note); err == nil {
			reported.AsOf = time.Unix(int64(v.Time), 0)
		}
	}
	return reported, nil
}

// links returns the member sets whose record keys are greater than after.
func (ms Members) links(ctx context.Context, after []byte) ([]ledger.MemberSetLink, error) {
	ctx = WithAnnounced(ctx) // The members have signed each set.
	var links []ledger.MemberSetLink
	for rec, err := range ms.c.Records(ctx, record.KindMemberSet, nil, after) {
		if err != nil {
			return nil, err
		}
		var r record.StoredMemberSet
		if err := ledger.Decode(rec.Value, &r); err != nil || len(links) == ledger.MaxMemberLinks {
			return nil, untrusted("the member sets do not decode, or are more than %d", ledger.MaxMemberLinks)
		}
		links = append(links, r.Link())
	}
	if len(links) > 0 {
		return links, nil
	}
	first, err := ms.genesis(ctx)
	if err != nil {
		return nil, err
	}
	return []ledger.MemberSetLink{{Document: first, Signatures: []ledger.MemberSignature{}}}, nil
}

// genesis returns the first member-set document from log index 1, unverified.
func (ms Members) genesis(ctx context.Context) (document []byte, err error) {
	check := func(raw []byte) error {
		entry, err := ledger.ParseEntry(raw)
		if err != nil || entry.Op == nil || len(entry.Op.Body) > ledger.MaxBody {
			return untrusted("entry 1 does not bootstrap a consortium")
		}
		_, args, err := ledger.ParseBody(entry.Op.Body)
		genesisOp, ok := args.(*ledger.Consortium)
		if err != nil || !ok {
			return untrusted("entry 1 does not bootstrap a consortium")
		}
		document = genesisOp.MemberSet
		return nil
	}
	_, err = ms.c.transport.ask(ctx, request{
		method: http.MethodGet,
		path:   ms.c.transport.v1("/entries/1"),
		check:  check,
	})
	return document, err
}

// All returns every member set that the channel has had, newest first. They are verified.
func (ms Members) All(ctx context.Context) ([]*ledger.MemberSet, error) {
	return withFailover(ms.c, func() ([]*ledger.MemberSet, error) { return ms.all(ctx) })
}

// all returns all member sets, newest first. The client trusts the newest, and verifies each earlier one by the
// hash in its successor.
func (ms Members) all(ctx context.Context) (out []*ledger.MemberSet, err error) {
	trust, err := ms.follow(ctx)
	if err != nil {
		return nil, err
	}
	links, err := ms.links(ctx, nil)
	if err != nil {
		return nil, err
	}
	for i := len(links) - 1; i >= 0; i-- {
		m, err := ledger.ParseMemberSet(links[i].Document)
		if err != nil {
			return nil, untrusted("member set: %v", err)
		}
		if len(out) == 0 {
			if now := ledger.Encode(trust.Members()); !bytes.Equal(now, links[i].Document) {
				continue // newer than the trusted set
			}
		} else if ledger.Sum(links[i].Document) != out[len(out)-1].Previous {
			return nil, untrusted("member set %d is not the one before %d", m.Number, out[len(out)-1].Number)
		}
		out = append(out, m)
	}
	if n := len(out); n == 0 || out[n-1].Number != 1 {
		return nil, untrusted("the reported member sets do not link the first set to the trusted one")
	}
	return out, nil
}

// beforeSetOf returns the record key that precedes the member set of a trust policy, or nil if t names no set.
func beforeSetOf(t *verify.Trust) []byte {
	if t == nil || t.File().Set == nil {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, t.File().Set.Number-1)
}
