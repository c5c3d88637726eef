package esimtest

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// The traits of a modem. Without any, it has only AT+CSIM.
const (
	CGLA       Trait = "cgla"        // it has AT+CCHO, AT+CGLA and AT+CCHC
	NoCCHC     Trait = "no-cchc"     // it lacks AT+CCHC
	NoCSIM     Trait = "no-csim"     // it lacks AT+CSIM
	BasicOnly  Trait = "basic-only"  // AT+CSIM opens a logical channel, but refuses commands on it
	SelectOnly Trait = "select-only" // the same, except that SELECT passes
	OpaqueID   Trait = "opaque-id"   // a session's id is a long hexadecimal number
	NoPrefix   Trait = "no-prefix"   // answers lack a prefix such as +CCHO:
	KeepsClass Trait = "keeps-class" // AT+CGLA does not put the channel into the class byte
	StrayOK    Trait = "stray-ok"    // an OK precedes each answer
	Abandoned  Trait = "abandoned"   // a killed program has left an unread answer and an open signing session
)

// A Modem is a running model of a modem and its card.
type Modem struct {
	Device string // the path of its serial device

	mu sync.Mutex
	card
	intercept func(command string) (answer string)
}

// Start runs a modem until the test ends. It echoes commands, and sends unsolicited result codes.
func Start(t testing.TB, traits ...Trait) *Modem {
	m := &Modem{card: card{traits: traits}}
	if m.has(Filled) {
		m.state.Key = newKey()
	}
	master := testkit.Must(os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0))
	t.Cleanup(func() { master.Close() })
	testkit.Check(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	m.Device = fmt.Sprintf("/dev/pts/%d", testkit.Must(unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)))
	// This keeps the line up between sessions.
	line := testkit.Must(os.OpenFile(m.Device, os.O_RDWR|syscall.O_NOCTTY, 0))
	t.Cleanup(func() { line.Close() })
	if m.has(Abandoned) {
		m.state.Signing = true
		testkit.Must(term.MakeRaw(int(line.Fd())))
		fmt.Fprint(master, "\r\n+CSIM: 4,\"9000\"\r\n\r\nOK\r\n")
		testkit.Must(line.Read(make([]byte, 1))) // This waits until the text has arrived.
	}
	go m.serve(master)
	return m
}

// State returns the card's current state.
func (m *Modem) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// Intercept makes the modem call f with each AT command. If f returns an answer, the modem sends that and does not
// execute the command. A nil function ends the interception.
func (m *Modem) Intercept(f func(command string) (answer string)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.intercept = f
}

func (m *Modem) serve(master *os.File) {
	noise := "+CREG: 1\r\n"
	if m.has(StrayOK) {
		noise += "\r\nOK\r\n"
	}
	in := bufio.NewReader(master)
	for {
		command, err := in.ReadString('\r')
		if err != nil {
			return
		}
		fmt.Fprintf(master, "%s\r\n%s\r\n%s\r\n", command, noise, m.answer(strings.TrimSpace(command)))
	}
}

func (m *Modem) answer(command string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.intercept != nil {
		if answer := m.intercept(command); answer != "" {
			return answer
		}
	}
	verb, arguments, _ := strings.Cut(strings.TrimPrefix(command, "AT"), "=")
	if verb == "+CSIM" && !m.has(NoCSIM) {
		return m.pass(verb, arguments, 0)
	}
	if verb == "+CCHO" && m.has(CGLA) {
		return m.success(verb, m.sessionID(m.openChannel()))
	}
	id, rest, _ := strings.Cut(arguments, ",")
	for channel := byte(1); channel <= 3; channel++ {
		if !m.has(CGLA) || id != m.sessionID(channel) {
			continue
		}
		switch verb {
		case "+CGLA":
			return m.pass(verb, rest, channel)
		case "+CCHC":
			if m.has(NoCCHC) {
				return "ERROR"
			}
			m.state.Channels[channel] = false
			return "OK"
		}
	}
	return "ERROR"
}

func (m *Modem) sessionID(channel byte) string {
	if m.has(OpaqueID) {
		return fmt.Sprintf("000000000385a%dcf", channel)
	}
	return fmt.Sprint(channel)
}

// pass gives the command in arguments such as 10,"0070000001" to the card.
func (m *Modem) pass(verb, arguments string, channel byte) string {
	var length int
	var apdu []byte
	if _, err := fmt.Sscanf(arguments, `%d,"%X"`, &length, &apdu); err != nil || length != 2*len(apdu) {
		return "ERROR"
	}
	if verb == "+CSIM" && apdu[0]&3 != 0 {
		if m.has(BasicOnly) || m.has(SelectOnly) && apdu[1] != 0xa4 {
			return "+CME ERROR: 0"
		}
	}
	if !m.has(KeepsClass) {
		apdu[0] |= channel
	}
	response := m.execute(apdu)
	return m.success(verb, fmt.Sprintf(`%d,"%X"`, 2*len(response), response))
}

func (m *Modem) success(verb, answer string) string {
	if !m.has(NoPrefix) {
		answer = verb + ": " + answer
	}
	return answer + "\r\n\r\nOK"
}
