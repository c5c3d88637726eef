//go:build e2e

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"

	"github.com/quorate-pki/quorate/programs/member"
)

// floodVariable names the environment variable that makes the test binary flood a cluster. It holds a floodPlan as
// JSON.
const floodVariable = "QUORATE_TEST_FLOOD"

// busyMember is the only member that gets CPU-heavy requests, because all members share this machine's processors.
const busyMember = 1

// A floodPlan tells the flood's process what to attack.
type floodPlan struct {
	Members  []member.Config
	LogIndex uint64 // of a published certificate
}

// startFlood starts the attacks that need thousands of goroutines, and returns when they are at full strength. The
// function stop ends them, and adds their connections to the abuser's counts.
//
// The flood has a process of its own. In the test's process, an honest client would queue behind those goroutines. On a
// busy machine it would then send its request so late that the member had already closed the silent connection.
func (a *abuser) startFlood(logIndex uint64) (stop func()) {
	t, plan := a.c.t, floodPlan{LogIndex: logIndex}
	for _, p := range a.c.members {
		plan.Members = append(plan.Members, p.cfg)
	}
	encoded, err := json.Marshal(plan)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(a.ctx, os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), floodVariable+"="+string(encoded)), os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Fscanln(out, new(string)); err != nil {
		t.Fatalf("the flood did not reach its full strength: %v", errors.Join(err, in.Close(), cmd.Wait()))
	}
	return sync.OnceFunc(func() {
		var opened, cut int64
		closeErr := in.Close()
		_, err := fmt.Fscanln(out, &opened, &cut)
		if err := errors.Join(closeErr, err, cmd.Wait()); err != nil {
			t.Errorf("stopping the flood: %v", err)
		}
		a.opened.Add(opened)
		a.cut.Add(cut)
	})
}

// floodMain floods a cluster until standard input ends, and returns an exit status. It prints "ready" at full strength.
// At the end it prints how many connections it opened, and how many of them the members closed.
func floodMain(encoded string) int {
	var plan floodPlan
	if err := json.Unmarshal([]byte(encoded), &plan); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	c := &cluster{ctx: context.Background()}
	for _, cfg := range plan.Members {
		c.members = append(c.members, &process{url: "http://" + cfg.Listen, cfg: cfg})
	}
	a := newAbuser(c)
	a.flood(plan.LogIndex, func() { fmt.Println("ready") })
	_, _ = io.Copy(io.Discard, os.Stdin) // An error also means that the test has ended.
	a.stop()
	fmt.Println(a.opened.Load(), a.cut.Load())
	return 0
}

// flood starts the attacks. It calls ready once it has opened more idle connections to the first member than that
// member allows for all its clients together.
func (a *abuser) flood(logIndex uint64, ready func()) {
	for i := range a.c.members {
		a.each(80, func() { a.slowHeader(i) })
		a.each(300, func() { a.slowBody(i) })
		a.each(4, func() { a.unreadResponses(i, "/v1/openapi.json", "/v1/main/snapshot") })
		a.each(2, func() { a.endlessBody(i) })
		a.each(4, func() { a.garbage(i) })
		a.each(80, func() { a.silentPeer(i) })
	}
	a.each(80, func() { a.pipeline(busyMember, 10, member.HealthPrefix) })
	a.each(100, func() {
		a.pipeline(busyMember, 50, fmt.Sprintf("/v1/main/status/%d", logIndex),
			fmt.Sprintf("/v1/main/receipts/%d", logIndex))
	})
	const idle = member.MaxConnections + 200
	var opened atomic.Int64
	a.each(idle, func() {
		a.to(0, func(conn net.Conn) error {
			if opened.Add(1) == idle {
				ready()
			}
			return awaitClose(conn)
		})
	})
}
