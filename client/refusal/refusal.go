// Package refusal finds the value that made the ledger refuse a certificate: the OID, key usage bit, name or limit.
//
// The log records only a reason code. The package runs the members' checks again on the client, with the registrations
// that a node reports, and returns the detail of the check that fails with the same code. A detail is for people and is
// not verified.
package refusal

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// An Explainer explains the refusals of one Publisher. It is safe for concurrent use.
type Explainer struct {
	publisher *client.Publisher

	once     sync.Once
	ca, line *client.EndorserRegistration // nil if the publisher has none, or no node answered

	registration record.CA // of the publisher's CA; zero if ca is nil

	usageOnce           sync.Once
	lineUsage, orgUsage *record.Usage // nil if no node answered
}

// NewExplainer returns an Explainer. It reads the registrations of the publisher's CA and line key once, when it first
// needs them. The publisher's Signer may be nil.
func NewExplainer(p *client.Publisher) *Explainer { return &Explainer{publisher: p} }

// Detail returns the offending value of a certificate that was refused with code, or "" if it has nothing to add to the
// code's sentence. The result may contain text from the certificate, in Go quotes.
func (x *Explainer) Detail(ctx context.Context, der []byte, code reason.Code) string {
	if code.OK() || code == reason.NotApplied {
		return ""
	}
	if code == reason.UnreadableByTLS {
		if refusal := ca.CheckReadable(der); refusal != nil {
			return refusal.Detail
		}
	}
	p := x.publisher
	cert, err := (&ledger.Publish{Certificate: der, CA: p.CA}).Parse()
	if err != nil {
		if other, otherErr := profile.Read(der); p.CA == nil && otherErr == nil && other.Issued() {
			return fmt.Sprintf("the CA %s issued it; name that CA's certificate with --ca",
				profile.FormatName(other.Issuer))
		}
		if refusal, ok := err.(*reason.Error); ok && refusal.Code == code {
			return refusal.Detail
		}
		return ""
	}
	x.load(ctx)
	if id := x.registration.Identifier; id.Source != ledger.FromNames && p.Profile != uint64(profile.NF) {
		serial, err := id.Serial(cert, x.registration.Key)
		if refusal, ok := err.(*reason.Error); ok && refusal.Code == code {
			return refusal.Detail
		}
		cert = cert.WithSerial(serial)
	}
	for _, v := range []*client.EndorserRegistration{x.ca, x.line} {
		if v == nil {
			continue
		}
		endorser := state.Endorsement{
			Key:          v.Key,
			CA:           v.CA,
			Line:         v.Line,
			Organisation: v.Organisation,
			Namespaces:   v.Namespaces,
		}
		_, refusal := state.Candidate(endorser, false, p.Profile, cert, ledger.MillisOf(p.Now()))
		if refusal != nil && refusal.Code == code {
			return refusal.Detail + scope(v, code)
		}
	}
	if prof, ok := profile.ByID(uint16(p.Profile)); ok && x.ca == nil && x.line == nil {
		refusal, ok := prof.Check(cert, uint64(ledger.MillisOf(p.Now())), profile.Grant{}).(*reason.Error)
		if ok && refusal.Code == code {
			return refusal.Detail
		}
	}
	return x.conflict(cert, code)
}

// load reads the registrations once. It drops errors, because without the registrations there are only fewer details.
func (x *Explainer) load(ctx context.Context) {
	ctx = client.WithAnnounced(ctx) // The registrations only explain a refusal.
	x.once.Do(func() {
		p := x.publisher
		if p.CA != nil {
			x.ca, _ = p.Client.Registry().EndorsingCA(ctx, *p.CA)
			_, _ = record.GetterOf(ctx, p.Client).Into(record.KindCA, p.CA[:], &x.registration)
		}
		if p.Signer != nil {
			x.line, _ = p.Client.Registry().EndorsingKey(ctx, p.Signer.KeyID())
		}
	})
}

