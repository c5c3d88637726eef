package installation

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

const (
	crlShards       = 16
	maxOrganisation = 53 // characters, so that a CA's common name stays within 64
)

// A NewService describes the service of a new folder.
type NewService struct {
	// Organisation is the operator's short name, and LegalName is its name in certificates.
	Organisation, LegalName string
	// DeviceDomain is the subdomain for devices. It must be below one of the operator's namespaces.
	DeviceDomain       string
	HTTPS, HTTP, Admin component.Endpoint

	// The fields below are optional.

	Login      *signin.Settings // nil leaves login off
	ExtraHosts []string
	// Nodes has the URLs of the nodes that the service uses besides the folder's own.
	Nodes []string
	// CA must have been opened with [CA.Open].
	CA
}

// Service returns the addresses of a service at a, with login switched on.
func (a Addresses) Service() NewService {
	admin := a.at(loopback, adminPort)
	s := NewService{
		HTTPS: a.endpoint("https", httpsPort),
		HTTP:  a.endpoint("http", httpPort),
		Admin: component.Endpoint{Listen: admin, URL: "https://" + admin},
		Login: &signin.Settings{Endpoint: a.endpoint("https", loginPort)},
	}
	if a.Host != "localhost" {
		s.ExtraHosts = []string{"localhost"} // A client on this machine works before the host's name resolves.
	}
	return s
}

// FileWithoutNode returns the configuration of a folder that has no node, to which a service can be added.
func (a Addresses) FileWithoutNode() *File {
	return &File{Config: operator.Config{Settings: daemon.Settings{Monitor: a.at(loopback, monitorPort)}}}
}

// AddService adds a service to f, and writes its keys, its certificates, its database and AdminFile into the staged
// folder. It does not need the ledger, which need not know the operator yet. The service cannot start until
// [operator.Register] has completed its settings.
func (s *Staging) AddService(ctx context.Context, f *File, n NewService) (err error) {
	n.configure(f)
	if f.Dir, err = filepath.Abs(s.Dir); err != nil {
		return err
	}
	if err := n.writeCA(&f.Config); err != nil {
		return err
	}
	if _, err := operator.EnsureKey(f.Path(ServiceKeyFile)); err != nil {
		return err
	}
	if _, err := operator.EnsureKey(f.Path(f.Admin.Key)); err != nil {
		return err
	}
	if err := secrets.CreateFile(f.Path(SecretKeyFile)); err != nil {
		return err
	}
	admin, err := operator.AddFirstAdmin(ctx, &f.Config, time.Now)
	if err != nil {
		return err
	}
	if f.Node == nil {
		if err := os.RemoveAll(f.Path(NodeDir)); err != nil {
			return err
		}
	}
	return admin.Write(f.Path(AdminFile))
}

// configure puts the settings of the service into f, with the paths of the layout.
func (n *NewService) configure(f *File) {
	f.Config = operator.Config{
		Settings:     f.Settings,
		Organisation: operator.OrganisationConfig{Name: n.Organisation},
		Ledger:       operator.LedgerConfig{Nodes: n.Nodes, Policy: PolicyFile, ServiceKey: ServiceKeyFile},
		Database:     StateDir + "/service.db",
		State:        StateDir,
		SecretKey:    SecretKeyFile,
		HTTPS:        n.HTTPS,
		HTTP:         n.HTTP,
		Admin:        operator.AdminConfig{Endpoint: n.Admin, Key: StateDir + "/admin-tls.key"},
		ExtraHosts:   n.ExtraHosts,
		CA: operator.CAConfig{
			Chain:        ChainFile,
			Key:          cmp.Or(n.CAKey, CAKeyFile),
			Organisation: cmp.Or(n.LegalName, n.Organisation),
			DeviceDomain: n.DeviceDomain,
			CRLShards:    crlShards,
		},
		Audit: operator.AuditConfig{Trail: rand.Text()[:12]},
	}
	if len([]rune(n.LegalName)) > maxOrganisation {
		f.CA.Organisation = n.Organisation
	}
	if n.Login != nil {
		login, _ := json.Marshal(n.Login) // The settings always encode.
		f.Components = map[string]json.RawMessage{signin.Name: login}
	}
}
