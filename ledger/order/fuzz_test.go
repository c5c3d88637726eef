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

// FuzzConfiguration checks that no configuration from a leader causes a panic. An accepted one has every remaining
// member as a voter, and no unknown member.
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
				t.Errorf("%q is not a member", s.ID)
			}
			voters[string(s.ID)] = voters[string(s.ID)] || s.Suffrage == raft.Voter
		}
		for _, name := range known[0] {
			if !voters[name] {
				t.Errorf("%s is not a voter", name)
			}
		}
	})
}

// FuzzParseSnapshot checks that every accepted snapshot has exactly one encoding.
func FuzzParseSnapshot(f *testing.F) {
	for _, s := range []snapshot{
		{Version: 1, Blocks: []snapshotBlock{}},
		{Version: 1, Height: 3, Blocks: []snapshotBlock{{Index: 9, Block: []byte{0x83, 1, 2, 3}}}},
		{Version: 2},
	} {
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
			t.Errorf("%x was accepted, but encodes differently", raw)
		}
	})
}

// recordingConn is a connection that records writes, and returns EOF on reads.
type recordingConn struct {
	net.Conn
	bytes.Buffer
}

func (w *recordingConn) Write(b []byte) (int, error)      { return w.Buffer.Write(b) }
func (w *recordingConn) Read([]byte) (int, error)         { return 0, io.EOF }
func (w *recordingConn) Close() error                     { return nil }
func (w *recordingConn) SetDeadline(time.Time) error      { return nil }
func (w *recordingConn) SetReadDeadline(time.Time) error  { return nil }
func (w *recordingConn) SetWriteDeadline(time.Time) error { return nil }

// Accept lets a recordingConn serve as the stream layer of a transport, together with Addr and Dial.
func (w *recordingConn) Accept() (net.Conn, error)                                { return nil, net.ErrClosed }
func (w *recordingConn) Addr() net.Addr                                           { return name("b") }
func (w *recordingConn) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) { return w, nil }

// messages returns one message of each kind as the library encodes it, and two that no honest member sends.
func messages() (honest, others [][]byte) {
	var out [][]byte
	h := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("b"), Addr: []byte("b")}
	for _, say := range []func(*raft.NetworkTransport) error{
		func(t *raft.NetworkTransport) error {
			entries := []*raft.Log{
				{Index: 5, Term: 2, Type: raft.LogCommand, Data: []byte{entryVersion, 7}},
				{Index: 6, Term: 2, Type: raft.LogNoop},
			}
			return t.AppendEntries("a", "a", &raft.AppendEntriesRequest{
				RPCHeader: h, Term: 2, PrevLogEntry: 4, PrevLogTerm: 1, Entries: entries, LeaderCommitIndex: 4,
			}, new(raft.AppendEntriesResponse))
		},
		func(t *raft.NetworkTransport) error { // a heartbeat
			return t.AppendEntries("a", "a", &raft.AppendEntriesRequest{RPCHeader: h, Term: 2},
				new(raft.AppendEntriesResponse))
		},
		func(t *raft.NetworkTransport) error {
			return t.RequestVote("a", "a", &raft.RequestVoteRequest{
				RPCHeader: h, Term: 3, LastLogIndex: 9, LastLogTerm: 2,
			}, new(raft.RequestVoteResponse))
		},
		func(t *raft.NetworkTransport) error {
			return t.RequestPreVote("a", "a", &raft.RequestPreVoteRequest{RPCHeader: h, Term: 3},
				new(raft.RequestPreVoteResponse))
		},
		func(t *raft.NetworkTransport) error {
			return t.TimeoutNow("a", "a", &raft.TimeoutNowRequest{RPCHeader: h}, new(raft.TimeoutNowResponse))
		},
		func(t *raft.NetworkTransport) error {
			in := &raft.InstallSnapshotRequest{
				RPCHeader: h, SnapshotVersion: 1, Term: 2, LastLogIndex: 9, LastLogTerm: 2,
				Configuration: raft.EncodeConfiguration(servers("abc", "")), ConfigurationIndex: 1, Size: 3,
			}
			return t.InstallSnapshot("a", "a", in, new(raft.InstallSnapshotResponse), strings.NewReader("abc"))
		},
		func(t *raft.NetworkTransport) error {
			return t.RequestVote("a", "a", &raft.RequestVoteRequest{RPCHeader: h, Term: 1<<64 - 1},
				new(raft.RequestVoteResponse))
		},
		func(t *raft.NetworkTransport) error {
			h.ID = []byte("c")
			return t.RequestVote("a", "a", &raft.RequestVoteRequest{RPCHeader: h, Term: 3},
				new(raft.RequestVoteResponse))
		},
	} {
		w := &recordingConn{}
		t := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: w, MaxPool: 1, Logger: hclog.NewNullLogger(),
		})
		_ = say(t) // there is no response
		_ = t.Close()
		out = append(out, w.Bytes())
	}
	return out[:len(out)-2], out[len(out)-2:]
}

// authenticatedConn is the receiving end of a connection from member b.
type authenticatedConn struct {
	net.Conn
	ended chan struct{}
}

func (authenticatedConn) Peer() string { return "b" }
func (c authenticatedConn) Close() error {
	defer close(c.ended)
	return c.Conn.Close()
}

