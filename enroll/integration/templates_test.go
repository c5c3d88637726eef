package integration

import (
	"slices"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func TestNoTwoHoldersShareAName(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	f.stop()
	f.cfg.Hosts = func() []string { return []string{"ca.op-one.example", "10.9.9.9"} }
	f.start()
	want := func(what string, err error, code reason.Code) {
		t.Helper()
		if got, _ := reason.CodeOf(err); got != code {
			t.Errorf("%s: got %v, want %s", what, err, code)
		}
	}
	set := func(serial, attribute, value string) error {
		_, err := f.Catalog().UpdateRow(ctx, catalog.RowChange{
			Device: "acme-cells/" + serial,
			Set:    map[string]string{attribute: value},
		})
		return err
	}
	const cell = "cell.ran.op-one.example"
	old, spare := f.device("ACME-OLD"), f.device("ACME-SPARE")

	want("the service's name", set("ACME-OLD", "dns", "ca.op-one.example"), reason.InventoryInvalid)
	want("the service's address", set("ACME-OLD", "ip", "10.9.9.9"), reason.InventoryInvalid)
	want("another operator's name", set("ACME-OLD", "dns", "cell.op-two.example"), reason.InventoryInvalid)
	f.issue(f.request(nil, "*.web.op-one.example"))
	want("a name that a system's wildcard matches", set("ACME-OLD", "dns", "cell.web.op-one.example"),
		reason.InventoryInvalid)

	testkit.Check(t, set("ACME-OLD", "dns", cell))
	for _, name := range []string{cell, "*.ran.op-one.example"} {
		want("a system asks for "+name, f.CheckNames(ctx, "", enroll.Names{DNS: []string{name}}),
			reason.DeviceNameTaken)
	}
	first := f.issue(f.request(f.authenticate(old)))
	renewed := f.issue(f.request(f.authenticate(first)))
	if !slices.Equal(renewed.DNSNames, []string{cell}) {
		t.Errorf("the device has the names %q", renewed.DNSNames)
	}

	// A replacement gets the name once the old device's certificates are revoked.
	testkit.Check(t, f.Catalog().RemoveRow(ctx, "acme-cells/ACME-OLD"))
	testkit.Check(t, set("ACME-SPARE", "dns", cell))
	_, err := f.Issue(ctx, f.request(f.authenticate(spare)))
	want("a name in another device's certificate", err, reason.DeviceNameTaken)
	testkit.Check(t, f.Revoke(ctx, nil, first.SerialNumber, 4))
	testkit.Check(t, f.Revoke(ctx, nil, renewed.SerialNumber, 4))
	f.issue(f.request(f.authenticate(spare)))

	// A template that gives all devices one name works for at most one, even if they ask at the same moment.
	testkit.Check(t, f.Catalog().Add(ctx, authority.Definition{
		Name: "same",
		Kind: authority.SmallCell,
		Text: `{"dnsNames": ["same.op-one.example"], "keyUsage": ["digitalSignature"], "extKeyUsage": ["clientAuth"]}`,
	}, ""))
	testkit.Check(t, f.Catalog().SetDefault(ctx, "small-cell", "same"))
	listing, _ := f.holder(allow("same.op-one.example"))
	want("a name that a credential lists", second(f.Issue(ctx, f.request(f.authenticate(old)))), reason.NameNotAllowed)
	testkit.Check(t, second(f.Credentials().Revoke(ctx, listing.ID, false)))
	var wg sync.WaitGroup
	errs := make([]error, 2)
	for i, req := range []enroll.Request{f.request(f.authenticate(old)), f.request(f.authenticate(spare))} {
		wg.Go(func() { _, errs[i] = f.Issue(ctx, req) })
	}
	if wg.Wait(); errs[0] == nil && errs[1] == nil {
		t.Error("two devices got one name")
	}
}
