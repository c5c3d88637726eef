package esim

import (
	"bufio"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"
)

// modemTimeout limits one command. A card can take seconds to generate a key.
const modemTimeout = 30 * time.Second

// A modem sends commands to its card with AT+CSIM (3GPP TS 27.007, clause 8.17).
type modem struct {
	port *os.File
	// After a timeout it stays failed, so a late answer is never taken for that of another command.
	lines *bufio.Scanner
}

// openModem opens a serial device in raw mode. It keeps the device's speed, which USB modems ignore.
func openModem(device string) (Transport, error) {
	port, err := os.OpenFile(device, os.O_RDWR|syscall.O_NOCTTY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	conn, err := port.SyscallConn() // Unlike Fd, this keeps deadlines working.
	if err == nil {
		var rawErr error
		err = conn.Control(func(fd uintptr) { _, rawErr = term.MakeRaw(int(fd)) })
		err = errors.Join(err, rawErr)
	}
	if err != nil {
		port.Close()
		return nil, fmt.Errorf("%s is not a serial device: %w", device, err)
	}
	return &modem{port, bufio.NewScanner(port)}, nil
}

func (m *modem) Close() error { return m.port.Close() }

func (m *modem) Transmit(apdu []byte) ([]byte, error) {
	if err := errors.Join(m.lines.Err(), m.port.SetDeadline(time.Now().Add(modemTimeout))); err != nil {
		return nil, err
	}
	if _, err := fmt.Fprintf(m.port, "AT+CSIM=%d,\"%X\"\r", 2*len(apdu), apdu); err != nil {
		return nil, fmt.Errorf("writing to the modem: %w", err)
	}
	return readCSIM(m.lines)
}

// readCSIM reads up to the final result of a command. It skips the echo and unsolicited result codes.
func readCSIM(lines *bufio.Scanner) ([]byte, error) {
	var answer string
	for lines.Scan() {
		switch line := strings.TrimSpace(lines.Text()); {
		case strings.HasPrefix(line, "+CSIM:"):
			answer = strings.TrimPrefix(line, "+CSIM:")
		case line == "ERROR" || strings.HasPrefix(line, "+CME ERROR"):
			return nil, fmt.Errorf("the modem answered AT+CSIM with %.80q", line)
		case line == "OK":
			length, quoted, _ := strings.Cut(answer, ",")
			response, err := hex.DecodeString(strings.Trim(quoted, `" `))
			if err != nil || strings.TrimSpace(length) != strconv.Itoa(2*len(response)) {
				return nil, fmt.Errorf("the modem's answer %.80q is malformed", answer)
			}
			return response, nil
		}
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("reading from the modem: %w", err)
	}
	return nil, fmt.Errorf("reading from the modem: %w", io.ErrUnexpectedEOF)
}