// onceListener is a listener that returns one connection.
type onceListener chan net.Conn

func (o onceListener) Accept() (net.Conn, error) {
	if c, ok := <-o; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (o onceListener) Close() error   { return nil }
func (o onceListener) Addr() net.Addr { return name("a") }

// FuzzMessages checks that a message reaches the library only if it is valid and names its real sender.
func FuzzMessages(f *testing.F) {
	honest, others := messages()
	for _, m := range append(honest, others...) {
		f.Add(m)
	}
	f.Add(bytes.Join(honest, nil))
	f.Add([]byte("\x00\x81\xa6Leader\xc6\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		v := vet{
			initial:        raft.EncodeConfiguration(servers("abc", "")),
			known:          func() [][]string { return sets("abc") },
			term:           func() uint64 { return 2 },
			leader:         func() string { return "b" },
			applied:        func() uint64 { return 0 },
			tail:           minTail,
			checkFinalKept: func(string, []*raft.Log) error { return nil },
			block:          func(uint64, []byte) error { return nil },
		}
		ours, theirs := net.Pipe()
		c := authenticatedConn{theirs, make(chan struct{})}
		l := make(onceListener, 1)
		l <- c
		close(l)
		cfg := RaftConfig{Self: "a", Listen: l, Log: slog.New(slog.DiscardHandler)}
		tr := newTransport(t.Context(), cfg, func(uint64, uint64) bool { return false }, v,
			func(string, *raft.InstallSnapshotRequest, []byte) error { return nil }, hclog.NewNullLogger())
		defer tr.Close()
		go tr.accept(l)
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
					t.Errorf("%+v reached the library: %v", rpc.Command, err)
				}
				if h := rpc.Command.(raft.WithRPCHeader).GetRPCHeader(); string(h.ID) != "b" {
					t.Errorf("%q sent a message as %q", "b", h.ID)
				}
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
			case <-c.ended:
				if taken == 0 && slices.ContainsFunc(honest, func(m []byte) bool { return bytes.Equal(m, raw) }) {
					t.Error("a valid message did not reach the library")
				}
				return
			}
		}
	})
}

// replayConn is a connection that returns a peer's bytes through a messageReader.
type replayConn struct {
	recordingConn
	messages *messageReader
	ended    chan struct{}
}

func (s *replayConn) Read(p []byte) (int, error) { return s.messages.Read(p) }
func (s *replayConn) Close() error               { close(s.ended); return nil }
func (s *replayConn) RemoteAddr() net.Addr       { return name("b") }

// streamLayer adapts an onceListener for a transport.
type streamLayer struct{ onceListener }

func (streamLayer) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return nil, net.ErrClosed
}

// FuzzMessageReader checks that the reader and the library agree on where each message ends, so that the library never
// decodes bytes that the reader skipped. Valid messages must pass unchanged.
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
			got, err := io.ReadAll(newMessageReader(bytes.NewReader(raw), false))
			if err != nil || !bytes.Equal(got, raw) {
				t.Errorf("a valid message: %d of %d bytes passed, %v", len(got), len(raw), err)
			}
		}
		s := &replayConn{messages: newMessageReader(bytes.NewReader(raw), false), ended: make(chan struct{})}
		l := make(onceListener, 1)
		l <- s
		close(l)
		tr := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: streamLayer{l}, MaxPool: 1, Logger: hclog.NewNullLogger(),
		})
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
					t.Fatalf("%T: the library has finished a message, but the reader has not", rpc.Command)
				}
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
			case <-s.ended:
				return
			}
		}
	})
}

// TestMessageForms checks that the reader rejects messages that would make the library allocate too much, or that the
// library would parse differently.
func TestMessageForms(t *testing.T) {
	for _, c := range []struct {
		name, raw string
		answers   bool
		passes    bool
	}{
		{"request", "\x01\x82\xa4Term\x05\xa2ID\xa1b", false, true},
		{"timestamp of 4 GiB", "\x00\x81\xa7Entries\x91\x81\xaaAppendedAt\xdb\xff\xff\xff\xff", false, false},
		{"nine entries", "\x00\x81\xa7Entries\x99" + strings.Repeat("\x80", 9), false, false},
		{"field name that is not a string", "\x02\x81\x94SizE\x05", false, false},
		{"nested value", "\x01\x81\xa4Term\x91\x05", false, false},
		{"negative snapshot size", "\x02\x81\xa4Size\xd0\xff", false, false},
		{"response", "\xa0\x82\xa4Term\x05\xa7Success\xc3", true, true},
		{"error response", "\xa3why\xc0\xa0\x80", true, true},
		{"response with a timestamp of 4 GiB", "\xa0\x81\xa1x\xc9\xff\xff\xff\xff\xff", true, false},
		{"response with entries", "\xa0\x81\xa7Entries\x90", true, false},
	} {
		got, err := io.ReadAll(newMessageReader(strings.NewReader(c.raw), c.answers))
		if c.passes != (err == nil) || c.passes && string(got) != c.raw || !c.passes && !errors.Is(err, errMessage) {
			t.Errorf("%s: %q, %v", c.name, got, err)
		}
	}
}

// between reports whether the reader is between two messages.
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
