package service

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/ui"
)

const (
	certificatesPath = "/certificates"
	signRequestPath  = "/new/certificate"
)

func certificates() ui.Area {
	return ui.Area{
		Title:   "Certificates",
		Path:    certificatesPath,
		Allowed: needs(admin.RoleCA),
		Tasks:   firstStep(component.FirstCertificate, "Get your first certificate", newCredentialPath),
		Search: matches("/admin/certificates/search", "Certificates", certificateTable, certificateRows,
			"imported", "revoking", "revoked", "valid", "expired"),
		Pages: pages{
			certificatesPath:                    listCertificates,
			signRequestPath:                     signRequest,
			certificatesPath + "/{id}":          about(readCertificate, showCertificate),
			certificatesPath + "/{id}/download": about(readCertificate, downloadCertificate),
			certificatesPath + "/{id}/revoke":   about(readCertificate, revokeCertificate),
		},
	}
}

func listCertificates(r *ui.Request) error {
	r.Title = r.T("Certificates")
	r.Lead = r.T("A system gets its certificate by itself, with a credential.")
	r.Button("Add a credential", newCredentialPath, ui.Primary)
	r.Button("Sign a request", signRequestPath, "")
	s := certificateTable(r, "By expiry")
	tabs(r, s, certificatesPath, "", "All", "status=valid", "Valid", "unrenewed=on", "Not renewed",
		"status=revoked", "Revoked", "status=expired", "Expired")
	f := filterOf(r, words("device credential status"), "unrenewed")
	f.explain(r, s, "device", "credential")
	found, err := ui.List[enroll.Record](r, s, "/admin/certificates/list", &operator.CertificateQuery{
		CertificateFilter: enroll.CertificateFilter{Device: f.values["device"], Credential: f.values["credential"],
			Status: f.values["status"], Unrenewed: f.values["unrenewed"] != ""},
	})
	if err != nil {
		return err
	}
	certificateRows(r, s, found)
	f.empty(r, s, "The service has issued no certificate yet. Add a credential to get the first one.")
	r.ShowCommand(s, words("authority certificate list", f.flags...))
	return nil
}

func certificateTable(r *ui.Request, title string) *view.Section {
	return r.Table(title, "", "Name", "Status", "Expires", "Template", "Serial number")
}

func certificateRows(r *ui.Request, s *view.Section, found []enroll.Record) {
	for _, c := range found {
		s.Row(abridged(r, c.Names, c.Serial).To(certificateLink(c, "")), status(r, c.Status),
			view.Date(c.NotAfter), template(r, c), view.ShortID(c.Serial))
	}
}

// certificateLink returns the link to a certificate's page, or to one below it.
func certificateLink(c enroll.Record, below string) string {
	return ui.Link(itemPath(certificatesPath, c.Serial)+below, "issuer-id", ambiguousIssuer(c))
}

// certificateCommand returns a command that takes a certificate's serial number as its argument.
func certificateCommand(c enroll.Record, verb string) []string {
	command := words("authority certificate", verb)
	if id := ambiguousIssuer(c); id != "" {
		command = append(command, "--issuer-id", id)
	}
	return command
}

// ambiguousIssuer returns the issuer of an imported certificate, because earlier CAs may share serial numbers.
func ambiguousIssuer(c enroll.Record) string {
	if c.Imported {
		return c.Issuer
	}
	return ""
}

func template(r *ui.Request, c enroll.Record) view.Cell {
	if c.Imported {
		return r.Status("imported")
	}
	return view.Text(c.Template)
}

func readCertificate(r *ui.Request, serial string) (enroll.Record, error) {
	return admin.Post[enroll.Record](r.Context(), r.Service, "/admin/certificates/show",
		operator.SerialRequest{Serial: serial, Issuer: r.Params.Get("issuer-id")})
}

func showCertificate(r *ui.Request, c enroll.Record) error {
	r.Kind = r.T("Certificate")
	r.Title = abridged(r, c.Names, c.Serial).Text
	r.Badge = status(r, c.Status)
	r.Button("Download", certificateLink(c, "/download"), ui.Download)
	if c.Status == "valid" {
		r.Button("Revoke", certificateLink(c, "/revoke"), ui.Danger)
	}
	if !c.Revoked.IsZero() {
		s := r.Add("Revocation", "")
		r.Fact(s, "Time", view.Timestamp(c.Revoked))
		r.Fact(s, "Reason", revocationReason(r, c.Reason))
	}
	s := certificateFacts(r, "half", c)
	r.Fact(s, "Template", template(r, c))
	r.Fact(s, "Credential", view.Mono(c.Credential).To(itemPath(credentialsPath, c.Credential)))
	r.Fact(s, "ACME account", view.Mono(c.Account))
	if c.Imported {
		s.Note = r.T("Your earlier CA issued this certificate, so it is not on the ledger.")
	} else if c.LogIndex != 0 {
		r.Fact(s, "Log index", view.Number(c.LogIndex))
	}
	if c.Device != "" {
		s.Note = r.T("The status does not show whether the device is suspended.")
	}
	r.ShowCommand(s, certificateCommand(c, "show"), c.Serial)
	certificateContents(r, r.Add("Content", "half"), c.PEM)
	return nil
}

