// Package ipseclab runs two strongSwan hosts in network namespaces of their own, for tests and benchmarks.
//
// It needs root, /dev/net/tun, and the Debian packages charon-systemd, strongswan-swanctl, libcharon-extra-plugins,
// libstrongswan-standard-plugins and iproute2. It needs no IPsec in the kernel, and it does not touch the machine's
// network.
package ipseclab

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

// The addresses in the lab.
const (
	GatewayAddress = "192.0.2.1" // of the security gateway
	CoreAddress    = "10.1.0.1"  // behind the security gateway; the cell reaches it only through a tunnel
	cellAddress    = "192.0.2.2"
)

// Available returns what this machine lacks for a lab, or nil.
func Available() error {
	if os.Geteuid() != 0 {
		return errors.New("network namespaces need root")
	}
	for _, program := range []string{"charon-systemd", "swanctl", "ip", "unshare", "nsenter"} {
		if _, err := exec.LookPath(program); err != nil {
			return err
		}
	}
	_, err := os.Stat("/dev/net/tun")
	return err
}

// A Lab is a security gateway and a small cell with a link between them. Each runs charon, without any configuration.
type Lab struct{ Gateway, Cell *Host }

// A Host is a network namespace with charon in it.
type Host struct {
	// Dir stands for /etc/swanctl. It also has the log of charon, in charon.log.
	Dir string
	// Socket is the path of charon's VICI socket.
	Socket string
	// Env has further environment variables, as NAME=value, that charon gets from [Host.RestartCharon].
	Env []string
	// Settings is further text for strongswan.conf, which charon also gets from [Host.RestartCharon].
	Settings string

	holder, charon *exec.Cmd
}

// Start creates a lab with its files below dir, whose path must be short enough for a socket.
func Start(dir string) (*Lab, error) {
	l := &Lab{&Host{Dir: filepath.Join(dir, "segw")}, &Host{Dir: filepath.Join(dir, "cell")}}
	if err := l.start(); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

func (l *Lab) start() error {
	if err := l.connect(); err != nil {
		return err
	}
	if err := l.Gateway.startCharon(); err != nil {
		return err
	}
	return l.Cell.startCharon()
}

func (l *Lab) connect() error {
	if err := l.Gateway.create(); err != nil {
		return err
	}
	if err := l.Cell.create(); err != nil {
		return err
	}
	const up = "ip link set lo up; ip link set link0 up; ip addr add %s/24 dev link0; "
	_, err := l.Gateway.Run("sh",
		"-ec", fmt.Sprintf("ip link add link0 type veth peer name link0 netns %d; "+up+"ip addr add %s/32 dev lo",
			l.Cell.holder.Process.Pid, GatewayAddress, CoreAddress))
	if err != nil {
		return err
	}
	_, err = l.Cell.Run("sh", "-ec", fmt.Sprintf(up, cellAddress))
	return err
}

// Close stops both hosts. Their namespaces end with the last process in them.
func (l *Lab) Close() {
	for _, cmd := range []*exec.Cmd{l.Cell.charon, l.Gateway.charon, l.Cell.holder, l.Gateway.holder} {
		if cmd != nil && cmd.Process != nil {
			_ = cmd.Process.Kill() // It may have ended already.
			_ = cmd.Wait()
		}
	}
}

// create starts a process that keeps the namespace alive.
func (h *Host) create() error {
	h.holder = exec.Command("unshare", "--net", "sh", "-c", "echo; exec cat")
	if _, err := h.holder.StdinPipe(); err != nil { // cat ends when this process does
		return err
	}
	out, err := h.holder.StdoutPipe()
	if err != nil {
		return err
	}
	if err := h.holder.Start(); err != nil {
		return err
	}
	_, err = bufio.NewReader(out).ReadString('\n')
	if errors.Is(err, io.EOF) {
		return errors.New("unshare cannot create a network namespace")
	}
	return err
}

// Enter returns the words that run the command after them on the host. swanctl then talks to the host's charon.
func (h *Host) Enter() []string {
	return []string{"nsenter", "--net", "--target", strconv.Itoa(h.holder.Process.Pid),
		"env", "STRONGSWAN_CONF=" + filepath.Join(h.Dir, "strongswan.conf"), "SWANCTL_DIR=" + h.Dir}
}

func (h *Host) command(args ...string) *exec.Cmd {
	words := append(h.Enter(), args...)
	return exec.Command(words[0], words[1:]...)
}

// Run runs a command on the host and returns its output, which an error also contains.
func (h *Host) Run(args ...string) (string, error) {
	out, err := h.command(args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%v: %w\n%s", args, err, out)
	}
	return string(out), err
}

// settings is strongswan.conf, with the directory and the socket as arguments. kernel-libipsec does ESP in user space.
// As in Debian's default order, x509 precedes openssl, whose parser does not read certificate policies.
// With a retransmit_base of 1, charon gives up on a silent peer after 24 seconds instead of 165.
const settings = `charon-systemd {
	load = random nonce x509 revocation constraints pubkey pkcs1 pkcs8 pem openssl kdf hmac curl kernel-libipsec kernel-netlink socket-default vici
	retransmit_base = 1
	plugins {
		vici {
			socket = unix://%[2]s
		}
	}
	journal {
		default = -1
	}
	filelog {
		file {
			path = %[1]s/charon.log
			flush_line = yes
		}
	}
}
swanctl {
	load = random openssl pem pkcs1 pkcs8 x509 pubkey
	socket = unix://%[2]s
}
`

// RestartCharon kills charon, and starts it again without any configuration.
func (h *Host) RestartCharon() error {
	if err := h.charon.Process.Kill(); err != nil {
		return err
	}
	_ = h.charon.Wait() // The error only reports the signal.
	return h.startCharon()
}

// SignalCharon sends a signal to charon.
func (h *Host) SignalCharon(signal os.Signal) error {
	return h.charon.Process.Signal(signal)
}

func (h *Host) startCharon() error {
	h.Socket = filepath.Join(h.Dir, "charon.vici")
	for _, name := range []string{"x509", "x509ca", "private"} {
		if err := os.MkdirAll(filepath.Join(h.Dir, name), 0o700); err != nil {
			return err
		}
	}
	text := fmt.Sprintf(settings, h.Dir, h.Socket) + h.Settings
	err := os.WriteFile(filepath.Join(h.Dir, "strongswan.conf"), []byte(text), 0o600)
	if err != nil {
		return err
	}
	h.charon = h.command("charon-systemd")
	h.charon.Env = append(os.Environ(), h.Env...)
	if err := h.charon.Start(); err != nil {
		return err
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if conn, err := net.Dial("unix", h.Socket); err == nil {
			return conn.Close()
		}
	}
	log, _ := os.ReadFile(filepath.Join(h.Dir, "charon.log")) // It may not exist.
	return fmt.Errorf("charon did not start:\n%s", log)
}
