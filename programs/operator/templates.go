package operator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/enroll/foreign"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/reason"
)

// The inputs and outputs of the admin routes for templates and the inventory.
type (
	// A TemplateName names one template.
	TemplateName struct {
		Name string `json:"name"`
	}
	// A TemplateSource is a template with the name of its file, which errors show.
	TemplateSource struct {
		authority.Definition
		File string `json:"file,omitempty"`
	}
	// A TemplateDefault chooses the template for the devices of a profile.
	TemplateDefault struct {
		Profile string `json:"profile"`
		Name    string `json:"name"`
	}
	// A RenderRequest asks what a template gives to a device, or to a system with some names. The template is the given
	// text, or else the one of the given name, or else the device's own.
	RenderRequest struct {
		TemplateSource
		Device string       `json:"device,omitempty"` // VENDOR/SERIAL
		Names  enroll.Names `json:"names,omitzero"`
	}
	// A Rendering describes a certificate that was not signed.
	Rendering struct {
		Subject     string    `json:"subject"`
		DNSNames    []string  `json:"dns_names,omitempty"`
		IPAddresses []string  `json:"ip_addresses,omitempty"`
		URIs        []string  `json:"uris,omitempty"`
		Zone        string    `json:"zone,omitempty"`
		Policies    []string  `json:"policies,omitempty"`
		Purposes    []string  `json:"purposes,omitempty"` // the extended key usages
		NotAfter    time.Time `json:"not_after"`
	}
	// A DeviceName names one row of the inventory.
	DeviceName struct {
		Device string `json:"device"` // VENDOR/SERIAL
	}
)

// details tells the audit trail what a request sets. A template's text is too long for it, so it gets its digest.
func (s TemplateSource) details() string {
	settings := s.Definition
	if settings.Text != "" {
		settings.Text = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(settings.Text)))
	}
	return admin.Difference(authority.Definition{Name: s.Name}, settings)
}

func mountTemplates(env *component.Env, issuer *enroll.Service) {
	c := issuer.Catalog()
	// target names a template in the audit trail, if it exists, and returns its name.
	target := func(ctx context.Context, name string, details ...string) string {
		return admin.Named(ctx, "template", name, c.Template, details...)
	}
	addCARoute(env, "templates/add", "template.add", "Check and add a template.", false,
		func(ctx context.Context, in TemplateSource) (catalog.Template, error) {
			if err := c.Add(ctx, in.Definition, in.File); err != nil {
				target(ctx, in.Name)
				return catalog.Template{}, err
			}
			return c.Template(ctx, target(ctx, in.Name, in.details()))
		})
	addCARoute(env, "templates/update", "template.update",
		"Replace the text, the validity or the key types of a template.", false,
		admin.Guard(func(ctx context.Context, in TemplateSource) (any, error) {
			old, err := c.Template(ctx, in.Name)
			return old.Keys, err
		}, func(ctx context.Context, in TemplateSource) (catalog.Template, error) {
			if err := c.Update(ctx, in.Definition, in.File); err != nil {
				target(ctx, in.Name)
				return catalog.Template{}, err
			}
			t, err := c.Template(ctx, target(ctx, in.Name, in.details()))
			if err != nil {
				return catalog.Template{}, err
			}
			t.Warning = issuer.TemplateWarning(ctx, in.Name)
			return t, nil
		}))
	addCARoute(env, "templates/default", "template.default", "Choose the template for the devices of a profile.", false,
		func(ctx context.Context, in TemplateDefault) (catalog.Template, error) {
			if err := c.SetDefault(ctx, in.Profile, in.Name); err != nil {
				target(ctx, in.Name)
				return catalog.Template{}, err
			}
			return c.Template(ctx, target(ctx, in.Name, fmt.Sprintf("profile=%.32q", in.Profile)))
		})
	addCARoute(env, "templates/show", "template.show", "Return a template.", false,
		func(ctx context.Context, in TemplateName) (catalog.Template, error) {
			return c.Template(ctx, target(ctx, in.Name))
		})
	addCARoute(env, "templates/list", "template.list", "List the templates, without their texts.", false,
		func(ctx context.Context, in admin.PageRequest) (admin.Page[catalog.Template], error) {
			found, err := c.Templates(ctx, in.After, in.Size())
			if err != nil {
				return admin.Page[catalog.Template]{}, err
			}
			return admin.NewPage(in, found, func(t catalog.Template) string { return t.Name }), nil
		})
	addCARoute(env, "templates/remove", "template.remove", "Remove a template that nothing uses.", false,
		func(ctx context.Context, in TemplateName) (TemplateName, error) {
			return in, c.Remove(ctx, target(ctx, in.Name))
		})
	addCARoute(env, "templates/render", "template.render",
		"Describe the certificate that a template gives, without signing it.", false,
		func(ctx context.Context, in RenderRequest) (Rendering, error) { return render(ctx, env, issuer, in) })
}

