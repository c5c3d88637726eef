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
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestPCSC reaches a software card through pcscd and the virtual reader of vsmartcard.
func TestPCSC(t *testing.T) {
	pcscd := testtier.Peer(t, "pcscd")
	drivers, _ := filepath.Glob("/usr/lib/pcsc/drivers/serial/libifdvpcd.so")
	if len(drivers) == 0 {
		testtier.Missing(t, "vsmartcard-vpcd")
	}
	dir := t.TempDir()
	card := must(net.Listen("tcp", "127.0.0.1:0"))
	defer card.Close()
	go func() {
		for {
			conn, err := card.Accept()
			if err != nil {
				return
			}
			go serveVirtualReader(conn, NewSoftCard())
		}
	}()
	// With a host name, the driver connects to the card instead of listening on a fixed port.
	config := fmt.Sprintf("FRIENDLYNAME \"Quorate test\"\nDEVICENAME %s\nLIBPATH %s\n", card.Addr(), drivers[0])
	if err := os.WriteFile(filepath.Join(dir, "vpcd.conf"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}

	// The daemon gets its socket as from systemd, so it needs no privileges and leaves the system's daemon alone.
	socket := filepath.Join(dir, "socket")
	listener := must(net.ListenUnix("unix", &net.UnixAddr{Name: socket}))
	defer listener.Close()
	daemon := exec.Command("sh", "-c", `LISTEN_PID=$$ LISTEN_FDS=1 exec "$0" --foreground --config "$1"`, pcscd, dir)
	daemon.ExtraFiles, daemon.Stdout, daemon.Stderr = []*os.File{must(listener.File())}, t.Output(), t.Output()
	if err := daemon.Start(); err != nil {
		t.Fatal(err)
	}
	defer daemon.Wait()
	defer daemon.Process.Signal(syscall.SIGINT)
	t.Setenv("PCSCLITE_CSOCK_NAME", socket)

	const name = "pcsc:Quorate test 00 00"
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) { // The daemon polls for the card.
		c, err := Open(name)
		if err == nil {
			c.Close()
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	checkCard(t, name)
}

// serveVirtualReader answers the driver. Each message has a two-byte length. A message of one byte controls the card.
func serveVirtualReader(conn net.Conn, card *SoftCard) {
	const getATR = 4
	defer conn.Close()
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
			answer = must(card.Transmit(message))
		case message[0] == getATR:
			answer = []byte{0x3b, 0x00} // direct convention, T=0
		default: // power off, power on or reset
			card.Close()
			continue
		}
		conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
	}
}
