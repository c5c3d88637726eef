package service

import (
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
	"github.com/quorate-pki/quorate/programs/ui"
)

const (
	issuersPath = "/issuers"
	rootPath    = issuersPath + "/root"
)

func issuingCAs() ui.Area {
	return ui.Area{
		Title:   "Issuers",
		Group:   "Certificates",
		Path:    issuersPath,
		Allowed: needs(admin.RoleCA),
		Pages:   pages{issuersPath: listIssuers, rootPath: downloadRoots},
	}
}

func listIssuers(r *ui.Request) error {
	r.Title = r.T("Issuers")
	r.Lead = r.T("To replace an issuing CA or a root, follow docs/guides/operator/issuers.md.")
	r.Button("Download root.pem", rootPath, ui.Download)
	s := r.Table("Issuing CAs", "", "Subject", "Status", "Expires", "ID", "Root")
	found, err := ui.List[issuers.IssuerInfo](r, s, "/admin/issuers/list", &issuers.ListRequest{Uncounted: true})
	if err != nil {
		return err
	}
	for _, i := range found {
		state := status(r, i.State)
		if len(i.MissingOn) > 0 {
			state = state.Noting(r.T("The key is missing on %s.", strings.Join(i.MissingOn, ", ")))
		}
		s.Row(view.Text(i.Subject), state, view.Date(i.NotAfter), view.Mono(i.ID), view.Mono(i.Root))
	}
	r.ShowCommand(s, words("authority issuer list"))

	roots, err := all[issuers.RootInfo](r, "/admin/roots/list")
	if err != nil {
		return err
	}
	for _, root := range roots {
		s := r.Add("Root", "")
		state := "active"
		if root.Retired {
			state = "retired"
		} else if r.Now.After(root.NotAfter) {
			state = "expired"
		}
		r.Fact(s, "ID", view.Mono(root.ID))
		r.Fact(s, "Status", status(r, state))
		r.Fact(s, "Expires", view.Date(root.NotAfter))
		r.Fact(s, "Its CRL expires", view.Date(root.CRLExpires))
		r.Fact(s, "Replaces", view.Mono(root.Replaces))
		certificateContents(r, s, root.PEM)
		r.ShowCommand(s, words("authority root list"))
	}
	return nil
}

// downloadRoots answers with the roots that are not retired. There are two while one replaces the other.
func downloadRoots(r *ui.Request) error {
	roots, err := all[issuers.RootInfo](r, "/admin/roots/list")
	if err != nil {
		return err
	}
	var file []byte
	for _, root := range roots {
		if !root.Retired {
			file = append(file, root.PEM...)
		}
	}
	r.Download("root.pem", file)
	return nil
}
