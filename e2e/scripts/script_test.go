//go:build e2e

// Package scripts runs the test scripts of testdata/script against the real binaries.
package scripts

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m, "quorate", "quorate-bench")) }

// TestScripts runs the test scripts in testdata/script. Each runs the real binary in its own directory. The README
// there describes the commands that this file adds to the script language.
func TestScripts(t *testing.T) {
	p := scriptParams(t)
	p.Dir = "testdata/script"
	testscript.Run(t, p)
}

// scriptParams returns the conditions and commands that every script can use.
func scriptParams(t *testing.T) testscript.Params {
	harness.Uses(t)
	return testscript.Params{
		RequireUniqueNames: true,
		Condition: func(name string) (bool, error) {
			if name != "soak" {
				return false, fmt.Errorf("unknown condition %s", name)
			}
			return testtier.Soaking(), nil
		},
		Setup: func(e *testscript.Env) error {
			e.Values[backgroundKey{}] = &backgroundProcesses{t: e.T().(testing.TB), members: map[string]*exec.Cmd{}}
			// All scripts have the same home by default, so root would share the contexts that init and join save.
			e.Setenv("HOME", filepath.Join(e.WorkDir, ".home"))
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"quorate":       program("quorate"),
			"quorate-bench": program("quorate-bench"),

			"up":      scriptUp,
			"devnet":  scriptDevnet,
			"started": scriptStarted,
			"down":    scriptDown,
			"exits":   scriptExits,
			"needs":   scriptNeeds,
			"flip":    scriptFlip,
			"devices": scriptDevices,
			"repeat":  scriptRepeat,

			"ports":     scriptPorts,
			"folders":   scriptFolders,
			"applies":   scriptApplies,
			"member":    scriptMember,
			"build":     scriptBuild,
			"ready":     scriptReady,
			"crash":     scriptCrash,
			"interrupt": scriptInterrupt,
			"until":     scriptUntil,

			"addsservice": scriptAddsService,

			"intact":  scriptIntact,
			"founds":  scriptFounds,
			"openssh": scriptOpenSSH,
			"hides":   scriptHides,
			"asks":    scriptAsks,
			"replays": scriptReplays,

			"leads": scriptLeads,

			"contradicts": scriptContradicts,
			"described":   scriptDescribed,
		},
	}
}

// program lets a script run one of the programs under test without writing "exec".
func program(name string) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		if code := exitCode(ts, append([]string{name}, args...)); (code != 0) != neg {
			ts.Fatalf("unexpected exit code %d", code)
		}
	}
}

// backgroundProcesses holds the processes that a script has started.
type backgroundProcesses struct {
	t      testing.TB
	cmd    *exec.Cmd
	stderr bytes.Buffer

	members map[string]*exec.Cmd
}

type backgroundKey struct{}

func background(ts *testscript.TestScript) *backgroundProcesses {
	return ts.Value(backgroundKey{}).(*backgroundProcesses)
}

// up DIR [FLAG...] is like devnet, but a new consortium gets harness.FixedGenesis unless a flag names a genesis file.
// Scripts can therefore rely on log indexes and on the list of organisations.
func scriptUp(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) > 0 && !slices.Contains(args, "--genesis") {
		if _, err := os.Stat(filepath.Join(ts.MkAbs(args[0]), "genesis.block")); err != nil {
			file := ts.MkAbs(".genesis.json")
			ts.Check(os.WriteFile(file, harness.FixedGenesis(membersFlag(ts, args)), 0o644))
			args = append(args, "--genesis", file)
		}
	}
	scriptDevnet(ts, neg, args)
}

// devnet DIR [FLAG...] starts `quorate up` on free ports, with one member unless a flag says otherwise. It waits for
// each member's ready line and sets $NODE, and $NODE_B, $NODE_C, ... for the further members.
func scriptDevnet(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 || background(ts).cmd != nil {
		ts.Fatalf("usage: up|devnet DIR [FLAG...], once until down")
	}
	members, ready := membersFlag(ts, args), 0
	launch(ts, append([]string{args[0], "--members", strconv.Itoa(members)}, args[1:]...), func(string) bool {
		ready++
		return ready == members
	})
}

// membersFlag returns the value of --members in args, or 1.
func membersFlag(ts *testscript.TestScript, args []string) int {
	i := slices.Index(args[:len(args)-1], "--members")
	if i < 0 {
		return 1
	}
	members, err := strconv.Atoi(args[i+1])
	ts.Check(err)
	return members
}

