package sealedvalue

import (
	"bytes"
	"crypto/hpke"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

func filled(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }

// sample returns an honest envelope for the recipients a and b, whose secret is filled(9), and their keys.
func sample(content string) (*envelope, []hpke.PrivateKey) {
	e := &envelope{Header: Header{Ref: Ref{Sender: "a"}, Context: "test/1"}, channel: ledger.Hash(filled(7))}
	var keys []hpke.PrivateKey
	for i, name := range []string{"a", "b"} {
		key := testkit.Must(hpke.MLKEM768X25519().NewPrivateKey(filled(byte(i + 1))))
		keys, e.publicKeys = append(keys, key), append(e.publicKeys, key.PublicKey().Bytes())
		e.Recipients = append(e.Recipients, Recipient{name, sha256.Sum256(key.PublicKey().Bytes())})
	}
	e.Commitment = e.commit(filled(9), []byte(content))
	e.ciphertext = testkit.Must(e.encrypt(filled(9), []byte(content)))
	return e, keys
}

// openAs returns the reason code with which a recipient fails to open an envelope, or the content.
func openAs(e *envelope, i int, key hpke.PrivateKey) string {
	content, err := e.unwrap(i, key)
	if err == nil {
		content, err = e.decrypt(content)
	}
	if code, ok := reason.CodeOf(err); err != nil && ok {
		return code.String()
	}
	return string(content)
}

// TestVector fails if the format or a library's encapsulation changes, which would make old values look forged.
func TestVector(t *testing.T) {
	const want = "3c613089b2609fb04132e20613598baad77911fcd320263bc7af88a9beef0cb5 " +
		"0b7542c2f04ca1baff96d95cf82211d17f6b6fb1d8061e38bf3a2f9fa7be9783"
	e, _ := sample("price 5")
	sum := ledger.Sum(e.ciphertext)
	if got := fmt.Sprintf("%x %x", e.Commitment[:], sum[:]); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestPadding(t *testing.T) {
	empty, _ := sample("")
	for _, content := range []string{
		"", "5", "\x80", "500\x80\x00\x00", "\xc2", string(make([]byte, 255)), string(make([]byte, 256)),
	} {
		e, keys := sample(content)
		if got := openAs(e, 1, keys[1]); got != content {
			t.Errorf("got %q, want %q", got, content)
		}
		if got, want := len(e.ciphertext), len(empty.ciphertext)+len(content)/256*256; got != want {
			t.Errorf("%d bytes of content have a ciphertext of %d bytes, want %d", len(content), got, want)
		}
	}
}

func TestDishonestSender(t *testing.T) {
	mismatch, unreadable := reason.CommitmentMismatch.String(), reason.BadSealedValue.String()
	second := func(e *envelope) []byte { return e.ciphertext[checkSize+wrapSize:][:wrapSize] }
	for name, test := range map[string]struct {
		cheat func(*envelope)
		want  []string // for a and b
	}{
		"honest": {func(*envelope) {}, []string{"price 5", "price 5"}},
		"another content": {func(e *envelope) { e.ciphertext = testkit.Must(e.encrypt(filled(9), []byte("price 6"))) },
			[]string{mismatch, mismatch}},
		"a damaged body": {func(e *envelope) { e.ciphertext[len(e.ciphertext)-1]++ }, []string{mismatch, mismatch}},
		"no body": {func(e *envelope) { e.ciphertext = e.ciphertext[:checkSize+wrapSize] },
			[]string{mismatch, unreadable}},
		"garbage for b": {func(e *envelope) { second(e)[5]++ }, []string{mismatch, unreadable}},
		"b's own secret": {func(e *envelope) { copy(second(e), testkit.Must(e.wrap(filled(8), e.publicKeys[1]))) },
			[]string{mismatch, unreadable}},
		"copied by c":     {func(e *envelope) { e.Sender = "c" }, []string{unreadable, unreadable}},
		"another context": {func(e *envelope) { e.Context = "test/2" }, []string{unreadable, unreadable}},
		"another channel": {func(e *envelope) { e.channel[0]++ }, []string{unreadable, unreadable}},
		"other recipients": {func(e *envelope) { e.Recipients[0].Organisation = "c" },
			[]string{unreadable, unreadable}},
	} {
		e, keys := sample("price 5")
		test.cheat(e)
		if got := []string{openAs(e, 0, keys[0]), openAs(e, 1, keys[1])}; !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestCommitmentBindsAndHides(t *testing.T) {
	for name, change := range map[string]func(e *envelope, secret []byte){
		"secret":  func(_ *envelope, secret []byte) { secret[0]++ },
		"sender":  func(e *envelope, _ []byte) { e.Sender = "b" },
		"context": func(e *envelope, _ []byte) { e.Context = "test/2" },
		"channel": func(e *envelope, _ []byte) { e.channel[0]++ },
	} {
		e, _ := sample("5")
		secret := filled(9)
		if change(e, secret); e.commit(secret, []byte("5")) == e.Commitment {
			t.Errorf("the commitment does not depend on the %s", name)
		}
	}
}

func TestARecipientCannotFrameTheSender(t *testing.T) {
	e, _ := sample("price 5")
	for _, secret := range [][]byte{nil, filled(8), append(filled(9), 0)} {
		_, err := e.decrypt(secret)
		if code, _ := reason.CodeOf(err); code != reason.BadSealedProof {
			t.Errorf("the secret %x: got %v", secret, err)
		}
	}
}

func FuzzCiphertext(f *testing.F) {
	honest, keys := sample("price 5")
	f.Add(honest.ciphertext)
	f.Add(honest.ciphertext[:checkSize])
	f.Fuzz(func(t *testing.T, ciphertext []byte) {
		e := *honest
		e.ciphertext = ciphertext
		openAs(&e, 1, keys[1])
		if _, err := e.decrypt(filled(9)); (err == nil) != bytes.Equal(ciphertext, honest.ciphertext) {
			t.Errorf("got the error %v", err)
		}
	})
}
