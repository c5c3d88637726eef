package view

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
)

func chinese(t *testing.T) Translator {
	translator := NewCatalogue().Translator(Chinese)
	translator.Missing = func(text string) { t.Errorf("%q has no translation", text) }
	return translator
}

func TestProposalTitle(t *testing.T) {
	for title, want := range map[string]string{
		"acme is registered":          "登记 acme",
		"acme replaces bolt":          "acme 取代 bolt",
		"Our new plant is registered": "Our new plant is registered",
		"%d\u202e is removed":         "移除成员 %d\ufffd",
	} {
		if got := chinese(t).ProposalTitle(title); got != want {
			t.Errorf("%q becomes %q, want %q", title, got, want)
		}
	}
}

func TestSummaryOfAnOfferIsTranslated(t *testing.T) {
	got := chinese(t).Detail("devices", "6,500 of acme, held by op-one: A-1..A-6500").Text
	if want := "6,500 台，厂商为 acme，持有方为 op-one: A-1..A-6500"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestValuesAreTranslated uses real descriptions, so it notices if their wording changes.
func TestValuesAreTranslated(t *testing.T) {
	names := describe.Names{Record: func(string) string { return "acme" }}
	for _, c := range []struct {
		operation any
		want      []string
	}{
		{&ledger.Organisation{Name: "acme", LegalName: "active", Roles: ledger.RoleVendor, AdminM: 1, SM2: true,
			AllowanceMiB: 5, AdminKeys: [][]byte{nil, nil}},
			[]string{"{active ", "{厂商 ", "{生效中 ", "{是 ", "每日 5 MiB",
				"2 名管理员中的 1 名", "acme 管理员 2 密钥"}},
		{&ledger.Namespace{}, []string{"未说明"}},
		{&ledger.Namespace{Evidence: &ledger.Evidence{Method: ledger.MethodDNS}}, []string{"dns，核验于 1970"}},
		{&ledger.RuleChange{}, []string{"所有机构的所有证书规范"}},
		{&ledger.LineKey{Coverage: ledger.AllDomains, QuotaDay: 7, QuotaTotal: ledger.OwnerQuota},
			[]string{"全部域名", "每日 7 张，总配额与机构相同"}},
	} {
		x, page := describe.Args(c.operation, names), Page{Translator: chinese(t)}
		rows := fmt.Sprint(page.Difference(x, new(describe.State)).Rows)
		for _, want := range c.want {
			if !strings.Contains(rows, want) {
				t.Errorf("%s lacks %q: %s", x.Summary, want, rows)
			}
		}
		for _, d := range x.Details {
			if got := (Translator{Language: English}).Detail(d.Label, d.Value).Text; got != d.Value {
				t.Errorf("in English, %q becomes %q", d.Value, got)
			}
		}
	}
}
