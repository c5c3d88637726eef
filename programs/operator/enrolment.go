package operator

import (
	"context"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/reason"
)

// Soon is how far the first page looks ahead, and the expiry metric for credentials.
const Soon = 60 * 24 * time.Hour

// maxExpiring is the number of active credentials that the expiry metric shows.
const maxExpiring = 20

// The inputs and outputs of the admin routes for credentials, certificates and ACME accounts.
type (
	// An IDRequest names one credential or account.
	IDRequest struct {
		ID string `json:"id"`
	}
	// A CredentialQuery asks for a page of credentials.
	CredentialQuery struct {
		enroll.CredentialFilter
		admin.PageRequest
	}
	// A CredentialUpdate replaces all settings of a credential.
	CredentialUpdate struct {
		ID string `json:"id"`
		enroll.CredentialSettings
	}
	// A CredentialRevocation revokes a credential, and with Certificates also all its certificates.
	CredentialRevocation struct {
		ID           string `json:"id"`
		Certificates bool   `json:"certificates,omitempty"`
	}
	// A RevokedCredential is the result of a CredentialRevocation.
	RevokedCredential struct {
		ID        string `json:"id"`
		Scheduled int64  `json:"scheduled"` // the number of certificates that the service now revokes in the background
	}
	// A CertificateQuery asks for a page of certificates.
	CertificateQuery struct {
		enroll.CertificateFilter
		admin.PageRequest
	}
	// A SerialRequest names one certificate.
	SerialRequest struct {
		Serial string `json:"serial"` // in hex
		// Issuer is the id of the issuing CA. It is needed only if several have imported this serial number.
		Issuer string `json:"issuer,omitempty"`
	}
	// A CertificateRevocation revokes one certificate.
	CertificateRevocation struct {
		SerialRequest
		Reason int `json:"reason,omitempty"` // a CRLReason of RFC 5280 section 5.3.1
	}
	// A SigningRequest asks for the certificate of a PKCS #10 request.
	SigningRequest struct {
		Request  []byte `json:"request"` // in DER or PEM
		Template string `json:"template,omitempty"`
	}
	// An AccountQuery asks for a page of ACME accounts.
	AccountQuery struct {
		acme.AccountFilter
		admin.PageRequest
	}
)

// addCARoute adds a route for the role ca. The route answers 503 while the ledger or the database is unavailable.
func addCARoute[In, Out any](
	env *component.Env, path, action, summary string, revokes bool, do func(context.Context, In) (Out, error),
) {
	admin.Add(env.Admin, admin.Route{
		Pattern: "POST /admin/" + path,
		Role:    admin.RoleCA,
		Action:  action,
		Summary: summary,
		Revokes: revokes,
	}, retryable(do))
}

// describeCredential adds to a credential what only the running service knows, and returns it.
func describeCredential(
	ctx context.Context, env *component.Env, issuer *enroll.Service, c *enroll.Credential,
) *enroll.Credential {
	c.ServiceURL = env.URL
	if c.Status != enroll.CredentialRevoked {
		c.Warning = issuer.Warning(ctx, c)
		if c.Directory != "" {
			c.DirectoryURL = acme.DirectoryURL(env.URL, c.Directory)
		}
	}
	return c
}

