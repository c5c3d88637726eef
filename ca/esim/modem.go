package esim

import (
	"bufio"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

// modemTimeout limits one command, and the wait for another user of the modem. A card can take seconds to generate a
// key.
const modemTimeout = 30 * time.Second

var errModemRefused = errors.New("the modem refused")

// A serialPort is the line to a modem.
type serialPort interface {
	io.ReadWriteCloser
	SetDeadline(time.Time) error
}

// A modem passes commands to its card (3GPP TS 27.007).
type modem struct {
	port serialPort
	// After a timeout the scanner stays failed, so a late answer is never taken for that of another command. The
	// commands that close a session still go out, in case the modem recovers.
	lines *bufio.Scanner
}

func (m *modem) Close() error { return m.port.Close() }

// Transmit sends a command with AT+CSIM (clause 8.17).
func (m *modem) Transmit(apdu []byte) ([]byte, error) {
	answer, err := m.ask("+CSIM", fmt.Sprintf(`%d,"%X"`, 2*len(apdu), apdu))
	if err != nil {
		return nil, err
	}
	return parseResponse(answer)
}

// openModemChannel has the modem open a channel and select the applet, with AT+CCHO (clause 8.45). The session then
// uses AT+CGLA (clause 8.43), and ends with AT+CCHC (clause 8.46).
//
// If the modem refuses AT+CCHC, the session tries MANAGE CHANNEL. A session's id need not be a channel's number, and a
// guess could close the modem's own channel. So the id must equal offered, the channel that was free a moment ago.
func openModemChannel(m *modem, aid []byte, offered byte) (*session, error) {
	id, err := m.ask("+CCHO", fmt.Sprintf(`"%X"`, aid))
	if err != nil {
		return nil, err
	}
	s := new(session)
	s.transmit = func(apdu []byte) ([]byte, error) {
		answer, err := m.ask("+CGLA", fmt.Sprintf(`%s,%d,"%X"`, id, 2*len(apdu), apdu))
		if err != nil {
			return nil, err
		}
		return parseResponse(answer)
	}
	s.close = func() error {
		_, err := m.ask("+CCHC", id)
		if refused(err) && offered != 0 && id == strconv.Itoa(int(offered)) {
			return closeChannel(m, offered)
		}
		return err
	}
	// The id is opaque, and the modem should put the channel's number into the class byte. If a modem leaves that to
	// its client, the id is that number.
	channels := []byte{0}
	number, err := strconv.Atoi(id)
	if err == nil && number >= 1 && number <= maxChannel {
		channels = append(channels, byte(number))
	}
	if err := s.findClass(channels...); err != nil {
		_ = s.close() // The first error is the cause.
		return nil, err
	}
	return s, nil
}

// ask sends an AT command such as +CSIM, and returns its answer without the prefix.
func (m *modem) ask(verb, arguments string) (string, error) {
	if err := m.port.SetDeadline(time.Now().Add(modemTimeout)); err != nil {
		return "", err
	}
	if _, err := fmt.Fprintf(m.port, "AT%s=%s\r", verb, arguments); err != nil {
		return "", fmt.Errorf("writing to the modem: %w", err)
	}
	return readAnswer(m.lines, verb)
}

// readAnswer reads up to the final result of a command. It skips the echo and unsolicited result codes. Every command
// but +CCHC has an answer, so an OK before the answer belongs to an earlier command.
func readAnswer(lines *bufio.Scanner, verb string) (string, error) {
	var answer string
	for lines.Scan() {
		line := strings.TrimSpace(lines.Text())
		value, hasPrefix := strings.CutPrefix(line, verb+":")
		switch {
		case line == "ERROR" || strings.HasPrefix(line, "+CME ERROR"):
			return "", fmt.Errorf("%w AT%s with %.80q", errModemRefused, verb, line)
		case line == "OK" && (answer != "" || verb == "+CCHC"):
			return answer, nil
		case hasPrefix:
			answer = strings.TrimSpace(value)
		case answer == "" && strings.Trim(line, `0123456789ABCDEFabcdef," `) == "": // Some modems omit the prefix.
			answer = line
		}
	}
	err := lines.Err()
	if err == nil {
		err = io.ErrUnexpectedEOF
	}
	return "", fmt.Errorf("waiting for the modem's answer to AT%s: %w", verb, err)
}

// parseResponse returns the card's response in an answer such as 4,"9000".
func parseResponse(answer string) ([]byte, error) {
	length, quoted, _ := strings.Cut(answer, ",")
	response, err := hex.DecodeString(strings.Trim(quoted, `" `))
	if err != nil || strings.TrimSpace(length) != strconv.Itoa(2*len(response)) {
		return nil, fmt.Errorf("the modem's answer %.80q is malformed", answer)
	}
	return response, nil
}
