package server

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestAlerts checks that deploy/monitoring/alerts.yaml uses only metrics that a node serves, and runs its tests with promtool.
func TestAlerts(t *testing.T) {
	const file = "../../deploy/monitoring/alerts.yaml"
	rules, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	served := metricsServed(t)
	for _, name := range regexp.MustCompile(`quorate_[a-z_]+`).FindAllString(string(rules), -1) {
		if !served[name] {
			t.Errorf("%s is not served", name)
		}
	}
	promtool := testtier.Peer(t, "promtool")
	for _, args := range [][]string{{"check", "rules", file}, {"test", "rules", "testdata/alerts.yaml"}} {
		if out, err := exec.Command(promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// metricsServed are the names of all metrics.
func metricsServed(t *testing.T) map[string]bool {
	t.Helper()
	descs := make(chan *prometheus.Desc)
	go func() {
		for _, c := range collectors(nil, nil, time.Now) {
			c.Describe(descs)
		}
		close(descs)
	}()
	served := map[string]bool{}
	name := regexp.MustCompile(`fqName: "([a-z_]+)"`)
	for d := range descs {
		m := name.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("no name in %s", d)
		}
		served[m[1]] = true
	}
	return served
}

// TestScrapesShared: who scrapes, or probes, without end has a quarter of the places, and others are answered meanwhile. Behind a proxy that bounds its clients one
// address may have all. There are more places for probes: a load balancer that is refused takes the member for broken.
func TestScrapesShared(t *testing.T) {
	scraped := func(channels func() []*Channel, proxied bool) http.Handler {
		return metrics(channels, nil, time.Now, proxied)
	}
	t.Run("metrics", func(t *testing.T) { shared(t, scraped, 16, http.StatusOK) })
	t.Run("healthz", func(t *testing.T) { shared(t, health, 256, http.StatusNotFound) }) // of no channel
}

func shared(t *testing.T, page func(channels func() []*Channel, proxied bool) http.Handler, total, answer int) {
	type asks struct { // until it is refused
		from            string
		places, refused int
	}
	for proxied, all := range map[bool][]asks{
		false: {{"192.0.2.1:1000", total / 4, 429}, {"192.0.2.2:1000", total / 4, 429}, {"[2001:db8::1]:1", total / 4, 429}, {"[2001:db8:1::1]:1", total / 4, 429},
			{"192.0.2.3:1000", 0, 503}},
		true: {{"192.0.2.1:1000", total, 429}, {"192.0.2.2:1000", 0, 503}},
	} {
		begun, end := make(chan struct{}), make(chan struct{})
		h := page(func() []*Channel {
			begun <- struct{}{}
			<-end
			return nil
		}, proxied)
		codes := make(chan int)
		scrape := func(from string) (refused int) { // 0: it is under way
			go func() {
				req, w := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
				req.RemoteAddr = from
				h.ServeHTTP(w, req)
				codes <- w.Code
			}()
			select {
			case <-begun:
				return 0
			case code := <-codes:
				return code
			}
		}
		under := 0
		for _, x := range all {
			places, code := 0, scrape(x.from)
			for ; code == 0 && places < total; code = scrape(x.from) {
				places++
			}
			if places != x.places || code != x.refused {
				t.Errorf("proxied %v: %s has %d places, then %d; want %d, %d", proxied, x.from, places, code, x.places, x.refused)
			}
			under += places
		}
		close(end)
		for range under {
			if code := <-codes; code != answer {
				t.Errorf("who had a place was answered %d", code)
			}
		}
		if code := scrape(all[0].from); code != 0 {
			t.Errorf("when all have left: %d", code)
			continue
		}
		<-codes
	}
}