func mountCredentials(env *component.Env, issuer *enroll.Service) {
	c := env.Credentials
	addCARoute(env, "enrolment/credentials/add", "enrolment-credential.add",
		"Create a credential and return its secret.", false,
		func(ctx context.Context, in enroll.CredentialSettings) (*enroll.Credential, error) {
			credential, err := c.Add(ctx, in)
			if err != nil {
				return nil, err
			}
			admin.Target(ctx, "credential:"+credential.ID, describeSettings(credential.CredentialSettings))
			return describeCredential(ctx, env, issuer, credential), nil
		})
	addCARoute(env, "enrolment/credentials/list", "enrolment-credential.list", "List credentials.", false,
		func(ctx context.Context, in CredentialQuery) (admin.Page[*enroll.Credential], error) {
			found, err := c.List(ctx, in.CredentialFilter, in.After, in.Size())
			if err != nil {
				return admin.Page[*enroll.Credential]{}, err
			}
			return admin.NewPage(in.PageRequest, found, (*enroll.Credential).Cursor), nil
		})
	addCARoute(env, "enrolment/credentials/show", "enrolment-credential.show",
		"Return a credential without its secret.", false,
		func(ctx context.Context, in IDRequest) (*enroll.Credential, error) {
			credential, err := c.Get(ctx, admin.Named(ctx, "credential", in.ID, c.Get))
			if err != nil {
				return nil, err
			}
			return describeCredential(ctx, env, issuer, credential), nil
		})
	addCARoute(env, "enrolment/credentials/update", "enrolment-credential.update",
		"Replace all settings of a credential.", true,
		admin.Guard(func(ctx context.Context, in CredentialUpdate) (any, error) {
			old, err := c.Get(ctx, in.ID)
			if err != nil {
				return nil, err
			}
			return old.CredentialSettings, nil
		}, func(ctx context.Context, in CredentialUpdate) (*enroll.Credential, error) {
			if old, err := c.Get(ctx, in.ID); err == nil { // The label may name a person.
				admin.Target(ctx, "credential:"+in.ID,
					admin.Difference(old.CredentialSettings, in.CredentialSettings, "label"))
			}
			credential, err := c.Update(ctx, in.ID, in.CredentialSettings)
			if err != nil {
				return nil, err
			}
			return describeCredential(ctx, env, issuer, credential), nil
		}))
	addCARoute(env, "enrolment/credentials/rotate", "enrolment-credential.rotate",
		"Replace the secret of a credential.", true,
		func(ctx context.Context, in IDRequest) (*enroll.Credential, error) {
			credential, err := c.Rotate(ctx, admin.Named(ctx, "credential", in.ID, c.Get))
			if err != nil {
				return nil, err
			}
			return describeCredential(ctx, env, issuer, credential), nil
		})
	addCARoute(env, "enrolment/credentials/revoke", "enrolment-credential.revoke",
		"Revoke a credential and deactivate its accounts.", true,
		func(ctx context.Context, in CredentialRevocation) (RevokedCredential, error) {
			admin.Named(ctx, "credential", in.ID, c.Get, fmt.Sprint("certificates=", in.Certificates))
			scheduled, err := c.Revoke(ctx, in.ID, in.Certificates)
			return RevokedCredential{in.ID, scheduled}, err
		})
	env.Expires(func(ctx context.Context) (list []daemon.Expiry) {
		expiring, _ := c.Expiring(ctx, Soon, maxExpiring) // The check "database" reports a failure.
		for _, credential := range expiring {
			list = append(list, daemon.Expiry{
				Kind:       "enrolment_credential",
				Name:       credential.ID,
				At:         credential.Expires,
				ShortLived: credential.Expires.Sub(credential.Created) < 2*daemon.Notice,
			})
		}
		return list
	})
}

// describeSettings tells the audit trail what a credential grants. It leaves out the label, which may name a person.
func describeSettings(s enroll.CredentialSettings) string {
	var rules []string
	for _, r := range s.Policy {
		rules = append(rules, string(r.Action)+":"+r.Name)
	}
	text := fmt.Sprintf("uses=%d expires=%s disabled=%t wildcards=%t template=%.64q nf=%.36q policy=%q",
		s.Uses, s.Expires.UTC().Format(time.RFC3339), s.Disabled,
		s.Wildcards, s.Template, s.NFInstanceID, strings.Join(rules, ","))
	if s.Open || s.Directory != "" || len(s.Challenges)+len(s.Networks) > 0 {
		text += fmt.Sprintf(" open=%t directory=%.40q challenges=%.30q networks=%q",
			s.Open, s.Directory, strings.Join(s.Challenges, ","), fmt.Sprint(s.Networks))
	}
	if s.RenewalOnly {
		text += " renewal-only=true"
	}
	if s.SelfRenewal {
		text += " self-renewal=true"
	}
	return text
}

func mountCertificateSearch(env *component.Env, issuer *enroll.Service) {
	show := func(ctx context.Context, in SerialRequest) (enroll.Record, error) {
		serial, err := enroll.ParseSerial(in.Serial)
		if err != nil {
			return enroll.Record{}, err
		}
		found, err := issuer.Search(ctx, enroll.CertificateFilter{Serial: in.Serial, Issuer: in.Issuer}, "", 2)
		if err != nil {
			return enroll.Record{}, err
		}
		if len(found) == 0 {
			return enroll.Record{}, reason.New(reason.CertificateNotIssued, "there is no certificate %x", serial)
		}
		if len(found) > 1 {
			return enroll.Record{}, reason.New(reason.BadRequest,
				"the issuers %s and %s both have a certificate %x; use --issuer-id",
				found[0].Issuer, found[1].Issuer, serial)
		}
		admin.Target(ctx, "certificate:"+found[0].Serial)
		return withRevocation(ctx, env.Ledger, found[0]), nil
	}
	env.FirstSteps[component.FirstCertificate] = func(ctx context.Context) (bool, error) {
		found, err := issuer.Search(ctx, enroll.CertificateFilter{}, "", 1)
		return len(found) > 0, err
	}
	addCARoute(env, "certificates/list", "certificate.list",
		"Search the issued certificates, in the order of their expiry.", false,
		func(ctx context.Context, in CertificateQuery) (admin.Page[enroll.Record], error) {
			if strings.Contains(in.Device, "/") {
				id, err := deviceID(ctx, env, in.Device)
				code, _ := reason.CodeOf(err)
				switch {
				case err == nil:
					in.Device = hex.EncodeToString(id[:])
				case code == reason.ClientNotPublished: // A serial number may have a slash.
				default:
					return admin.Page[enroll.Record]{}, err
				}
			}
			found, err := issuer.Search(ctx, in.CertificateFilter, in.After, in.Size())
			if err != nil {
				return admin.Page[enroll.Record]{}, err
			}
			return admin.NewPage(in.PageRequest, found, enroll.Record.Cursor), nil
		})
	addCARoute(env, "certificates/search", "certificate.search",
		"Find certificates by the start of a name or a serial number.", false, admin.Search(issuer.Find))
	mountUnrenewed(env, issuer)
	addCARoute(env, "certificates/show", "certificate.show", "Return an issued certificate.", false, show)
	addCARoute(env, "certificates/revoke", "certificate.revoke", "Revoke a certificate, and wait until that is final.",
		true,
		func(ctx context.Context, in CertificateRevocation) (enroll.Record, error) {
			record, err := show(ctx, in.SerialRequest)
			if err != nil {
				return record, err
			}
			serial, _ := enroll.ParseSerial(record.Serial)
			admin.Target(ctx, "certificate:"+record.Serial, fmt.Sprint("crl_reason=", in.Reason))
			record.Status = "revoked"
			ctx = enroll.WithIssuer(ctx, func(issuer *x509.Certificate) bool { return ca.ID(issuer) == record.Issuer })
			return record, env.Issuer.Revoke(ctx, nil, serial, in.Reason)
		})
}

