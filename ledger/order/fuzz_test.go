package order

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/ledger"
)

// FuzzConfiguration gives a member a leader's configurations: none makes it panic, and one that is taken has the
// members who stay as voters, and nobody unknown.
func FuzzConfiguration(f *testing.F) {
	known := sets("abcd", "abcde")
	f.Add(raft.EncodeConfiguration(servers("abcd", "")))
	f.Add(raft.EncodeConfiguration(servers("abcd", "e")))
	f.Add(raft.EncodeConfiguration(servers("abx", "")))
	f.Add([]byte("noise"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if checkConfiguration(raw, known) != nil {
			return
		}
		voters := map[string]bool{}
		for _, s := range raft.DecodeConfiguration(raw).Servers {
			if len(s.ID) != 1 || s.ID[0] < 'a' || s.ID[0] > 'e' {
				t.Errorf("%q is nobody's name", s.ID)
			}
			voters[string(s.ID)] = voters[string(s.ID)] || s.Suffrage == raft.Voter
		}
		for _, name := range known[0] {
			if !voters[name] {
				t.Errorf("without %s", name)
			}
		}
	})
}

// FuzzParseSnapshot gives a member a leader's snapshots.
func FuzzParseSnapshot(f *testing.F) {
	for _, s := range []snapshot{{Version: 1, Blocks: []snapshotBlock{}}, {Version: 1, Height: 3, Blocks: []snapshotBlock{{Index: 9, Block: []byte{0x83, 1, 2, 3}}}}, {Version: 2}} {
		raw := ledger.Encode(s)
		f.Add(raw)
		f.Add(raw[:len(raw)/2])
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		s, blocks, err := parseSnapshot(raw)
		if err != nil {
			return
		}
		if string(ledger.Encode(s)) != string(raw) || len(blocks) != len(s.Blocks) {
			t.Errorf("%x is taken, and encodes to another", raw)
		}
	})
}

// written is a connection that keeps what is written, and brings no answer.
type written struct {
	net.Conn
	bytes.Buffer
}

func (w *written) Write(b []byte) (int, error)      { return w.Buffer.Write(b) }
func (w *written) Read([]byte) (int, error)         { return 0, io.EOF }
func (w *written) Close() error                     { return nil }
func (w *written) SetDeadline(time.Time) error      { return nil }
func (w *written) SetReadDeadline(time.Time) error  { return nil }
func (w *written) SetWriteDeadline(time.Time) error { return nil }

// Accept, Addr and Dial have a transport speak to it.
func (w *written) Accept() (net.Conn, error)                                { return nil, net.ErrClosed }
func (w *written) Addr() net.Addr                                           { return name("b") }
func (w *written) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) { return w, nil }

// messages are one of each kind, as the library writes them, and two that no honest member sends.
func messages() (honest, others [][]byte) {
	var out [][]byte
	h := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("b"), Addr: []byte("b")}
	for _, say := range []func(*raft.NetworkTransport) error{
		func(t *raft.NetworkTransport) error {
			entries := []*raft.Log{{Index: 5, Term: 2, Type: raft.LogCommand, Data: []byte{entryVersion, 7}}, {Index: 6, Term: 2, Type: raft.LogNoop}}
			return t.AppendEntries("a", "a", &raft.AppendEntriesRequest{RPCHeader: h, Term: 2, PrevLogEntry: 4, PrevLogTerm: 1, Entries: entries, LeaderCommitIndex: 4}, new(raft.AppendEntriesResponse))
		},
		func(t *raft.NetworkTransport) error { // a heartbeat
			return t.AppendEntries("a", "a", &raft.AppendEntriesRequest{RPCHeader: h, Term: 2}, new(raft.AppendEntriesResponse))
		},
		func(t *raft.NetworkTransport) error {
			return t.RequestVote("a", "a", &raft.RequestVoteRequest{RPCHeader: h, Term: 3, LastLogIndex: 9, LastLogTerm: 2}, new(raft.RequestVoteResponse))
		},
		func(t *raft.NetworkTransport) error {
			return t.RequestPreVote("a", "a", &raft.RequestPreVoteRequest{RPCHeader: h, Term: 3}, new(raft.RequestPreVoteResponse))
		},
		func(t *raft.NetworkTransport) error {
			return t.TimeoutNow("a", "a", &raft.TimeoutNowRequest{RPCHeader: h}, new(raft.TimeoutNowResponse))
		},
		func(t *raft.NetworkTransport) error {
			in := &raft.InstallSnapshotRequest{RPCHeader: h, SnapshotVersion: 1, Term: 2, LastLogIndex: 9, LastLogTerm: 2, Configuration: raft.EncodeConfiguration(servers("abc", "")), ConfigurationIndex: 1, Size: 3}
			return t.InstallSnapshot("a", "a", in, new(raft.InstallSnapshotResponse), strings.NewReader("abc"))
		},
		func(t *raft.NetworkTransport) error {
			return t.RequestVote("a", "a", &raft.RequestVoteRequest{RPCHeader: h, Term: 1<<64 - 1}, new(raft.RequestVoteResponse))
		},
		func(t *raft.NetworkTransport) error {
			h.ID = []byte("c")
			return t.RequestVote("a", "a", &raft.RequestVoteRequest{RPCHeader: h, Term: 3}, new(raft.RequestVoteResponse))
		},
	} {
		w := &written{}
		t := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: w, MaxPool: 1, Logger: hclog.NewNullLogger()})
		_ = say(t) // there is no answer
		_ = t.Close()
		out = append(out, w.Bytes())
	}
	return out[:len(out)-2], out[len(out)-2:]
}