// started DIR NAME restarts `quorate up` in an existing directory, on free ports. It waits until the member is ready
// and sets $NODE_E for ca-e, and so on.
func scriptStarted(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 || background(ts).cmd != nil {
		ts.Fatalf("usage: started DIR NAME, after down")
	}
	launch(ts, args[:1], func(member string) bool { return member == args[1] })
}

// launch starts `quorate up` and reads its ready lines until enough returns true. It sets $NODE for ca-a, $NODE_B for
// ca-b and so on, and likewise $MONITOR, $MONITOR_B, ... to the URLs of their monitors.
func launch(ts *testscript.TestScript, args []string, enough func(member string) bool) {
	r := background(ts)
	cmd := exec.Command("quorate",
		append([]string{"up", "--no-services", "--metrics", "--listen", "127.0.0.1:0", "--dir"}, args...)...)
	cmd.Dir, cmd.Stderr = ts.MkAbs("."), &r.stderr
	out, err := cmd.StdoutPipe()
	ts.Check(err)
	ts.Check(cmd.Start())
	r.cmd = cmd
	ts.Defer(func() {
		if r.cmd == cmd {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	})
	for lines := bufio.NewReader(out); ; {
		line, err := lines.ReadString('\n')
		words := strings.Fields(line)
		if err != nil || len(words) < 4 || words[0] != "ready" {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
			r.cmd = nil
			ts.Fatalf("quorate up printed %q (%v)\n%s", line, err, r.stderr.String())
		}
		ts.Logf("%s", line)
		name := "NODE"
		if letter, ok := strings.CutPrefix(words[3], "ca-"); ok && letter != "a" {
			name += "_" + strings.ToUpper(letter)
		}
		ts.Setenv(name, words[1])
		if words[len(words)-2] == "monitor" {
			ts.Setenv(strings.Replace(name, "NODE", "MONITOR", 1), words[len(words)-1])
		}
		if enough(words[3]) {
			return
		}
	}
}

// down [N] sends SIGINT, as Ctrl-C does, and requires exit code N, or 0 by default. It saves standard error in up.err.
func scriptDown(ts *testscript.TestScript, neg bool, args []string) {
	r, want := background(ts), 0
	if len(args) == 1 {
		n, err := strconv.Atoi(args[0])
		ts.Check(err)
		want = n
	}
	if neg || len(args) > 1 || r.cmd == nil {
		ts.Fatalf("usage: down [N], after up")
	}
	cmd := r.cmd
	r.cmd = nil
	ts.Check(cmd.Process.Signal(os.Interrupt))
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != want {
		ts.Fatalf("quorate up exited with %v\n%s", err, r.stderr.String())
	}
	ts.Check(os.WriteFile(ts.MkAbs("up.err"), r.stderr.Bytes(), 0o644))
}

// exits N COMMAND... runs a command, which must exit with code N.
func scriptExits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits N COMMAND...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	if got := exitCode(ts, args[1:]); got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

func exitCode(ts *testscript.TestScript, command []string) int {
	err := ts.Exec(command[0], command[1:]...)
	if err == nil {
		return 0
	}
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		ts.Fatalf("%v", err)
	}
	return exit.ExitCode()
}

// needs TOOL... skips the script if a tool is not installed. With CI=true, it fails the script instead.
func scriptNeeds(ts *testscript.TestScript, neg bool, args []string) {
	for _, tool := range args {
		testtier.Peer(background(ts).t, tool)
	}
}

// flip FILE OFFSET changes one bit of the byte at an offset. A negative offset counts from the end.
func scriptFlip(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: flip FILE OFFSET")
	}
	data := []byte(ts.ReadFile(args[0]))
	i, err := strconv.Atoi(args[1])
	ts.Check(err)
	if i < 0 {
		i += len(data)
	}
	data[i] ^= 1
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), data, 0o644))
}

// devices FIRST COUNT FILE writes COUNT self-issued certificates as one PEM stream. Their serials start at
// ACME-<FIRST>.
func scriptDevices(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: devices FIRST COUNT FILE")
	}
	first, err := strconv.Atoi(args[0])
	ts.Check(err)
	count, err := strconv.Atoi(args[1])
	ts.Check(err)
	var out bytes.Buffer
	for i := range count {
		der, err := harness.SelfIssued(fmt.Sprintf("ACME-%d", first+i))
		ts.Check(err)
		out.Write(ca.EncodeCertificate(der))
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[2]), out.Bytes(), 0o644))
}

