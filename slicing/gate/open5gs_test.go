package gate_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/roaming"
	"github.com/quorate-pki/quorate/slicing"
	"github.com/quorate-pki/quorate/slicing/gate"
)

// A replay has two gates, and one pair of upstreams that stands in for both cores.
type replay struct {
	t         *testing.T
	operators [2]*roaming.Operator // the visited and the home network
	gates     [2]*roaming.Gate
	config    gate.Config
	answers   chan string // the line with the answer to the next request
	profiles  sync.Map    // from an NF instance id to the NRF's status and body
}

// TestOpen5GS replays testdata/open5gs.txt, which explains its format. It provokes TOO_MANY_RESOURCES and
// ANSWER_WITHHELD.
func TestOpen5GS(t *testing.T) { runScript(t, "testdata/open5gs.txt") }

func TestSMFRestarts(t *testing.T) { runScript(t, "testdata/restarts.txt") }

func runScript(t *testing.T, file string) {
	net, ctx := devnettest.Start(t, 1), t.Context()
	visited, home, err := roaming.Pair(ctx, net.Dir, net.Client)
	if err != nil {
		t.Fatal(err)
	}
	p := &replay{t: t, operators: [2]*roaming.Operator{visited, home}, answers: make(chan string, 1)}
	p.config = gate.Config{Upstream: p.upstream(true), UpstreamN32F: p.upstream(false)}
	p.config.NRF = p.serve(p.nrf)
	link := testkit.Must(visited.Link(ctx, home, slicing.DefaultTerms(visited.PLMN, home.PLMN, "1-000001")))
	testkit.Must(visited.Link(ctx, home, slicing.DefaultTerms(visited.PLMN, home.PLMN, "3")))
	p.start()
	defer p.stop()
	script := strings.NewReplacer("$H", home.PLMN.Network().Domain(), "$V", visited.PLMN.Network().Domain(),
		"$1", `{"sst":1,"sd":"000001"}`, "$2", `{"sst":2}`).Replace(string(testkit.Must(os.ReadFile(file))))
	var request string
	for line := range strings.Lines(script) {
		switch line = strings.TrimSpace(line); {
		case line == "" || line[0] == '#':
		case line == "! restart":
			p.stop()
			p.start()
		case line == "! end":
			testkit.Must(0, home.Change(ctx, slicing.End, link))
		case strings.HasPrefix(line, "! nrf "):
			fields := append(strings.Fields(line), "")
			p.profiles.Store(fields[2], fields[3:])
		case line[0] == ':':
			p.answers <- line
		case line[0] == '=':
			p.send(request, strings.Fields(line)[1:])
		default:
			request = line
		}
	}
}

// start gives each gate its partner only once both are running. Only the home gate has a low limit.
func (p *replay) start() {
	for i, o := range p.operators {
		p.gates[i] = testkit.Must(o.StartGate(p.t.Context(), p.config))
	}
	p.gates[0].SetPartners(map[slicing.PLMN]gate.Partner{
		p.operators[1].PLMN: {Address: p.gates[1].Inbound, AddressN32F: p.gates[1].Inbound},
	})
	p.gates[1].SetPartners(map[slicing.PLMN]gate.Partner{
		p.operators[0].PLMN: {Address: p.gates[0].Inbound, MaxRecords: 6},
	})
}

func (p *replay) stop() {
	var wg sync.WaitGroup
	for _, g := range p.gates {
		g.SetPartners(nil) // closes the connections, for which the other gate would wait
		wg.Go(func() { testkit.Must(0, g.Stop()) })
	}
	wg.Wait()
}

// encode sets the content type of a body in the script, and returns the bytes to send.
func encode(h http.Header, body string) string {
	root, multipart := strings.CutPrefix(body, "+")
	if !multipart {
		h.Set("Content-Type", "application/json")
		return body
	}
	h.Set("Content-Type", `multipart/related; boundary="=-a+b/c=="`)
	return "--=-a+b/c==\r\nContent-Type: application/json\r\n\r\n" + root +
		"\r\n--=-a+b/c==\r\nContent-Id: n1SmInfoFromUe\r\nContent-Type: application/vnd.3gpp.5gnas\r\n\r\n" +
		"\x2e\x01\xc1\r\n--=-a+b/c==--\r\n"
}

func (p *replay) upstream(n32c bool) *url.URL {
	return p.serve(func(w http.ResponseWriter, h *http.Request) {
		body, _ := io.ReadAll(h.Body)
		if strings.HasPrefix(h.URL.Path, "/n32c") != n32c || strings.Contains(string(body), "secret") ||
			len(p.answers) == 0 ||
			h.Header.Get("3gpp-Sbi-Routing-Binding") != "" {
			p.t.Errorf("%s arrived unexpectedly, with the header %v and the body %s", h.URL, h.Header, body)
			return
		}
		fields := strings.Fields(<-p.answers)
		status, answer := testkit.Must(strconv.Atoi(fields[1])), ""
		for _, field := range fields[2:] {
			if strings.HasPrefix(field, "http") {
				w.Header().Set("Location", field)
			} else {
				answer = encode(w.Header(), field)
			}
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, answer)
	})
}

func (p *replay) nrf(w http.ResponseWriter, h *http.Request) {
	id, ok := strings.CutPrefix(h.URL.Path, "/nnrf-nfm/v1/nf-instances/")
	if !ok {
		p.t.Errorf("the NRF got a request for %s", h.URL)
	}
	answer, _ := p.profiles.LoadOrStore(id, []string{"200", `{"nfStatus":"REGISTERED"}`})
	w.WriteHeader(testkit.Must(strconv.Atoi(answer.([]string)[0])))
	_, _ = io.WriteString(w, answer.([]string)[1])
}

func (p *replay) serve(handler http.HandlerFunc) *url.URL {
	server := httptest.NewUnstartedServer(handler)
	server.Config.Protocols = roaming.HTTP2()
	server.Start()
	p.t.Cleanup(server.Close)
	return testkit.Must(url.Parse(server.URL))
}

// send sends a request as a SEPP would, and compares the answer with the status and the texts in want.
func (p *replay) send(request string, want []string) {
	fields, from := append(strings.Fields(request), ""), strings.Index("><", request[:1])
	domain := p.operators[1-from].PLMN.Network().Domain()
	header := http.Header{"3gpp-Sbi-Routing-Binding": {"bl=nf-set; nfset=other"}}
	if fields[1] != "sepp" {
		header.Set(slicing.HeaderTarget, "http://"+fields[1]+"."+domain)
	}
	h := testkit.Must(http.NewRequestWithContext(p.t.Context(), fields[2], "http://"+p.gates[from].Outbound+fields[3],
		strings.NewReader(encode(header, fields[4]))))
	h.Host, h.Header, h.URL.RawQuery = "sepp."+domain+":7778", header, h.URL.Query().Encode()
	transport := &http.Transport{Protocols: roaming.HTTP2()}
	defer transport.CloseIdleConnections()
	answer := testkit.Must(transport.RoundTrip(h))
	defer answer.Body.Close()
	body := string(testkit.Must(io.ReadAll(answer.Body)))
	if strconv.Itoa(answer.StatusCode) != want[0] || !strings.Contains(body, strings.Join(want[1:], " ")) ||
		strings.Contains(body, "secret") || len(p.answers) > 0 {
		p.t.Fatalf("%s\ngot %d %s, want %v", request, answer.StatusCode, body, want)
	}
}
