package circulation

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// maxAnswer limits a provider's answer to a query by subject, in bytes.
const maxAnswer = 64 << 20

// A Query asks providers for the records about one subject. Without consents or an inquiry, the subject asks.
type Query struct {
	Subject      string        // the id, exactly as the providers' tables have it
	Key          crypto.Signer // with consents or an inquiry: a registered key with the role "querier"
	Organisation string        // the organisation that gave the key its role
	Consents     []string      // the ids of grants; each provider sees only those that name it
	Purpose      string        // required with consents
	Inquiry      string        // the id of a regulator's inquiry

	// Pseudonyms has the key with which the subject asks each provider, by the provider's name. The keys must differ.
	Pseudonyms map[string]crypto.Signer
}

// A Provider is an organisation, and the base URL of its gateway.
type Provider struct{ Name, URL string }

// A Finding is a record that the ledger's digest of its dataset covers.
type Finding struct {
	Provider string `json:"provider"`
	Record
}

// Ask sends a query to each provider, and checks every record against its dataset's digest. A provider that fails does
// not stop the others, so Ask can return findings and an error. No request to a node depends on the subject or on what
// a provider has answered.
func Ask(ctx context.Context, l scenarios.Ledger, q Query, providers []Provider) ([]Finding, error) {
	requests, err := q.requests(ctx, l, providers)
	if err != nil {
		return nil, err
	}
	keys, err := q.keys(providers)
	if err != nil {
		return nil, input.Usage(err)
	}
	findings := []Finding{}
	var errs []error
	for _, p := range providers {
		found, err := p.ask(ctx, l, keys[p.Name], requests[p.Name])
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", p.Name, err))
		}
		findings = append(findings, found...)
	}
	return findings, errors.Join(errs...)
}

// keys returns the key with which each provider is asked. It refuses to show one pseudonym to two providers, because
// each could then recognise the subject in the other's requests to a node.
func (q Query) keys(providers []Provider) (map[string]crypto.Signer, error) {
	own := len(q.Consents) == 0 && q.Inquiry == ""
	switch {
	case own && q.Key != nil:
		return nil, errors.New("--key needs --consent or --inquiry; the subject asks with --pseudonym")
	case !own && len(q.Pseudonyms) > 0:
		return nil, errors.New("a query under a consent or an inquiry needs --key, not --pseudonym")
	case !own && q.Key == nil:
		return nil, errors.New("--key is missing")
	}
	keys := map[string]crypto.Signer{}
	shownTo := map[string]string{}
	for _, p := range providers {
		if !own {
			keys[p.Name] = q.Key
			continue
		}
		key := q.Pseudonyms[p.Name]
		if key == nil {
			return nil, fmt.Errorf("--pseudonym %s=KEY is missing", p.Name)
		}
		public, err := x509.MarshalPKIXPublicKey(key.Public())
		if err != nil {
			return nil, fmt.Errorf("the pseudonym for %s: %w", p.Name, err)
		}
		if other := shownTo[string(public)]; other != "" && other != p.Name {
			return nil, fmt.Errorf("%s and %s have the same pseudonym; use one for each provider", other, p.Name)
		}
		keys[p.Name] = key
		shownTo[string(public)] = p.Name
	}
	return keys, nil
}

// requests returns the requests for each provider. A provider must not see a consent that names another, because that
// would show it where else the subject has records.
func (q Query) requests(
	ctx context.Context, l scenarios.Ledger, providers []Provider,
) (map[string][]recordsRequest, error) {
	requests := map[string][]recordsRequest{}
	r := recordsRequest{Subject: q.Subject, Organisation: q.Organisation, Purpose: q.Purpose, Inquiry: q.Inquiry}
	if len(q.Consents) == 0 {
		for _, p := range providers {
			requests[p.Name] = []recordsRequest{r}
		}
		if err := r.check(); err != nil {
			return nil, input.Usage(err)
		}
	}
	for _, r.Consent = range q.Consents {
		if err := r.check(); err != nil {
			return nil, input.Usage(err)
		}
		var grant struct{ Provider string }
		if err := l.Get(ctx, consent.Contract, "grant/"+r.Consent, &grant); err != nil {
			return nil, fmt.Errorf("reading the consent %q: %w", r.Consent, err)
		}
		requests[grant.Provider] = append(requests[grant.Provider], r)
	}
	return requests, nil
}

func (p Provider) ask(
	ctx context.Context, l scenarios.Ledger, key crypto.Signer, requests []recordsRequest,
) ([]Finding, error) {
	if len(requests) == 0 {
		return nil, errors.New("none of the consents names this provider, so it was not asked")
	}
	// The gateway checks the key against the ledger, so the certificate only has to carry it.
	template := &x509.Certificate{}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("generating a certificate for the key: %w", err)
	}
	web := p.client(ctx, l, tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key})
	var records []Record
	for _, r := range requests {
		answer, err := p.post(ctx, web, r)
		if err != nil {
			return nil, err
		}
		records = append(records, answer...)
	}
	tables, err := subjectTables(ctx, l, p.Name)
	if err != nil {
		return nil, err
	}
	return checkRecords(records, tables, requests[0].Subject)
}

// client returns a client that sends nothing until the server has proved to be one of the provider's gateways.
func (p Provider) client(ctx context.Context, l scenarios.Ledger, certificate tls.Certificate) *http.Client {
	return outbound.New(outbound.Config{
		Dial:    (&net.Dialer{Timeout: 10 * time.Second}).DialContext, // The user names the gateway, at any address.
		Timeout: releaseTimeout,
		MaxBody: maxAnswer,
		TLS: &tls.Config{
			MinVersion:         tls.VersionTLS13, // Earlier versions send the client's certificate in the clear.
			Certificates:       []tls.Certificate{certificate},
			InsecureSkipVerify: true, // The ledger takes the place of a chain.
			VerifyConnection: func(c tls.ConnectionState) error {
				terms := scenarios.Args{"provider": p.Name, "certificate": c.PeerCertificates[0].Raw}
				return l.Query(ctx, Contract, "check_gateway", terms, new(any))
			},
		},
	})
}

