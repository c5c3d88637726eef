package operator

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/reason"
)

// A VendorRevocationQuery selects among the independently activated devices that their vendors have revoked or
// suspended. With Vendor, a page may be short or empty although more follow.
type VendorRevocationQuery struct {
	Vendor string `json:"vendor,omitempty"` // a short name
	Device string `json:"device,omitempty"` // VENDOR/SERIAL
	admin.PageRequest
}

func mountVendorRevocations(env *component.Env, issuer *enroll.Service) {
	type page = admin.Page[enroll.VendorRevocation]
	list := func(ctx context.Context, in VendorRevocationQuery) (out page, err error) {
		var only ledger.Hash
		if in.Device != "" {
			if only, err = deviceID(ctx, env, in.Device); err != nil {
				return out, err
			}
		}
		found, err := issuer.VendorRevocations(ctx, only, in.After, in.Size())
		if err != nil {
			return out, err
		}
		out = admin.NewPage(in.PageRequest, found, func(r enroll.VendorRevocation) string { return r.ID })
		out.Items = slices.DeleteFunc(out.Items, func(r enroll.VendorRevocation) bool {
			return in.Vendor != "" && r.Vendor != in.Vendor
		})
		return out, nil
	}
	addCARoute(env, "vendor-revocations/list", "vendor-revocation.list",
		"List the devices that are in use although their vendors have revoked or suspended them.", false, list)
	addCARoute(env, "vendor-revocations/adopt", "vendor-revocation.adopt",
		"End the activations of one page of devices that their vendor has revoked.", true,
		func(ctx context.Context, in VendorRevocationQuery) (page, error) {
			if in.Vendor+in.Device == "" {
				return page{}, reason.New(reason.BadRequest, "name a vendor or a device")
			}
			out, err := list(ctx, in)
			if err != nil {
				return out, err
			}
			admin.Target(ctx, "vendor-revocations", fmt.Sprintf("vendor=%.64q device=%.200q devices=%d",
				in.Vendor, in.Device, len(out.Items)))
			return out, issuer.Adopt(ctx, out.Items)
		})
	env.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "quorate_service_vendor_revoked_devices",
		Help: "Devices that keep valid certificates by an independent activation, although their vendors revoked or suspended them.",
	},
		func() float64 {
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			defer cancel()
			n, err := issuer.CountVendorRevocations(ctx)
			if err != nil {
				return math.NaN() // The check "database" reports the failure.
			}
			return float64(n)
		}))
}