func mountInventory(env *component.Env, c *catalog.Catalog, cas *foreign.Registry) {
	target := func(ctx context.Context, device string, details ...string) string {
		return admin.Named(ctx, "device", device, c.Row, details...)
	}
	addCARoute(env, "inventory/import", "inventory.import", "Send the next rows of an import, or finish it.", false,
		func(ctx context.Context, in catalog.Part) (catalog.Progress, error) {
			known := map[string]bool{}
			for _, row := range in.Rows {
				if !known[row.Vendor] {
					err := checkVendor(ctx, env, cas, row.Vendor, fmt.Sprintf("%s:%d", in.File, row.Line))
					if err != nil {
						return catalog.Progress{}, err
					}
					known[row.Vendor] = true
				}
			}
			progress, err := c.Advance(ctx, in)
			admin.Target(ctx, fmt.Sprint("import:", progress.Import), fmt.Sprint("rows=", len(in.Rows)))
			return progress, err
		})
	addCARoute(env, "inventory/list", "inventory.list", "List the rows of the inventory.", false,
		func(ctx context.Context, in admin.PageRequest) (admin.Page[catalog.Row], error) {
			found, err := c.Rows(ctx, in.After, in.Size())
			if err != nil {
				return admin.Page[catalog.Row]{}, err
			}
			return admin.NewPage(in, found, catalog.Row.Device), nil
		})
	addCARoute(env, "inventory/show", "inventory.show", "Return the row of a device.", false,
		func(ctx context.Context, in DeviceName) (catalog.Row, error) {
			return c.Row(ctx, target(ctx, in.Device))
		})
	addCARoute(env, "inventory/update", "inventory.update", "Change or add the row of a device.", false,
		admin.Guard(func(ctx context.Context, in catalog.RowChange) (any, error) {
			old, err := c.Row(ctx, in.Device)
			if code, _ := reason.CodeOf(err); code == reason.NotInInventory {
				return catalog.Row{}, nil
			}
			return old, err
		}, func(ctx context.Context, in catalog.RowChange) (catalog.Row, error) {
			changes := admin.Difference(catalog.RowChange{Device: in.Device}, in)
			vendor, _, _ := strings.Cut(target(ctx, in.Device, changes), "/")
			if err := checkVendor(ctx, env, cas, vendor, in.Device); err != nil {
				return catalog.Row{}, err
			}
			return c.UpdateRow(ctx, in)
		}))
	addCARoute(env, "inventory/remove", "inventory.remove", "Remove the row of a device.", false,
		func(ctx context.Context, in DeviceName) (DeviceName, error) {
			return in, c.RemoveRow(ctx, target(ctx, in.Device))
		})
}

// checkVendor refuses a misspelt vendor, because its row would reserve names and never apply to a device.
func checkVendor(ctx context.Context, env *component.Env, cas *foreign.Registry, vendor, position string) error {
	if ledger.ValidForeignName(vendor) {
		return cas.Check(ctx, vendor)
	}
	_, err := env.Ledger.Registry().Organisation(ctx, vendor)
	if errors.Is(err, ledger.ErrNotFound) {
		return reason.New(reason.InventoryInvalid, "%.200s: the ledger has no organisation %.64q", position, vendor)
	}
	return err
}

func render(
	ctx context.Context, env *component.Env, issuer *enroll.Service, in RenderRequest,
) (out Rendering, err error) {
	var program *authority.Program
	switch {
	case in.Text != "":
		in.Name = cmp.Or(in.Name, "draft")
		program, err = issuer.Catalog().Compile(in.Definition, in.File)
	case in.Name != "":
		program, err = issuer.Catalog().Program(ctx, in.Name)
	case in.Device == "":
		err = reason.New(reason.BadRequest, "name a template or a device")
	}
	if err != nil {
		return out, err
	}
	var device ledger.Hash
	if in.Device != "" {
		if device, err = deviceID(ctx, env, in.Device); err != nil {
			return out, err
		}
	}
	cert, err := issuer.Render(ctx, program, device, in.Names)
	if code, _ := reason.CodeOf(err); code == reason.ClientNotPublished {
		return out, reason.New(code, "the device %s is not published", in.Device)
	}
	if err != nil {
		return out, err
	}
	return Rendering{
		Subject:     cert.Subject.String(),
		DNSNames:    cert.DNSNames,
		IPAddresses: texts(cert.IPAddresses),
		URIs:        texts(cert.URIs),
		Zone:        authority.ZoneOf(cert),
		Policies:    texts(cert.Policies),
		Purposes:    append(texts(cert.ExtKeyUsage), texts(cert.UnknownExtKeyUsage)...),
		NotAfter:    cert.NotAfter,
	}, nil
}

// deviceID returns the ledger's id of a device that is named as VENDOR/SERIAL.
func deviceID(ctx context.Context, env *component.Env, device string) (ledger.Hash, error) {
	vendor, serial, _ := strings.Cut(device, "/")
	if ledger.ValidForeignName(vendor) {
		return ledger.Device(env.Organisation.ID, ledger.DeviceForeign, device), nil
	}
	org, err := env.Ledger.Registry().Organisation(ctx, vendor)
	if errors.Is(err, ledger.ErrNotFound) {
		err = reason.New(reason.ClientNotPublished, "there is no organisation %q; name a device as VENDOR/SERIAL",
			vendor)
	}
	if err != nil {
		return ledger.Hash{}, err
	}
	return ledger.Device(org.ID, ledger.DeviceSerial, serial), nil
}

func texts[T fmt.Stringer](values []T) (out []string) {
	for _, v := range values {
		out = append(out, v.String())
	}
	return out
}
