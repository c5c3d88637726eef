package problem

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/reason"
)

// TestMakesRoom: who has to make room for another client is answered, whatever he has sent or not. His connection is as
// good as new afterwards, or closed.
func TestMakesRoom(t *testing.T) {
	const whole = "POST /slow HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi"
	for name, c := range map[string]struct {
		request string
		takes   time.Duration // from when it has to make room until it is answered
		done    bool          // it has its answer all the same
		want    int           // 0: cut off
	}{
		"waits":           {request: whole, want: http.StatusServiceUnavailable},
		"sends more":      {request: whole + "POST", want: http.StatusServiceUnavailable},
		"sends less":      {request: whole[:len(whole)-1], want: http.StatusServiceUnavailable},
		"is refused late": {request: whole, takes: time.Minute, want: http.StatusServiceUnavailable},
		"is just done":    {request: whole, takes: time.Millisecond, done: true, want: http.StatusOK},
		"is done late":    {request: whole, takes: time.Minute, done: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := crowded(t, func(w http.ResponseWriter, r *http.Request) {
					if _, err := io.ReadAll(r.Body); err == nil {
						<-r.Context().Done()
					}
					if Evicted(r) {
						time.Sleep(c.takes)
					}
					if !c.done {
						Refuse(w, r, reason.New(reason.Busy, ""))
					}
				})
				first, second := l.dial(t), l.dial(t)
				send(first, c.request)
				send(second, c.request)
				time.Sleep(time.Minute)
				quick(t, l.dial(t), "another client")
				status, open := answer(first)
				if status != c.want {
					t.Errorf("answered %d, want %d", status, c.want)
				}
				if open {
					time.Sleep(time.Minute)
					quick(t, first, "the next request by his connection")
				}
			})
		})
	}
}

// crowded serves two places. A path is a client: /slow is answered as the test wants, others at once.
func crowded(t *testing.T, slow http.HandlerFunc) pipes {
	l, places := make(pipes), share.NewSlots(2, 2).WithEviction(time.Second, time.Second)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = r.URL.Path
		leave, err := Admit(places, w, r)
		if err != nil {
			t.Error(err)
			return
		}
		defer leave()
		switch {
		case r.URL.Path == "/slow":
			slow(w, r)
		case r.Context().Err() != nil:
			Write(w, reason.New(reason.Timeout, ""))
		}
	})}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() {
		server.Close()
		time.Sleep(time.Minute) // net/http lingers over a connection that it closes
	})
	return l
}

// pipes is a listener in memory, where deadlines go by the test's clock.
type pipes chan net.Conn

func (l pipes) Addr() net.Addr { return &net.TCPAddr{} }
func (l pipes) Close() error   { close(l); return nil }

func (l pipes) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l pipes) dial(t *testing.T) net.Conn {
	near, far := net.Pipe()
	t.Cleanup(func() { near.Close() })
	l <- far
	return near
}

// send returns when the server has done with a text what it can.
func send(c net.Conn, text string) {
	go func() { _, _ = io.WriteString(c, text) }() // what fails shows in the answer
	synctest.Wait()
}

// answer reads one, and says whether a client would ask again by that connection. Status 0: there was none.
func answer(c net.Conn) (status int, open bool) {
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return 0, false
	}
	defer resp.Body.Close()
	return resp.StatusCode, !resp.Close
}

func quick(t *testing.T, c net.Conn, who string) {
	t.Helper()
	send(c, "GET /quick HTTP/1.1\r\nHost: x\r\n\r\n")
	if status, _ := answer(c); status != http.StatusOK {
		t.Errorf("%s is answered %d", who, status)
	}
}
