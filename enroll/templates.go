package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Catalog returns the operator's templates and inventory.
func (s *Service) Catalog() *catalog.Catalog { return s.catalog }

// DNSNames returns the DNS names that a device's template gives it, or the reason why it gets no certificate.
func (d *Device) DNSNames() ([]string, error) {
	if d.names == nil {
		return []string{d.DNSName}, d.refusal
	}
	return d.names, nil
}

// newDevice looks up a device's template and names. A template that refuses the device does not keep it from
// authenticating, because it must still be able to revoke its certificates.
func (s *Service) newDevice(ctx context.Context, d *client.Device) (*Device, error) {
	ca := s.defaultCA()
	name, err := ca.DeviceName(d.Vendor, d.Serial)
	if err != nil {
		return nil, err
	}
	device := &Device{KeyID: d.Key, Vendor: d.Vendor, Serial: d.Serial, DNSName: name, record: d}
	err = device.applyTemplate(ctx, s.catalog, ca)
	if _, refused := reason.CodeOf(err); err != nil && !refused {
		return nil, unavailable(err)
	}
	device.refusal = err
	return device, nil
}

// applyTemplate sets a device's signing request, and the names that its template gives it.
func (d *Device) applyTemplate(ctx context.Context, templates *catalog.Catalog, ca *authority.Authority) (err error) {
	var profileName string
	if p, ok := profile.ByID(uint16(d.record.Profile)); ok {
		profileName = p.Name
	}
	if d.request, err = templates.Request(ctx, d.Vendor, d.Serial, profileName); err != nil {
		return err
	}
	if len(d.request.Inventory) == 0 && d.request.Program == ca.Builtin(d.request.Template) {
		return nil // The device has only its default name.
	}
	draft, err := ca.Draft(d.request)
	if err != nil {
		return err
	}
	d.names = draft.DNSNames
	d.DNSName = draft.DNSNames[0]
	return nil
}

// CheckNames implements [Issuer].
func (s *Service) CheckNames(ctx context.Context, template string, names Names) error {
	req, err := s.systemRequest(ctx, template, names)
	if err != nil {
		return err
	}
	_, _, err = s.checkRequest(ctx, req)
	return err
}

// systemRequest returns the signing request for one of the operator's own systems, without a key.
func (s *Service) systemRequest(ctx context.Context, template string, names Names) (authority.Request, error) {
	if template == "" {
		template = string(authority.Server)
		if names.NFInstanceID != "" {
			template = string(authority.NF)
		}
	}
	p, err := s.catalog.Program(ctx, template)
	switch code, _ := reason.CodeOf(err); {
	case code == reason.TemplateNotFound:
		return authority.Request{}, reason.New(reason.TemplateNotAllowed, "there is no template %q", template)
	case err != nil:
		return authority.Request{}, refusedOrUnavailable(err)
	case p.Kind.IsDevice():
		return authority.Request{}, reason.New(reason.TemplateNotAllowed, "template %q is only for devices", template)
	}
	return names.request(p), nil
}

func (n Names) request(p *authority.Program) authority.Request {
	return authority.Request{
		Template:     p.Kind,
		Program:      p,
		DNSNames:     n.DNS,
		IPs:          n.IP,
		NFInstanceID: n.NFInstanceID,
		NFTypes:      n.NFTypes,
	}
}

// checkRequest applies a request's template, and checks that the requester may have the names that result.
func (s *Service) checkRequest(ctx context.Context, req authority.Request) (*authority.Draft, catalog.Claim, error) {
	d, err := s.catalog.Draft(ctx, req)
	if err != nil {
		return nil, catalog.Claim{}, err
	}
	// A template can derive a name from a serial number, which the vendor chooses.
	if req.Template.IsDevice() && req.Program != s.defaultCA().Builtin(req.Template) {
		for _, name := range d.DNSNames {
			if err := s.credentials.checkUnclaimed(ctx, name, "", false); err != nil {
				return nil, catalog.Claim{}, err
			}
		}
	}
	claim := s.catalog.ClaimOf(req, d)
	return d, claim, refusedOrUnavailable(s.catalog.CheckFree(ctx, claim))
}

// checkDraft refuses names outside the operator's namespaces, and the service's own names for a device. A private DNS
// name needs no namespace if it is in the request, which a credential's policy has allowed. A template cannot add one.
func (s *Service) checkDraft(ctx context.Context, req authority.Request, d *authority.Draft) error {
	for i, host := range d.Hosts() {
		listed := i < len(d.DNSNames) && slices.Contains(req.DNSNames, host)
		if err := s.checkHost(ctx, host, listed); err != nil {
			return d.Locate(host, err)
		}
	}
	if !req.Template.IsDevice() || s.cfg.Hosts == nil {
		return nil
	}
	for _, host := range s.cfg.Hosts() {
		host = strings.TrimSuffix(host, ".")
		if d.VerifyHostname(host) == nil || strings.EqualFold(d.Subject.CommonName, host) {
			return reason.New(reason.DeviceNameTaken, "%s is a name of the service itself", host)
		}
	}
	return nil
}

// refusedOrUnavailable turns every error of the catalog that is not a refusal into ErrUnavailable.
func refusedOrUnavailable(err error) error {
	if _, refused := reason.CodeOf(err); refused {
		return err
	}
	return unavailable(err)
}

// Render returns the certificate that a template would give to a device, or to a system with some names if the device
// id is zero. For a device, a nil template means its own. Render makes the checks of an issuance that do not depend on
// the key, and those of the ledger's profile. The certificate is not signed by the CA.
func (s *Service) Render(
	ctx context.Context, template *authority.Program, device ledger.Hash, names Names,
) (*x509.Certificate, error) {
	var req authority.Request
	if device != (ledger.Hash{}) {
		d, err := s.device(ctx, device)
		if err != nil {
			return nil, err
		}
		c, err := s.deviceClient(ctx, d.KeyID, d)
		if err != nil {
			return nil, err
		}
		req = c.Device.request
		if req.Program == nil {
			return nil, c.Device.refusal
		}
		req.Program = cmp.Or(template, req.Program)
		req.Template = req.Program.Kind
	} else {
		req = names.request(template)
	}
	if _, _, err := s.checkRequest(ctx, req); err != nil {
		return nil, err
	}
	return s.defaultCA().Preview(req)
}
