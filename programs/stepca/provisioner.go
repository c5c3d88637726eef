package stepca

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	stepauthority "github.com/smallstep/certificates/authority"
	"github.com/smallstep/certificates/authority/admin"
	admindb "github.com/smallstep/certificates/authority/admin/db/nosql"
	"github.com/smallstep/certificates/authority/config"
	"github.com/smallstep/certificates/authority/policy"
	"github.com/smallstep/certificates/authority/provisioner"
	"github.com/smallstep/nosql"

	"github.com/quorate-pki/quorate/ca/authority"
)

// A Provisioner has those settings of a provisioner that decide which X.509 certificates it grants.
type Provisioner struct {
	ID, Name string
	Type     string // such as "ACME" or "JWK"
	// Lifetime is the default lifetime of a certificate, and MaxLifetime is the longest that a client may ask for.
	Lifetime, MaxLifetime time.Duration
	// Renews says that a certificate's key can renew it, and RenewsExpired that it can do so after the expiry.
	Renews, RenewsExpired bool
	// Template is the text of the X.509 template. It is empty for the default.
	Template string
	// Webhooks has the names of the webhooks that X.509 requests must pass.
	Webhooks []string

	// RequiresBinding and Challenges are for ACME. No challenges means http-01, dns-01 and tls-alpn-01.
	RequiresBinding bool
	Challenges      []string

	original provisioner.Interface
	// Source.chooseTemplates sets these.
	form       shape
	understood bool // form does all that Template does
	program    *authority.Program
}

// canRenew reports whether step-ca implements AuthorizeRenew for a type. It does not for SCEP and SSHPOP.
func canRenew(kind provisioner.Type) bool {
	switch kind {
	case provisioner.TypeACME, provisioner.TypeAWS, provisioner.TypeAzure, provisioner.TypeGCP, provisioner.TypeJWK,
		provisioner.TypeK8sSA, provisioner.TypeNebula, provisioner.TypeOIDC, provisioner.TypeX5C:
		return true
	}
	return false
}

func (p Provisioner) isACME() bool { return p.Type == provisioner.TypeACME.String() }

// provisionerOf returns the position of a record's provisioner, or -1 if that no longer exists. A certificate follows
// the name if its id is unknown, as in step-ca, because enableAdmin gives the provisioners new ids.
func (s *Source) provisionerOf(o Origin) int {
	named := -1
	for i, p := range s.Provisioners {
		if p.ID == o.ProvisionerID && p.ID != "" {
			return i
		}
		if p.Name == o.ProvisionerName {
			named = i
		}
	}
	return named
}

// provisionerOfAccount is like provisionerOf, but returns -1 for an account that step-ca would refuse.
func (s *Source) provisionerOfAccount(o Origin) int {
	if o.ProvisionerID != "" {
		o.ProvisionerName = ""
	}
	if i := s.provisionerOf(o); i >= 0 && s.Provisioners[i].isACME() {
		return i
	}
	return -1
}

// readAdministered returns the provisioners and the policy of a step-ca with enableAdmin. That ignores those in
// ca.json, except that it starts with the configured provisioners if the database has none.
func readAdministered(
	ctx context.Context, from nosql.DB, configured provisioner.List,
) (list provisioner.List, _ *policy.Options, _ error) {
	tables, err := admindb.New(from, admin.DefaultAuthorityID)
	if err != nil {
		return nil, nil, err
	}
	stored, err := tables.GetProvisioners(ctx)
	if err != nil && !nosql.IsErrNotFound(err) {
		return nil, nil, err
	}
	for _, p := range stored {
		converted, err := stepauthority.ProvisionerToCertificates(p)
		if err != nil {
			return nil, nil, fmt.Errorf("provisioner %q: %w", p.Name, err)
		}
		list = append(list, converted)
	}
	if len(list) == 0 {
		list = configured
	}
	rules, err := tables.GetAuthorityPolicy(ctx)
	if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.IsType(admin.ErrorNotFoundType) {
		err = nil
	}
	return list, policy.LinkedToCertificates(rules), err
}

// describe applies the authority's claims and step-ca's defaults to a provisioner, and reads its template.
func (p stepPath) describe(from provisioner.Interface, global *provisioner.Claims) (Provisioner, error) {
	var common struct { // The types have these fields, but no method that returns them.
		Claims  *provisioner.Claims  `json:"claims"`
		Options *provisioner.Options `json:"options"`
	}
	data, err := json.Marshal(from)
	if err != nil {
		return Provisioner{}, err
	}
	if err := json.Unmarshal(data, &common); err != nil {
		return Provisioner{}, err
	}
	defaults, err := provisioner.NewClaimer(global, config.GlobalProvisionerClaims)
	if err != nil {
		return Provisioner{}, err
	}
	claims, err := provisioner.NewClaimer(common.Claims, defaults.Claims())
	if err != nil {
		return Provisioner{}, err
	}
	d := Provisioner{
		ID:            from.GetID(),
		Name:          from.GetName(),
		Type:          from.GetType().String(),
		Lifetime:      claims.DefaultTLSCertDuration(),
		MaxLifetime:   claims.MaxTLSCertDuration(),
		Renews:        canRenew(from.GetType()) && !claims.IsDisableRenewal(),
		RenewsExpired: claims.AllowRenewalAfterExpiry(),
		original:      from,
	}
	for _, hook := range common.Options.GetWebhooks() {
		if !strings.EqualFold(hook.CertType, "SSH") {
			d.Webhooks = append(d.Webhooks, hook.Name)
		}
	}
	if acme, ok := from.(*provisioner.ACME); ok {
		d.RequiresBinding = acme.RequireEAB
		for _, challenge := range acme.Challenges {
			d.Challenges = append(d.Challenges, challenge.String())
		}
	}
	d.Template, err = p.readTemplate(common.Options.GetX509Options())
	return d, err
}

// readTemplate returns a template's text, which step-ca takes as it is, in base64 or from a file.
func (p stepPath) readTemplate(o *provisioner.X509Options) (string, error) {
	if !o.HasTemplate() {
		return "", nil
	}
	if o.Template == "" {
		text, err := os.ReadFile(p.find(o.TemplateFile))
		return string(text), err
	}
	if text, err := base64.StdEncoding.DecodeString(strings.TrimSpace(o.Template)); err == nil {
		return string(text), nil
	}
	return o.Template, nil
}