// from is the receiver's end of a connection that a peer authenticated.
type from struct {
	net.Conn
	ended chan struct{}
}

func (from) Peer() string { return "b" }
func (c from) Close() error {
	defer close(c.ended)
	return c.Conn.Close()
}

// once is a listener that brings one connection.
type once chan net.Conn

func (o once) Accept() (net.Conn, error) {
	if c, ok := <-o; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (o once) Close() error   { return nil }
func (o once) Addr() net.Addr { return name("a") }

// FuzzMessages gives a member's orderer whatever a peer sends: the library gets what the peer says for itself and an
// honest one may say, and nothing else.
func FuzzMessages(f *testing.F) {
	honest, others := messages()
	for _, m := range append(honest, others...) {
		f.Add(m)
	}
	f.Add(bytes.Join(honest, nil))
	f.Add([]byte("\x00\x81\xa6Leader\xc6\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		v := vet{initial: raft.EncodeConfiguration(servers("abc", "")), known: func() [][]string { return sets("abc") }, term: func() uint64 { return 2 }, leader: func() string { return "b" },
			applied: func() uint64 { return 0 }, tail: minTail, checkFinalKept: func(string, []*raft.Log) error { return nil }, block: func(uint64, []byte) error { return nil }}
		ours, theirs := net.Pipe()
		c := from{theirs, make(chan struct{})}
		l := make(once, 1)
		l <- c
		close(l)
		cfg := RaftConfig{Self: "a", Listen: l, Log: slog.New(slog.DiscardHandler)}
		tr := newTransport(t.Context(), cfg, func(uint64, uint64) bool { return false }, v, func(string, *raft.InstallSnapshotRequest, []byte) error { return nil }, hclog.NewNullLogger())
		defer tr.Close()
		go io.Copy(io.Discard, ours)
		go func() {
			_, _ = ours.Write(raw)
			_ = ours.Close()
		}()
		for taken := 0; ; {
			select {
			case rpc := <-tr.Consumer():
				taken++
				if err := v.message("b", rpc.Command); err != nil {
					t.Errorf("%+v reaches the library: %v", rpc.Command, err)
				}
				if h := rpc.Command.(raft.WithRPCHeader).GetRPCHeader(); string(h.ID) != "b" {
					t.Errorf("%q speaks as %q", "b", h.ID)
				}
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
			case <-c.ended:
				if taken == 0 && slices.ContainsFunc(honest, func(m []byte) bool { return bytes.Equal(m, raw) }) {
					t.Error("an honest message does not reach the library")
				}
				return
			}
		}
	})
}

// spoken is a connection that brings what a peer said.
type spoken struct {
	written
	messages *messageReader
	ended    chan struct{}
}

func (s *spoken) Read(p []byte) (int, error) { return s.messages.Read(p) }
func (s *spoken) Close() error               { close(s.ended); return nil }
func (s *spoken) RemoteAddr() net.Addr       { return name("b") }

// layer is a once that a transport listens on.
type layer struct{ once }