func (p Provider) post(ctx context.Context, web *http.Client, r recordsRequest) ([]Record, error) {
	if u, err := url.Parse(p.URL); err != nil || u.Scheme != "https" {
		return nil, input.Usage(fmt.Errorf("the gateway's URL %q does not begin with https://", p.URL))
	}
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(p.URL, "/")+"/records",
		bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := web.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var answer struct {
		recordsAnswer
		Reason []string `json:"reason"`
	}
	err = json.NewDecoder(response.Body).Decode(&answer)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the gateway answered with status %d: %.300q",
			response.StatusCode, strings.Join(answer.Reason, "; "))
	}
	if err != nil {
		return nil, fmt.Errorf("reading the gateway's answer: %w", err)
	}
	return answer.Records, nil
}

// checkRecords returns one provider's records without repetitions. It fails unless each is a row about the subject in
// one of the tables.
func checkRecords(records []Record, tables []Dataset, subject string) (findings []Finding, _ error) {
	type row struct {
		dataset string
		index   uint64
	}
	seen := map[row]bool{}
	for _, r := range records {
		i := slices.IndexFunc(tables, func(d Dataset) bool { return d.ID == r.Dataset })
		if i < 0 {
			return nil, reason.New(reason.NotIncluded, "the provider lists no table of records %.40q", r.Dataset)
		}
		d := tables[i]
		if err := r.Verify(d.Digest, uint64(d.Rows)); err != nil {
			return nil, fmt.Errorf("record %d differs from the one that was published in %q: %w", r.Index, d.ID, err)
		}
		if r.Fields[strings.ToLower(d.SubjectColumn)] != subject {
			return nil, reason.New(reason.NotIncluded, "record %d of %q is about another subject", r.Index, d.ID)
		}
		if !seen[row{d.ID, r.Index}] {
			seen[row{d.ID, r.Index}] = true
			findings = append(findings, Finding{d.Owner, r})
		}
	}
	return findings, nil
}

func newQuery(cli scenarios.CLI) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "query SUBJECT PROVIDER=URL... --org ORG (--key KEY | --pseudonym PROVIDER=KEY...)",
		Short: "Ask providers for the records about one person",
		Long: `Ask each provider's gateway for the records with a subject's id, and check each record against the
digest on the ledger. The id goes only to those gateways. Without --consent or --inquiry, the subject asks, with another
pseudonym for each provider. A provider without a valid consent answers as if it did not know the subject.`,
		Example: `  quorate-scenarios circulation query +8613800000001 op-one=https://localhost:9444 \
    --org regulator --key inspector.key --inquiry case-7`,
		Args: cobra.MinimumNArgs(2),
	}
	var q Query
	flags := cmd.Flags()
	key := flags.String("key", "", `a registered private key with the role "querier"`)
	pseudonyms := flags.StringArray("pseudonym", nil,
		"PROVIDER=KEY: for the subject, the private key of their pseudonym at that provider (repeatable)")
	flags.StringVar(&q.Organisation, "org", "", "the organisation that gave the key its role")
	flags.StringArrayVar(&q.Consents, "consent", nil, "the id of one of the subject's consents (repeatable)")
	flags.StringVar(&q.Purpose, "purpose", "", "the purpose, which the consents must name")
	flags.StringVar(&q.Inquiry, "inquiry", "", "for a regulator: the id of the inquiry that records its purpose")
	return cli.Reading(cmd, func(s *scenarios.Session, args []string) error {
		if err := q.openKeys(*key, *pseudonyms); err != nil {
			return err
		}
		var providers []Provider
		for _, arg := range args[1:] {
			name, address, ok := strings.Cut(arg, "=")
			if !ok {
				return input.Usage(fmt.Errorf("%q is not PROVIDER=URL, such as op-one=https://localhost:9444", arg))
			}
			providers = append(providers, Provider{name, address})
		}
		q.Subject = args[0]
		findings, err := Ask(s.Cmd.Context(), s.Ledger, q, providers)
		if err != nil && len(findings) == 0 {
			return err
		}
		var text strings.Builder
		for _, f := range findings {
			fmt.Fprintf(&text, "%s %s %s\n", f.Provider, f.Dataset, f.describe())
		}
		// The other providers' records are printed even if one provider has failed.
		return errors.Join(err, s.Print(findings, "%sVerified records: %d", &text, len(findings)))
	})
}

// openKeys sets the query's keys from the values of --key and --pseudonym.
func (q *Query) openKeys(key string, pseudonyms []string) (err error) {
	if key != "" {
		if q.Key, err = scenarios.OpenKey(key); err != nil {
			return err
		}
	}
	q.Pseudonyms = map[string]crypto.Signer{}
	for _, value := range pseudonyms {
		provider, name, ok := strings.Cut(value, "=")
		if !ok {
			return input.Usage(fmt.Errorf("--pseudonym %q is not PROVIDER=KEY, such as op-one=alice.key", value))
		}
		if q.Pseudonyms[provider], err = scenarios.OpenKey(name); err != nil {
			return err
		}
	}
	return nil
}

// describe returns a record's fields on one line.
func (r Record) describe() string {
	var fields []string
	for title, value := range r.Fields {
		fields = append(fields, fmt.Sprintf("%q=%q", title, value))
	}
	slices.Sort(fields)
	return strings.Join(fields, " ")
}
