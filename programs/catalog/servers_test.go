//go:build e2e

package catalog

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/circulation"
	"github.com/quorate-pki/quorate/scenarios/cloud"
	"github.com/quorate-pki/quorate/scenarios/spectrum"
)

// A desk runs adapters' commands as op-one against a real node, and reaches their servers with curl.
type desk struct {
	*scenarios.Stage
	t                *testing.T
	dir              string
	signer           string // op-one's service key file
	device           *scenarios.Device
	certificate, key string // the device's files
}

// TestServers drives the commands of the adapters that serve HTTP.
func TestServers(t *testing.T) {
	testtier.Peer(t, "curl")
	t.Parallel()
	err := Play(t.Context(), t.Output(), func(s *scenarios.Stage) {
		d := &desk{Stage: s, t: t, dir: t.TempDir(), device: s.Devices("op-one", 1)[0],
			signer: filepath.Join(s.World.(*scenarios.Consortium).Dir, "orgs", "op-one", "service.key")}
		key, err := x509.MarshalPKCS8PrivateKey(d.device.Signer)
		s.Check(err)
		d.key = d.write("device.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
		d.certificate = d.write("device.pem",
			string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: d.device.Certificate})))
		d.spectrum()
		d.circulation()
		d.cloud()
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (d *desk) write(name, content string) string {
	path := filepath.Join(d.dir, name)
	d.Check(os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (d *desk) run(ctx context.Context, scenario scenarios.Scenario, out io.Writer, args ...string) error {
	root := &cobra.Command{SilenceUsage: true, SilenceErrors: true}
	root.AddCommand(scenario.Commands(scenarios.CLI{
		Connect: func(*cobra.Command) func() (*client.Client, *trustpolicy.Keeper, error) {
			return func() (*client.Client, *trustpolicy.Keeper, error) {
				return d.World.(*scenarios.Consortium).Client, nil, nil
			}
		},
	})...)
	root.SetOut(out)
	root.SetArgs(args)
	return root.ExecuteContext(ctx)
}

// serve starts a scenario's server on a free port.
func (d *desk) serve(scenario scenarios.Scenario, args ...string) (url string, stop func()) {
	ctx, cancel := context.WithCancel(d.Ctx)
	r, w := io.Pipe()
	go func() {
		w.CloseWithError(d.run(ctx, scenario, w, slices.Concat([]string{
			"serve", "--listen", "127.0.0.1:0", "--tls-cert", d.certificate, "--tls-key", d.key,
		}, args)...))
	}()
	line, err := bufio.NewReader(r).ReadString('\n')
	stop = func() { cancel(); io.Copy(io.Discard, r) }
	d.Check(err)
	return strings.Fields(line)[2], stop
}

// curl sends a request as the device, and checks that the answer contains want.
func (d *desk) curl(want string, args ...string) []byte {
	out, err := exec.CommandContext(d.Ctx, "curl",
		append([]string{"-sSk", "--noproxy", "*", "--cert", d.certificate, "--key", d.key,
			"-H", "Content-Type: application/json"}, args...)...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), want) {
		d.Check(fmt.Errorf("curl %v: got %s (%v), want %s", args, out, err, want))
	}
	return out
}

func (d *desk) spectrum() {
	scenario := spectrum.Scenario()
	scenario.Load(d.Stage, 1)
	url, stop := d.serve(scenario)
	defer stop()
	var registered struct{ RegistrationResponse [1]struct{ CBSDID string } }
	d.Check(json.Unmarshal(d.curl(`"responseCode":0`, url+"/v1.2/registration",
		"-d", `{"registrationRequest": [{"userId": "u", "fccId": "f",
		"cbsdSerialNumber": "1", "cbsdCategory": "A", "installationParam": {"latitude": 39, "longitude": -98, "indoorDeployment": true}}]}`), &registered))
	d.curl(`"responseCode":400`, url+"/v1.2/grant",
		"-d", `{"grantRequest": [{"cbsdId": "`+registered.RegistrationResponse[0].CBSDID+`",
		"operationParam": {"maxEirp": 1, "operationFrequencyRange": {"lowFrequency": 3620e6, "highFrequency": 3630e6}}}]}`)
	id := `"cbsdId": "` + registered.RegistrationResponse[0].CBSDID + `"`
	d.curl(`"availableChannel":[]`, url+"/v1.2/spectrumInquiry", "-d",
		`{"spectrumInquiryRequest": [{`+id+
			`, "inquiredSpectrum": [{"lowFrequency": 3550e6, "highFrequency": 3700e6}]}]}`)
	d.curl(`"responseCode":0`, url+"/v1.2/deregistration", "-d", `{"deregistrationRequest": [{`+id+`}]}`)
}

func (d *desk) circulation() {
	scenario := circulation.Scenario()
	scenario.Load(d.Stage, 1)
	d.Appoint("op-one", circulation.Contract, "gateway", "", d.device)
	d.Appoint("op-one", circulation.Contract, "buyer", "", d.ServiceKey("op-one"))
	common := []string{"--store", filepath.Join(d.dir, "store"), "--signer", d.signer, "--cosigner", d.key}
	d.Check(d.run(d.Ctx, scenario, d.t.Output(),
		append(common, "publish", "rain", d.write("rain.csv", "mm\n17\n"), "--title", "Rain",
			"--grade", "open", "--payee", "op-two=100")...))
	url, stop := d.serve(scenario, append(common, "--owner", "op-one")...)
	defer stop()
	d.curl(url+"/datasets/rain", url+"/catalog/request", "-d",
		`{"@context": ["https://w3id.org/dspace/2025/1/context.jsonld"], "@type": "CatalogRequestMessage"}`)
	d.Call("op-one", circulation.Contract, "buy", scenarios.Args{"id": "P2", "dataset": "rain"})
	d.curl("mm\n17\n", url+"/datasets/rain?purpose=study&basis=purchase&reference=P2")
}

func (d *desk) cloud() {
	scenario, op := cloud.Scenario(), d.ServiceKey("op-one")
	d.Deploy(cloud.Contract, scenario.Contracts[cloud.Contract], nil)
	d.Appoint("op-one", cloud.Contract, "seller", "", op)
	d.Appoint("op-one", cloud.Contract, "portal", "", op)
	d.Appoint("op-one", cloud.Contract, "meter", "", d.device)
	d.Call("op-one", cloud.Contract, "product", scenarios.Args{"id": "line"})
	keys := string(d.Sealer("op-one").Keys)
	var offered strings.Builder
	priceList := d.write("prices.json", `{"fee": 0.007, "peak": 0, "off_peak": 0, "commission": 0}`)
	d.Check(d.run(d.Ctx, scenario, &offered, "offer", "line", priceList,
		"--portal", "op-one", "--arbiter", "regulator", "--last-day", time.Now().AddDate(0, 0, 2).Format(time.DateOnly),
		"--first-day", time.Now().AddDate(0, 0, -2).Format(time.DateOnly), "--signer", d.signer))
	words := strings.Fields(offered.String())
	d.Check(d.run(d.Ctx, scenario, io.Discard, "agree", "line", words[len(words)-1], "--arbiter", "regulator",
		"--keys", keys, "--signer", d.signer))
	const token = "a-long-secret-token"
	url, stop := d.serve(scenario, "--signer", d.signer, "--meter", fmt.Sprintf("%x", d.KeyID(d.device)),
		"--orders", filepath.Join(d.dir, "orders"),
		"--token-file", d.write("token", token+"\n"))
	defer stop()
	var order struct{ ID string }
	d.Check(json.Unmarshal(d.curl(`"state":"acknowledged"`, url+"/productOrder", "--oauth2-bearer", token,
		"-d", `{"@type": "ProductOrder",
		"productOrderItem": [{"@type": "ProductOrderItem", "id": "1", "action": "add",
		"product": {"@type": "Product", "productSpecification": {"@type": "ProductSpecificationRef", "id": "line"}}}]}`), &order))

	var invoice strings.Builder
	d.Check(d.run(d.Ctx, scenario, &invoice, "invoice", order.ID, "2014-04", "--keys", keys))
	d.Equal(invoice.String(), strings.HasPrefix(invoice.String(), "Fees 0 and traffic 0"), true)

	// The contract knows the meter by its signature, and refuses only the day.
	err := d.run(d.Ctx, scenario, io.Discard, "meter", order.ID,
		d.write("traffic.csv", "timestamp,value\n2014-04-10 00:04:00,1\n"), "--shift", "1",
		"--signer", d.signer, "--cosigner", d.key)
	if got := fmt.Sprint(err); !strings.Contains(got, "2014-04-11") || !strings.Contains(got, "not in service") {
		d.t.Errorf("reporting a day before the order: %v", err)
	}
}
