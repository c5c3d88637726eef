//go:build unix && !aix && !solaris

package esim

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/term"
)

// openModem opens a serial device. It keeps the device's speed, which USB modems ignore.
func openModem(device string) (transport, error) {
	fd, err := syscall.Open(device, syscall.O_RDWR|syscall.O_NOCTTY|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("opening %s: %w", device, err)
	}
	port := os.NewFile(uintptr(fd), device)
	if err := lock(fd); err != nil {
		port.Close()
		return nil, fmt.Errorf("locking %s: %w", device, err)
	}
	if _, err := term.MakeRaw(fd); err != nil {
		port.Close()
		return nil, fmt.Errorf("%s is not a serial device: %w", device, err)
	}
	// This discards the answers that an earlier program has not read. It fails at once if there are none.
	_, _ = syscall.Read(fd, make([]byte, 64<<10))
	return &modem{port, bufio.NewScanner(port)}, nil
}

// lock waits until no other session uses the device. Two sessions would read each other's answers. Both could also find
// a slot empty, and the second would then replace the key of the first. Closing the device ends the lock.
func lock(fd int) error {
	deadline := time.Now().Add(modemTimeout)
	for time.Now().Before(deadline) {
		err := syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB)
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
	return fmt.Errorf("another program has used it for %s", modemTimeout)
}
