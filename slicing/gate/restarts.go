package gate

// This file notices that one of the operator's own SMFs has restarted. Such an SMF has lost its sessions, and may give
// their addresses to sessions that the gate never sees. Nothing that a partner says counts here.

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

// An smf is the operator's own SMF of a session.
type smf struct {
	Host  string `json:"host"`
	ID    string `json:"id"`    // its NF instance id
	Since int64  `json:"since"` // Unix nanoseconds; the session is lost if the SMF has started after that
}

// keys returns where the table 's' has three times, in Unix nanoseconds: when a new instance last appeared at the host,
// when this instance was last running there, and its latest recovery time.
func (m *smf) keys() [3]key {
	return [3]key{keyOf("s", false, m.Host), keyOf("s", false, m.Host+" "+m.ID), keyOf("s", false, " "+m.ID)}
}

func (s *records) timesOf(m *smf) (times [3]int64, _ error) {
	for i, k := range m.keys() {
		value, closer, err := s.db.Get([]byte(k))
		if errors.Is(err, pebble.ErrNotFound) {
			continue
		}
		if err != nil {
			return times, err
		}
		times[i], _ = binary.Varint(value)
		closer.Close()
	}
	return times, nil
}

// noteSMF reads and records which SMF has written a message about the session at an address. It returns nil if the
// message does not say. A late answer proves only that its SMF was running when the request was sent.
func (x *exchange) noteSMF(h http.Header, body []byte, address string, sent int64) (*smf, error) {
	id, started := slicing.SMFOf(h, body)
	if id == "" {
		return nil, nil
	}
	host, _, _ := strings.Cut(address, "/")
	s := x.gate.records
	m := &smf{Host: host, ID: id, Since: max(sent, started)}
	s.mu.Lock()
	defer s.mu.Unlock()
	old, err := s.timesOf(m)
	if err != nil {
		return nil, x.broken(err)
	}
	next := [3]int64{0, sent, started}
	if old[1] == 0 {
		now := x.gate.daemon.Now().UnixNano()
		next = [3]int64{now, now, started}
	}
	for i, k := range m.keys() {
		if next[i] > old[i] {
			if err := s.db.Set([]byte(k), binary.AppendVarint(nil, next[i]), pebble.NoSync); err != nil {
				return nil, x.broken(err)
			}
		}
	}
	return m, nil
}

// lost reports whether the SMF that a partner's request goes to has restarted since it created the session. Instances
// may share a host, so one that another has displaced counts again once it has created a further session.
func (x *exchange) lost() (bool, error) {
	if x.request.Outbound || x.record == nil || x.record.SMF == nil {
		return false, nil
	}
	g := x.gate
	m := x.record.SMF
	times, err := g.records.timesOf(m)
	if err != nil {
		return false, x.broken(err)
	}
	if times[0] > times[1] || times[2] > m.Since {
		return true, nil
	}
	if g.cfg.NRF == nil {
		return false, nil
	}
	lost, err := g.askNRF(x.incoming.Context(), m)
	if err != nil {
		g.daemon.Log.Error("cannot ask the NRF about an SMF", "error", err)
		return false, reason.New(reason.Internal, "the gate cannot tell whether the session still exists")
	}
	return lost, nil
}

// askNRF reports whether an SMF's profile shows that it has stopped or restarted (3GPP TS 29.510 clause 5.2.2.9).
func (g *Gate) askNRF(ctx context.Context, m *smf) (lost bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	request := &http.Request{URL: new(*g.cfg.NRF), Header: http.Header{}}
	request.URL.Path = "/nnrf-nfm/v1/nf-instances/" + m.ID
	answer, err := g.upstream.RoundTrip(request.WithContext(ctx))
	if err != nil {
		return false, err
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusNotFound {
		return true, nil
	} else if answer.StatusCode != http.StatusOK {
		return false, fmt.Errorf("it answers with status %d", answer.StatusCode)
	}
	var profile struct {
		NFStatus     string
		RecoveryTime time.Time
	}
	body, err := readBody(answer.Body, answer.ContentLength, maxAnswer)
	if err != nil {
		return false, err
	}
	if err := json.Unmarshal(body, &profile); err != nil {
		return false, err
	}
	return profile.NFStatus == "SUSPENDED" || profile.RecoveryTime.After(time.Unix(0, m.Since)), nil
}