// withRevocation adds when and why the ledger has revoked a certificate. It leaves that out if no node answers soon,
// because an admin must be able to see the rest during an outage.
func withRevocation(ctx context.Context, c *client.Client, r enroll.Record) enroll.Record {
	if r.Status != "revoked" || r.LogIndex == 0 {
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if status, err := c.VerifiedStatus(ctx, r.LogIndex); err == nil && status.Status == ledger.Revoked {
		why, _ := status.Reason()
		r.Revoked = status.Since.UTC()
		r.Reason = ledger.ReasonName(why)
	}
	return r
}

// mountSigning adds the route with which an admin signs a request. The PEM of its result has the issuing CAs too.
func mountSigning(env *component.Env, issuer *enroll.Service, keeper *audittrail.Keeper) {
	addCARoute(env, "certificates/sign", "certificate.sign", "Issue a certificate for a request's key and names.",
		false, func(ctx context.Context, in SigningRequest) (r enroll.Record, _ error) {
			if err := keeper.Admit(ctx, false); err != nil { // An old backup lacks the newest compromised keys.
				return r, err
			}
			issued, err := issuer.Sign(ctx, in.Request, in.Template)
			if err != nil {
				return r, err
			}
			serial := issued.Certificate.SerialNumber.Text(16)
			admin.Target(ctx, "certificate:"+serial, "dns="+strings.Join(issued.Certificate.DNSNames, ","))
			found, err := issuer.Search(ctx, enroll.CertificateFilter{Serial: serial}, "", 1)
			if err != nil {
				return r, err
			}
			if len(found) == 0 {
				return r, enroll.ErrPending
			}
			found[0].PEM += string(EncodeChain(issued.Intermediates()...))
			return found[0], nil
		})
}

func mountAccounts(env *component.Env, server *acme.Server) {
	addCARoute(env, "acme/accounts/list", "acme-account.list", "List ACME accounts, oldest first.", false,
		func(ctx context.Context, in AccountQuery) (admin.Page[acme.Account], error) {
			found, err := server.Accounts(ctx, in.AccountFilter, in.After, in.Size())
			if err != nil {
				return admin.Page[acme.Account]{}, err
			}
			return admin.NewPage(in.PageRequest, found, func(a acme.Account) string { return a.ID }), nil
		})
	addCARoute(env, "acme/accounts/deactivate", "acme-account.deactivate", "Deactivate an ACME account.", true,
		func(ctx context.Context, in IDRequest) (IDRequest, error) {
			if err := server.DeactivateAccount(ctx, in.ID); err != nil {
				return in, err
			}
			// Only a known id is recorded. An unknown one may be a secret that an admin has pasted by mistake.
			admin.Target(ctx, fmt.Sprintf("acme-account:%.64s", url.PathEscape(in.ID)))
			return in, nil
		})
}

// ownHosts returns a function that lists the host names and addresses at which clients reach the service. Components
// add theirs while they are mounted.
func (h *host) ownHosts(cfg *Config) func() []string {
	h.hosts = slices.Clone(cfg.ExtraHosts)
	for _, raw := range cfg.CA.OCSPURLs {
		if u, err := url.Parse(raw); err == nil {
			h.hosts = append(h.hosts, u.Hostname())
		}
	}
	return func() []string { return h.hosts }
}
