//go:build pcsc

package esim

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestPCSC reaches a software card through pcscd and the virtual reader of vsmartcard.
func TestPCSC(t *testing.T) {
	pcscd := testtier.Peer(t, "pcscd")
	const driver = "/usr/lib/pcsc/drivers/serial/libifdvpcd.so"
	if _, err := os.Stat(driver); err != nil {
		testtier.Missing(t, "vsmartcard-vpcd")
	}
	dir := t.TempDir()
	address := testkit.Must(freeport.Find(1))[0]
	_, port, _ := net.SplitHostPort(address)
	config := fmt.Sprintf("FRIENDLYNAME \"Quorate test\"\nDEVICENAME /dev/null:%s\nLIBPATH %s\n", port, driver)
	if err := os.WriteFile(filepath.Join(dir, "vpcd.conf"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}

	// The daemon gets its socket as from systemd, so it needs no privileges and does not take the system's socket.
	socket := filepath.Join(dir, "socket")
	listener := testkit.Must(net.ListenUnix("unix", &net.UnixAddr{Name: socket}))
	defer listener.Close()
	daemon := exec.Command("sh", "-c", `LISTEN_PID=$$ LISTEN_FDS=1 exec "$0" --foreground --config "$1"`, pcscd, dir)
	daemon.ExtraFiles, daemon.Stdout, daemon.Stderr = []*os.File{testkit.Must(listener.File())}, t.Output(), t.Output()
	if err := daemon.Start(); err != nil {
		t.Fatal(err)
	}
	defer daemon.Wait()
	// On a busy machine, pcscd 1.9.9 may not act on SIGINT until its next client connects.
	defer daemon.Process.Kill()
	t.Setenv("PCSCLITE_CSOCK_NAME", socket)

	const name = "pcsc:Quorate test 00 00"
	conn := await(t, func() (net.Conn, error) { return net.Dial("tcp", address) })
	defer conn.Close()
	go serveVirtualReader(conn, newSoftCard())
	await(t, func() (transport, error) { return openReader(name[len("pcsc:"):]) }).Close()
	checkCard(t, name)
}

// await retries until the daemon is ready. It starts the driver and polls for a card at its own pace.
func await[T any](t *testing.T, try func() (T, error)) T {
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(100 * time.Millisecond) {
		v, err := try()
		if err == nil {
			return v
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// serveVirtualReader answers the driver. Each message has a two-byte length. A message of one byte controls the card.
func serveVirtualReader(conn net.Conn, card *softCard) {
	const getATR = 4
	for {
		var length uint16
		if binary.Read(conn, binary.BigEndian, &length) != nil {
			return
		}
		message := make([]byte, length)
		if _, err := io.ReadFull(conn, message); err != nil {
			return
		}
		var answer []byte
		switch {
		case length != 1:
			answer = testkit.Must(card.Transmit(message))
		case message[0] == getATR:
			answer = []byte{0x3b, 0x00} // direct convention, T=0
		default: // power off, power on or reset
			card.Close()
			continue
		}
		conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
	}
}