func (layer) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) { return nil, net.ErrClosed }

// FuzzMessageReader: whatever the library takes for one message, the reader has seen as one: it never takes for bytes
// of a snapshot, or of a value, what the library goes on to decode. What an honest peer says passes as it is.
func FuzzMessageReader(f *testing.F) {
	honest, others := messages()
	for _, m := range append(honest, others...) {
		f.Add(m)
	}
	f.Add(bytes.Join(honest, nil))
	f.Add([]byte("\x02\x81\xa4Size\x05\x00\x81\xa7Entries\xdd\x00\x80\x00\x00"))
	f.Add([]byte("\x00\x81\xa4Size\x05\x00\x81\xa7Entries\xdd\x00\x80\x00\x00"))
	f.Add([]byte("\x00\x81\xa7Entries\x91\x81\xaaAppendedAt\xdb\xff\xff\xff\xff"))
	f.Add([]byte("\x02\x81\xa4Size\xd0\xff\x00\x81\xa7Entries\x90"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if slices.ContainsFunc(honest, func(m []byte) bool { return bytes.Equal(m, raw) }) {
			if got, err := io.ReadAll(newMessageReader(bytes.NewReader(raw), false)); err != nil || !bytes.Equal(got, raw) {
				t.Errorf("an honest message: %d of %d bytes pass, %v", len(got), len(raw), err)
			}
		}
		s := &spoken{messages: newMessageReader(bytes.NewReader(raw), false), ended: make(chan struct{})}
		l := make(once, 1)
		l <- s
		close(l)
		tr := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: layer{l}, MaxPool: 1, Logger: hclog.NewNullLogger()})
		defer tr.Close()
		for {
			select {
			case rpc := <-tr.Consumer():
				if in, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
					if n, _ := io.Copy(io.Discard, rpc.Reader); n != in.Size && !s.messages.exhausted() {
						t.Fatalf("%d bytes of a snapshot of %d", n, in.Size)
					}
				}
				if a, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && len(a.Entries) > maxEntries {
					t.Fatalf("%d entries", len(a.Entries))
				}
				if !s.messages.between() && !s.messages.exhausted() {
					t.Fatalf("%T: the library has read a message, and the reader is within one", rpc.Command)
				}
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
			case <-s.ended:
				return
			}
		}
	})
}

// TestMessageForms: what the library would make room for before it is read, and whatever it would read otherwise than
// the reader, does not pass.
func TestMessageForms(t *testing.T) {
	for _, c := range []struct {
		name, raw string
		answers   bool
		passes    bool
	}{
		{"a question", "\x01\x82\xa4Term\x05\xa2ID\xa1b", false, true},
		{"of a time of 4 GiB", "\x00\x81\xa7Entries\x91\x81\xaaAppendedAt\xdb\xff\xff\xff\xff", false, false},
		{"of 9 entries", "\x00\x81\xa7Entries\x99" + strings.Repeat("\x80", 9), false, false},
		{"with a name of another kind", "\x02\x81\x94SizE\x05", false, false},
		{"with a value that has others", "\x01\x81\xa4Term\x91\x05", false, false},
		{"of a snapshot of less than nothing", "\x02\x81\xa4Size\xd0\xff", false, false},
		{"an answer", "\xa0\x82\xa4Term\x05\xa7Success\xc3", true, true},
		{"an error", "\xa3why\xc0\xa0\x80", true, true},
		{"an answer with a time of 4 GiB", "\xa0\x81\xa1x\xc9\xff\xff\xff\xff\xff", true, false},
		{"an answer with entries", "\xa0\x81\xa7Entries\x90", true, false},
	} {
		got, err := io.ReadAll(newMessageReader(strings.NewReader(c.raw), c.answers))
		if c.passes != (err == nil) || c.passes && string(got) != c.raw || !c.passes && !errors.Is(err, errMessage) {
			t.Errorf("%s: %q, %v", c.name, got, err)
		}
	}
}

// between reports whether all that was seen of a message was passed on, and it is whole.
func (m *messageReader) between() bool {
	for _, n := range m.left {
		if n > 0 {
			return false
		}
	}
	return len(m.head) == 0 && m.pass == 0 && m.size == 0
}

func (m *messageReader) exhausted() bool {
	_, err := m.in.Peek(1)
	return err != nil
}
