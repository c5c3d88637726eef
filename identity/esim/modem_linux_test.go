package esim

import (
	"bufio"
	"fmt"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// TestModem reaches a software card through a pseudo-terminal, behind a modem that echoes and sends other messages.
func TestModem(t *testing.T) {
	master := testkit.Must(os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0))
	defer master.Close()
	if err := unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	device := fmt.Sprintf("/dev/pts/%d", testkit.Must(unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)))
	// This keeps the line up between sessions.
	defer testkit.Must(os.OpenFile(device, os.O_RDWR|syscall.O_NOCTTY, 0)).Close()
	go func() {
		card, in := NewSoftCard(), bufio.NewReader(master)
		for {
			line, err := in.ReadString('\r')
			if err != nil {
				return
			}
			var length int
			var apdu []byte
			if _, err := fmt.Sscanf(line, `AT+CSIM=%d,"%X"`, &length, &apdu); err != nil || length != 2*len(apdu) {
				fmt.Fprint(master, "\r\nERROR\r\n")
				continue
			}
			response := testkit.Must(card.Transmit(apdu))
			fmt.Fprintf(master, "%s\r\n+CREG: 1\r\n\r\n+CSIM: %d,\"%X\"\r\n\r\nOK\r\n", line, 2*len(response), response)
		}
	}()
	checkCard(t, "at:"+device)
}