// scope lists the namespaces of a CA or line key, if a name was refused for being outside them.
func scope(v *client.EndorserRegistration, code reason.Code) string {
	if code != reason.NameNotOwned && code != reason.SerialNotOwned && code != reason.HardwareTypeNotOwned {
		return ""
	}
	who := "the line key"
	names := namespaces(v)
	if v.CA {
		who = "the CA"
	}
	if names == "" {
		return "; " + who + " has no namespace"
	}
	return "; " + who + " is limited to " + names
}

// namespaces lists the active namespaces of a CA or line key as type:value.
func namespaces(v *client.EndorserRegistration) string {
	var names []string
	for _, n := range slices.SortedFunc(maps.Values(v.Namespaces), func(a, b *record.GrantedNamespace) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Value, b.Value))
	}) {
		if n.Ended == 0 && n.Owner == v.Line.Owner {
			names = append(names, ledger.NamespaceTypeName(n.Type)+":"+n.Value)
		}
	}
	return strings.Join(names, ", ")
}

// conflict returns the detail of a refusal that depends on what else is on the ledger.
func (x *Explainer) conflict(cert *profile.Certificate, code reason.Code) string {
	switch code {
	case reason.QuotaDay, reason.QuotaTotal:
		return x.quotas(code == reason.QuotaDay)
	case reason.ProfileNotGranted:
		if p, ok := profile.ByID(uint16(x.publisher.Profile)); ok {
			return "profile " + p.Name
		}
	case reason.NameNotOwned: // the namespace has changed, or the line key is not known
		return fmt.Sprintf("one of %q", slices.Concat(cert.DNSNames, cert.OtherHosts()))
	case reason.SerialNotOwned, reason.DeviceHasAnotherKey, reason.DeviceRetired, reason.InstanceOfAnother,
		reason.InstanceHasAnotherName:
		if id, ok := cert.Instance(); ok {
			return "instance id " + id.String()
		}
		if code == reason.DeviceHasAnotherKey && cert.Issued() && x.registration.Identifier.Source == ledger.FromNames {
			return fmt.Sprintf("device serial %q; if devices share it, see quorate org ca register --device-id",
				cert.DeviceSerial)
		}
		return fmt.Sprintf("device serial %q", cert.DeviceSerial)
	case reason.CertIDTaken:
		return fmt.Sprintf("serial number %x", cert.Serial)
	case reason.IssuerName, reason.AuthorityKeyID, reason.IssuerSignature:
		return "the issuer is " + profile.FormatName(cert.Issuer)
	case reason.SelfSignature:
		return cert.SigAlg.String()
	case reason.TooManyCertificates:
		return fmt.Sprintf("key %x has %d certificates", cert.Key.ID(), record.MaxCertificatesPerKey)
	case reason.KeyOfAnotherOwner, reason.KeyOfAnotherDevice, reason.KeyBlocklisted, reason.KeySuspended,
		reason.KeySuperseded,
		reason.KeyOfTheConsortium:
		return fmt.Sprintf("key %x", cert.Key.ID())
	}
	return ""
}

// quotas lists the daily or total limits that apply. A line key's own quota does not count what a CA issued.
func (x *Explainer) quotas(daily bool) string {
	limit := func(day, total uint64) string {
		if daily {
			return fmt.Sprintf("%d a day", day)
		}
		return fmt.Sprintf("%d in total", total)
	}
	org := func(v *client.EndorserRegistration) string {
		return fmt.Sprintf("%s may publish %s",
			v.Organisation.Name, limit(v.Organisation.QuotaDay, v.Organisation.QuotaTotal))
	}
	switch {
	case x.ca != nil:
		return org(x.ca)
	case x.line != nil:
		return fmt.Sprintf("line key %x may publish %s, and %s",
			x.line.Key[:4], limit(x.line.Line.Quotas(&x.line.Organisation.Organisation)), org(x.line))
	}
	return ""
}
