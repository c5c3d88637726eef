package daemon

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// TestUnreadLog logs to a pipe whose reader stops and returns. Each line must arrive in order, or be counted.
func TestUnreadLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer r.Close()
		log := (&Settings{LogFormat: "json"}).Logger(w)
		decoder := json.NewDecoder(r)
		for _, total := range []int{500, 3000, 1} {
			begin := time.Now()
			logged := make(chan struct{})
			go func() {
				defer close(logged)
				for n := range total {
					log.Info(strings.Repeat("x", 1000), "n", n)
				}
			}()
			select {
			case <-logged:
			case <-time.After(2 * time.Second):
				t.Fatal("the log holds the daemon up")
			}
			if time.Since(begin) == 0 {
				t.Error("the logger did not wait for its reader, so an exit would lose lines")
			}
			var read, dropped int
			for read+dropped < total {
				var line struct{ N, Lines int }
				testkit.Check(t, decoder.Decode(&line))
				if line.Lines > 0 {
					dropped += line.Lines
					continue
				}
				if line.N != read {
					t.Fatalf("got line %d, want %d", line.N, read)
				}
				read++
			}
			if read+dropped != total || (dropped > 0) != (total == 3000) {
				t.Errorf("of %d lines, %d arrived and %d were dropped", total, read, dropped)
			}
			synctest.Wait()
		}
	})
}