func revocationReasons(r *ui.Request) []view.Option {
	return options(r, "", "No reason given", "keyCompromise", "Its private key has leaked",
		"superseded", "It was replaced", "cessationOfOperation", "It is no longer needed",
		"affiliationChanged", "Its holder's details have changed",
		"privilegeWithdrawn", "Its holder may no longer have it")
}

// revocationReason shows a reason in the words of the form that revokes, if it has any, and by its name in RFC 5280.
func revocationReason(r *ui.Request, name string) view.Cell {
	for _, o := range revocationReasons(r) {
		if cmp.Or(o.Value, "unspecified") == name {
			return view.Text(o.Label).Noting(name)
		}
	}
	return view.Mono(name)
}

func certificateFacts(r *ui.Request, class string, c enroll.Record) *view.Section {
	s := r.Add("Certificate", class)
	r.Fact(s, "Names", view.Mono(lines(c.Names)))
	r.Fact(s, "Serial number", view.Mono(c.Serial))
	r.Fact(s, "Valid from", view.Timestamp(c.NotBefore))
	r.Fact(s, "Valid until", view.Timestamp(c.NotAfter))
	device := view.Text(cmp.Or(c.DeviceSerial, c.Device))
	r.Fact(s, "Device", device.To(ui.Link(certificatesPath, "device", c.Device)))
	return s
}

// certificateContents adds the fields of a certificate in PEM, if it can be parsed.
func certificateContents(r *ui.Request, s *view.Section, text string) {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return
	}
	if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
		var usages []string
		for _, usage := range cert.ExtKeyUsage {
			usages = append(usages, usage.String())
		}
		r.Fact(s, "Subject", view.Text(cert.Subject.String()))
		r.Fact(s, "Issuer", view.Text(cert.Issuer.String()))
		if cert.PublicKeyAlgorithm != x509.UnknownPublicKeyAlgorithm {
			r.Fact(s, "Key", view.Text(cert.PublicKeyAlgorithm.String()))
		}
		r.Fact(s, "Usages", view.Mono(lines(usages)))
		r.Fact(s, "Status addresses", view.Mono(lines(append(cert.OCSPServer, cert.CRLDistributionPoints...))))
	}
	r.Fact(s, "SHA-256 fingerprint", view.Mono(fmt.Sprintf("%x", sha256.Sum256(block.Bytes))))
}

func downloadCertificate(r *ui.Request, c enroll.Record) error {
	r.Download(c.Serial+".pem", []byte(c.PEM))
	return nil
}

func revokeCertificate(r *ui.Request, c enroll.Record) error {
	heading(r, abridged(r, c.Names, c.Serial).Text, "Revoke the certificate",
		"Its holder can still get a new one, unless you also revoke the credential or the device.")
	certificateFacts(r, "", c)
	r.Form("", ui.Action{
		Command:   certificateCommand(c, "revoke"),
		Arguments: []string{c.Serial},
		Fields:    []ui.Field{{Name: "reason", Kind: ui.Choice, Label: "Reason", Options: revocationReasons(r)}},
		Submit:    "Revoke",
		Danger:    true,
		Then:      back(r, certificateLink(c, "")),
	})
	return nil
}

func signRequest(r *ui.Request) error {
	heading(r, r.T("Certificates"), "Sign a request",
		"This is for a switch or a printer that cannot enrol. The certificate gets only the request's key and names.")
	template, err := templateField(r, "")
	if err != nil {
		return err
	}
	r.Form("", ui.Action{
		Command: words("authority certificate sign"),
		Fields: []ui.Field{
			{Name: "request", Positional: true, Kind: ui.Upload, Required: true, Label: "Certificate request (CSR)"},
			template,
			{Name: "out", Kind: ui.Output, File: "signed.pem"},
		},
		Submit: "Sign the request",
		Done:   result(func(r *ui.Request, c enroll.Record) { certificateFacts(r, "", c) }),
		Then:   back(r, certificatesPath),
	})
	return nil
}
