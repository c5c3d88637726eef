package credential

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
)

// A NonceDir is a directory with an empty file for each open challenge. Using a nonce deletes its file, so a nonce
// works once, also across restarts and when several processes share the directory.
type NonceDir string

const nonceSuffix = ".nonce"

// New returns a new nonce and its expiry. It creates the directory if necessary, and deletes the expired nonces.
func (d NonceDir) New(now time.Time) (nonce string, expires time.Time, err error) {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return "", expires, err
	}
	files, err := os.ReadDir(string(d))
	if err != nil {
		return "", expires, err
	}
	for _, f := range files {
		if old, ok := strings.CutSuffix(f.Name(), nonceSuffix); ok && !pending(old, now) {
			_ = os.Remove(d.file(old)) // Another process may have been faster.
		}
	}
	expires = now.Add(answerWindow).UTC().Truncate(time.Second)
	nonce = fmt.Sprintf("%d-%s", expires.Unix(), rand.Text())
	return nonce, expires, os.WriteFile(d.file(nonce), nil, 0o600)
}

// Use implements Nonces.
func (d NonceDir) Use(nonce string, now time.Time) error {
	if !pending(nonce, now) {
		return reason.New(reason.NonceNotPending, "the nonce is malformed or has expired")
	}
	err := removeDurably(d.file(nonce))
	if errors.Is(err, fs.ErrNotExist) {
		return reason.New(reason.NonceNotPending, "%s has no open challenge with this nonce", d)
	}
	return err
}

func (d NonceDir) file(nonce string) string { return filepath.Join(string(d), nonce+nonceSuffix) }

// pending reports whether a nonce has the form that New gives it, which is a safe file name, and has not expired.
func pending(nonce string, now time.Time) bool {
	const base32 = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
	seconds, random, _ := strings.Cut(nonce, "-")
	expires, err := strconv.ParseInt(seconds, 10, 64)
	return err == nil && now.Unix() < expires && len(nonce) <= 100 && strings.Trim(random, base32) == ""
}

// removeDurably deletes a file so that it does not come back after a crash. Only one of several callers succeeds.
func removeDurably(path string) error {
	if err := os.Remove(path); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}
