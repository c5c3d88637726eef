//go:build e2e

package scripts

import (
	"bufio"
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// hosts are the machines of TestDeployment. Each has the name NAME.example.
var hosts = []string{
	"ca-a", "ca-b", "ca-c", "ca-d", "new-cells", "op-one", "instance-1", "instance-2", "database", "balancer",
	"gateway", "op-two", "acme", "customer", "shop",
}

func addressOf(host string) string { return fmt.Sprint("10.77.0.", 1+slices.Index(hosts, host)) }

// isolate gives each host a network namespace with one link to a switch, and a mount namespace that hides the
// directories of all others. It skips the test if the machine does not allow that, as in an unprivileged container.
func (w *walkThrough) isolate() {
	if out, err := exec.Command("unshare", "--net", "--mount", "true").CombinedOutput(); err != nil {
		w.t.Skipf("the test cannot create its network and mount namespaces: %v: %s", err, out)
	}
	names := "127.0.0.1 localhost\n" + addressOf("balancer") + " ca.op-one.example login.op-one.example\n"
	names += addressOf("shop") + " shop.example.com\n" // A site below .example proves no app.
	for _, host := range hosts {
		names += addressOf(host) + " " + host + ".example\n"
	}
	w.enter = map[string][]string{}
	w.hold("switch", "ip link add switch type bridge; ip link set switch up")
	for _, host := range hosts {
		pid := w.hold(host,
			fmt.Sprintf(`mount --bind %[1]s /mnt; mount -t tmpfs none %[2]s; mkdir %[1]s; mount --move /mnt %[1]s
			printf %[3]q >%[2]s/hosts; mount --bind %[2]s/hosts /etc/hosts`, w.dir(host), w.root, names))
		w.must("switch",
			fmt.Sprintf("ip link add %s type veth peer name link0 netns %d; ip link set %[1]s master switch up",
				host, pid))
		w.must(host, "ip link set lo up; ip link set link0 up; ip addr add "+addressOf(host)+"/24 dev link0")
	}
}

// hold starts a process that keeps a machine's namespaces alive until the test ends, and returns its id.
func (w *walkThrough) hold(machine, setup string) int {
	cmd := exec.Command("unshare", "--net", "--mount", "sh", "-ec", setup+"; echo; exec cat")
	cmd.Stderr = w.t.Output()
	in, err := cmd.StdinPipe()
	w.check(err)
	out, err := cmd.StdoutPipe()
	w.check(err)
	w.check(cmd.Start())
	w.t.Cleanup(func() { in.Close(); _ = cmd.Wait() })
	_, err = bufio.NewReader(out).ReadString('\n')
	w.check(err)
	w.enter[machine] = []string{"nsenter", "--net", "--mount", "--target", strconv.Itoa(cmd.Process.Pid)}
	return cmd.Process.Pid
}

// must runs a script that has to succeed, and returns its output.
func (w *walkThrough) must(machine, script string) string {
	w.t.Helper()
	out, err := w.shell(w.ctx, machine, script).CombinedOutput()
	if err != nil {
		w.t.Fatalf("%s: %s: %v\n%s", machine, script, err, out)
	}
	return string(out)
}

func (w *walkThrough) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// kill ends a machine's daemon with SIGKILL, and returns a function that starts another command in its place.
func (w *walkThrough) kill(machine, again string) (restart func()) {
	w.check(w.daemons[machine].Process.Kill())
	_ = w.daemons[machine].Wait() // It reports the signal.
	return func() { w.start(machine, again) }
}

// cut makes the switch drop all packets of some machines, and returns a function that ends that.
func (w *walkThrough) cut(machines ...string) (repair func()) {
	set := func(state string) {
		for _, machine := range machines {
			w.must("switch", "ip link set "+machine+" "+state)
		}
	}
	set("nomaster")
	return func() { set("master switch") }
}

// hide makes one machine's packets to some others vanish, and returns a function that ends that.
func (w *walkThrough) hide(from string, machines ...string) (repair func()) {
	for _, machine := range machines {
		w.must(from, "ip neigh replace "+addressOf(machine)+" lladdr 02:00:00:00:00:99 dev link0")
	}
	return func() { w.must(from, "ip neigh flush dev link0 nud all") }
}

// keyHolders returns the hosts that have each private key file, by its content.
func (w *walkThrough) keyHolders() map[string][]string {
	holders := map[string][]string{}
	for _, host := range hosts {
		w.check(filepath.WalkDir(w.dir(host), func(path string, _ fs.DirEntry, _ error) error {
			data, _ := os.ReadFile(path) // It may be a directory, or have vanished.
			if bytes.HasPrefix(data, []byte("-----BEGIN")) && bytes.Contains(data, []byte("PRIVATE KEY")) {
				holders[string(data)] = append(holders[string(data)], strings.TrimPrefix(path, w.root+"/"))
			}
			return nil
		}))
	}
	return holders
}