// repeat COUNT TEXT FILE writes a file that contains TEXT COUNT times.
func scriptRepeat(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: repeat COUNT TEXT FILE")
	}
	n, err := strconv.Atoi(args[0])
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(args[2]), bytes.Repeat([]byte(args[1]), n), 0o644))
}

// ports NAME... sets $PORT_NAME to free ports of the loopback interface.
func scriptPorts(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: ports NAME...")
	}
	found, err := freeport.Find(len(args))
	ts.Check(err)
	for i, address := range found {
		_, port, err := net.SplitHostPort(address)
		ts.Check(err)
		ts.Setenv("PORT_"+args[i], port)
	}
}

// build TAG FILE builds quorate with a build tag. The word "clock" in its place gives the binary a [harness.Clock].
func scriptBuild(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: build TAG FILE")
	}
	if args[0] == "clock" {
		ts.Check(harness.BuildWithClock("quorate", ts.MkAbs(args[1])))
		return
	}
	ts.Check(harness.Build("quorate", ts.MkAbs(args[1]), args[0]))
}

// member NAME CONFIG [BINARY] starts `quorate node` in the background. Its output goes to NAME.out and NAME.err.
func scriptMember(ts *testscript.TestScript, neg bool, args []string) {
	r := background(ts)
	if neg || len(args) < 2 || len(args) > 3 || r.members[args[0]] != nil {
		ts.Fatalf("usage: member NAME CONFIG [BINARY], once until crash or interrupt")
	}
	binary := "quorate"
	if len(args) == 3 {
		binary = ts.MkAbs(args[2])
	}
	cmd := exec.Command(binary, "node", "--config", args[1])
	for _, name := range []string{"SOFTHSM2_CONF", "SSH_AUTH_SOCK"} {
		cmd.Env = append(cmd.Environ(), name+"="+ts.Getenv(name))
	}
	cmd.Dir = ts.MkAbs(".")
	out, err := os.Create(ts.MkAbs(args[0] + ".out"))
	ts.Check(err)
	defer out.Close()
	stderr, err := os.Create(ts.MkAbs(args[0] + ".err"))
	ts.Check(err)
	defer stderr.Close()
	cmd.Stdout, cmd.Stderr = out, stderr
	ts.Check(cmd.Start())
	r.members[args[0]] = cmd
	ts.Defer(func() {
		if r.members[args[0]] == cmd {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	})
}

// ready NAME... waits until each member has printed its ready line. The node of a further channel has the name
// CHANNEL.MEMBER.
func scriptReady(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: ready NAME...")
	}
	end := time.Now().Add(harness.Patience)
	for _, name := range args {
		member := name[strings.Index(name, ".")+1:]
		for !strings.Contains(ts.ReadFile(name+".out"), " member "+member+"\n") {
			if time.Now().After(end) {
				ts.Fatalf("%s is not ready; its standard error is:\n%s", name, ts.ReadFile(name+".err"))
			}
			time.Sleep(20 * time.Millisecond)
		}
		ts.Logf("%s", ts.ReadFile(name+".out"))
	}
}

// crash NAME... kills the members with SIGKILL.
func scriptCrash(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: crash NAME...")
	}
	for _, name := range args {
		cmd := signalMember(ts, name, os.Kill)
		_ = cmd.Wait() // The error only reports the signal.
	}
}

// interrupt NAME... sends SIGTERM, as systemd does, and requires exit code 0.
func scriptInterrupt(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: interrupt NAME...")
	}
	var cmds []*exec.Cmd
	for _, name := range args {
		cmds = append(cmds, signalMember(ts, name, syscall.SIGTERM))
	}
	for i, cmd := range cmds {
		if err := cmd.Wait(); err != nil {
			ts.Fatalf("%s exited with %v\n%s", args[i], err, ts.ReadFile(args[i]+".err"))
		}
	}
}

func signalMember(ts *testscript.TestScript, name string, sig os.Signal) *exec.Cmd {
	r := background(ts)
	cmd := r.members[name]
	if cmd == nil {
		ts.Fatalf("%s is not running", name)
	}
	delete(r.members, name)
	ts.Check(cmd.Process.Signal(sig))
	return cmd
}

// until N COMMAND... repeats a command until it exits with code N.
func scriptUntil(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: until N COMMAND...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	for end := time.Now().Add(harness.Patience); ; time.Sleep(100 * time.Millisecond) {
		got := exitCode(ts, args[1:])
		if got == want {
			return
		}
		if time.Now().After(end) {
			ts.Fatalf("exit code %d, want %d", got, want)
		}
	}
}
