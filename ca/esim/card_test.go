package esim

import (
	"bufio"
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func CheckSigns(t *testing.T, key crypto.Signer) {
	t.Helper()
	digest := sha256.Sum256([]byte("approval"))
	signature, err := key.Sign(nil, digest[:], crypto.SHA256)
	if err != nil || !ecdsa.VerifyASN1(key.Public().(*ecdsa.PublicKey), digest[:], signature) {
		t.Fatalf("the signature does not verify: %v", err)
	}
}

// checkCard generates a key on an empty card, and uses it in more sessions than the card has channels.
func checkCard(t *testing.T, name string) {
	t.Helper()
	var first *ecdsa.PublicKey
	for range 5 {
		key, generated, err := OpenOrGenerate(name)
		if err != nil || generated != (first == nil) {
			t.Fatalf("generated is %t: %v", generated, err)
		}
		if first == nil {
			first = key.Public().(*ecdsa.PublicKey)
		}
		if !first.Equal(key.Public()) {
			t.Fatal("the key has changed")
		}
		CheckSigns(t, key)
	}
}

func WantCode(t *testing.T, err error, want reason.Code) {
	t.Helper()
	if code, _ := reason.CodeOf(err); code != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestCardInAFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "alice.card")
	_, err := Open(path)
	WantCode(t, err, reason.CardUnreachable)
	checkCard(t, path)
	_, err = Open("file:" + path + "?key=02")
	WantCode(t, err, reason.CardHasNoKey)
	checkCard(t, "file:"+path+"?key=02")
	if mode := testkit.Must(os.Stat(path)).Mode().Perm(); mode != 0o600 {
		t.Errorf("the file has mode %o", mode)
	}
	other := filepath.Join(t.TempDir(), "notes.json")
	os.WriteFile(other, []byte("{}"), 0o600)
	for name, want := range map[string]string{
		other: "not a software card", "at:" + other: "not a serial device", "": "does not name a card",
		"file:" + path + "?aid=A0000001": "6A82", "file:" + path + "?pin=12": "not a card option",
	} {
		if _, _, err := OpenOrGenerate(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("OpenOrGenerate(%q) = %v, want %q", name, err, want)
		}
	}
}

// tap records commands and may rewrite responses.
type tap struct {
	transport
	commands []string
	rewrite  func([]byte) []byte
}

func (t *tap) Transmit(apdu []byte) ([]byte, error) {
	t.commands = append(t.commands, fmt.Sprintf("%X", apdu))
	response, err := t.transport.Transmit(apdu)
	if t.rewrite != nil {
		response = t.rewrite(response)
	}
	return response, err
}

// The client and the software card share their constants, so this test pins the bytes that a real card receives.
func TestCommands(t *testing.T) {
	k, wire := newTappedKey()
	for _, want := range []string{"81CBC10003840101", "81B9000003840101", "81CD000003850101"} {
		if !slices.Contains(wire.commands, want) {
			t.Errorf("%s is not among %q", want, wire.commands)
		}
	}
	wire.commands = nil
	testkit.Must(k.Sign(nil, bytes.Repeat([]byte{0xdd}, 32), crypto.SHA256))
	want := []string{
		"0070000001", "01A4040007A0000005590010", "812A010100",
		"812A00010D840101A1010391020001920104", "812B8001229E20" + strings.Repeat("DD", 32), "01C0000042",
		"812A010100", "0070800100",
	}
	if !slices.Equal(wire.commands, want) {
		t.Errorf("got  %q\nwant %q", wire.commands, want)
	}
}

// newTappedKey generates a key on a software card behind a tap.
func newTappedKey() (*key, *tap) {
	wire := &tap{transport: newSoftCard()}
	k := &key{options: defaultOptions(), connect: func() (transport, error) { return wire, nil }}
	k.publicKeyID = k.keyID
	testkit.Must(k.load(true))
	return k, wire
}

func TestSwappedCard(t *testing.T) {
	k, wire := newTappedKey()
	_, other := newTappedKey()
	wire.transport = other.transport
	_, err := k.Sign(nil, make([]byte, 32), crypto.SHA256)
	WantCode(t, err, reason.CardKeyUnusable)
}

// The modem opens a channel, and then says nothing more.
func TestSilentModem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		heard := make(chan []byte)
		go fmt.Fprint(far, "+CSIM: 6,\"019000\"\r\nOK\r\n")
		go func() { heard <- testkit.Must(io.ReadAll(far)) }()
		k := &key{options: defaultOptions()}
		k.connect = func() (transport, error) { return &modem{near, bufio.NewScanner(near)}, nil }
		_, err := k.load(true)
		WantCode(t, err, reason.CardUnreachable)
		if commands := <-heard; !bytes.Contains(commands, []byte("0070800100")) {
			t.Errorf("the client has not tried to close its channel: %q", commands)
		}
	})
}

func readCSIM(text string) ([]byte, error) {
	answer, err := readAnswer(bufio.NewScanner(strings.NewReader(text)), "+CSIM")
	if err != nil {
		return nil, err
	}
	return parseResponse(answer)
}

func TestReadCSIM(t *testing.T) {
	for text, want := range map[string]string{
		"AT+CSIM=2,\"00\"\r\r\n+CREG: 1\r\n+CSIM: 6,\"019000\"\r\n\r\nOK\r\n": "019000",
		"+CSIM:4,9000\r\nOK\r\n":      "9000",
		"+CSIM: 6,\"9000\"\r\nOK\r\n": "",
		"+CME ERROR: 10\r\n":          "",
		"OK\r\n":                      "",
		"+CSIM: 4,\"9000\"\r\n":       "",
	} {
		got, err := readCSIM(text)
		if hex.EncodeToString(got) != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %X, %v", text, got, err)
		}
	}
}

// FuzzResponses gives the same bytes to the modem's parser, to the software card as a command, and to the client as
// the response to every command of the applet.
func FuzzResponses(f *testing.F) {
	f.Add([]byte("+CSIM: 4,\"9000\"\r\nOK\r\n"))
	f.Add([]byte{0x34, 0x04, 0x49, 0x02, 0x86, 0x00, 0x90, 0x00})
	f.Add([]byte{0x33, 8, 0x30, 6, 2, 1, 5, 2, 1, 0})
	f.Add([]byte{0x61, 0x10})
	f.Add([]byte{0x81, 0xb9, 0, 0, 3, 0x84, 1, 2})
	f.Fuzz(func(t *testing.T, data []byte) {
		readCSIM(string(data))
		if sig, err := parseSignature(data); err == nil {
			possibleSigners(make([]byte, 32), sig)
		}
		k, wire := newTappedKey()
		s := testkit.Must(openSession(wire, k.aid))
		testkit.Must(wire.Transmit(data))
		wire.rewrite = func([]byte) []byte { return data }
		k.isEmpty(s)
		k.checkNoPublicKey(s)
		k.findPublic(s)
		if _, err := k.Sign(nil, make([]byte, 32), crypto.SHA256); err == nil {
			t.Error("the client accepted a forged signature")
		}
	})
}
