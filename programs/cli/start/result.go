package start

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/clientline"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// lookupTimeout limits the lookup of the host's name, which runs while the folder is created.
const lookupTimeout = time.Second

// A result is what "init" prints.
type result struct {
	Organisation string `json:"organisation"`
	Config       string `json:"config"`
	Node         string `json:"node"`                 // the URL of the node's API and of the console
	Context      string `json:"context,omitempty"`    // empty if it could not be saved
	AdminFile    string `json:"admin_file,omitempty"` // only if the context does not have it

	Root       string      `json:"root_certificate,omitempty"`
	ACME       string      `json:"acme_directory,omitempty"` // a URL that works on this machine
	Login      string      `json:"login,omitempty"`
	Credential *credential `json:"credential,omitempty"`

	Customers *customers `json:"customers,omitempty"` // only if the node serves other machines

	StepCA *takeover `json:"step_ca,omitempty"`

	// Commands has the next commands by name, each as one line for a POSIX shell.
	Commands map[string]string `json:"commands"`

	created    *installation.Created
	elsewhere  bool // the host's name does not lead to this machine
	movedPorts bool // the default ports were taken
	current    string
	contextErr error
}

// customers has what a vendor gives to those who check its devices.
type customers struct {
	Node        string `json:"node"`
	OCSP        string `json:"ocsp"`
	Fingerprint string `json:"fingerprint"` // of the trust policy
}

// A credential is the first enrolment credential.
type credential struct {
	ID     string `json:"id"`
	Secret string `json:"secret"`
	Name   string `json:"name"` // the DNS name that it grants
}

// newResult describes a new folder. here says whether its host's name leads to this machine.
func newResult(c *installation.Created, here bool) *result {
	r := &result{Organisation: c.Organisation, Node: c.File.NodeURL(), created: c, elsewhere: !here}
	r.Config = r.path(installation.ConfigName)
	if c.Open {
		url := c.NodeURL()
		r.Customers = &customers{url, url + member.OCSPPrefix, fmt.Sprintf("%x", c.Fingerprint)}
	}
	if !c.File.HasService() {
		return r
	}
	r.Root = r.path(installation.RootName)
	r.AdminFile = r.path(installation.AdminFile)
	if c.Predecessor != nil {
		return r
	}
	var login signin.Settings
	_ = json.Unmarshal(c.File.Components[signin.Name], &login) // Create has encoded it.
	r.Login = login.IssuerURL()
	r.Credential = &credential{ID: c.Credential.ID, Secret: c.Credential.Secret, Name: c.FirstName}
	base, _ := url.Parse(c.File.HTTPS.URL) // Create has checked it.
	if r.elsewhere {
		base.Host = net.JoinHostPort("localhost", base.Port())
	}
	r.ACME = base.String() + "/acme/directory"
	return r
}

// isThisMachine reports whether a DNS name or an IP address leads to an interface of this machine.
func isThisMachine(ctx context.Context, host string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // A name that does not resolve has none.
	for _, ip := range addresses {
		if l, err := net.Listen("tcp", netip.AddrPortFrom(ip.Unmap(), 0).String()); err == nil {
			return l.Close() == nil
		}
	}
	return false
}

// addCommands fills in r.Commands. Neither ACME client opens a port, because the credential needs no challenge.
func (r *result) addCommands() {
	c := r.created
	r.Commands = map[string]string{"serve": "quorate serve --config " + quote(r.Config)}
	if k := r.Credential; k != nil {
		root := r.Root
		if abs, err := filepath.Abs(root); err == nil { // The client may run in another directory.
			root = abs
		}
		client := clientline.Enrolment{ID: k.ID, Secret: k.Secret, Name: k.Name, Directory: r.ACME, Root: root,
			Email: "admin@" + c.DNS}
		r.Commands["lego"] = client.Lego()
		r.Commands["certbot"] = client.Certbot()
		r.Commands["credential"] = "quorate authority credential add --allow NAME." + c.DNS + r.flags(true)
	}
	if c.Vendor {
		key := quote(r.path(installation.LineKey))
		r.Commands["batch_new"] = fmt.Sprintf("quorate batch new --org %s --range %s --dns-suffix %s --signer %s --out lot-1.batch --key-archive lot-1-keys.tar", c.Organisation,
			quote(c.SerialPrefix+"000001.."+c.SerialPrefix+"000100"), "units."+c.DNS, key)
		r.Commands["batch_submit"] = "quorate batch submit --signer " + key + r.flags(false) + " lot-1.batch"
	}
	if k := r.Customers; k != nil {
		r.Commands["customer"] = fmt.Sprintf("quorate policy fetch --node %s --confirmed %s=%s --out policy",
			quote(k.Node), c.Organisation, k.Fingerprint)
	}
}

// flags returns the flags with which a command reaches this folder's service, or else its node.
func (r *result) flags(service bool) string {
	switch {
	case r.Context == "" && service:
		return " --service " + quote(r.AdminFile)
	case r.Context == "":
		return " --node " + r.Node + " --policy " + quote(r.path(installation.PolicyFile))
	case r.Context != r.current:
		return " --context " + r.Context
	}
	return ""
}

// quote returns text as one word of a POSIX shell.
func quote(text string) string { return input.Quote(text) }

func show(w io.Writer, r *result) error {
	if r.StepCA != nil {
		return showTakeover(w, r)
	}
	say := func(format string, args ...any) { cli.PrintLine(w, format, args...) }
	commands := func(names ...string) {
		for _, name := range names {
			say("")
			say("  %s", r.Commands[name])
		}
		say("")
	}
	say("Created %s for the organisation %s.", r.created.Dir, r.Organisation)
	say("")
	console := r.Node + r.reach()
	ocsp := ""
	if r.Customers != nil {
		console = r.Customers.Node
		ocsp = r.Customers.OCSP
	}
	cli.PrintFields(w, 20, "  root certificate", r.Root, "  login", r.Login, "  console", console, "  OCSP", ocsp)
	say("")
	cli.PrintLines(w, r.notes())
	say("")
	say("Start the daemon, and wait for its line \"ready\":")
	commands("serve")
	if r.Credential != nil {
		say("Then get a certificate for %s with either client. Keep these lines secret.", r.Credential.Name)
		commands("lego", "certbot")
		say("For any other name, create a credential:")
		commands("credential")
	}
	if r.created.Vendor {
		say("Generate a first lot of 100 devices, and publish it:")
		commands("batch_new", "batch_submit")
	}
	if r.Customers != nil {
		say("Give each customer this line by a route that it trusts. It fetches and checks your trust policy:")
		commands("customer")
	}
	say("Move %s to a safe place when you are done. The daemon does not need it.", r.path(installation.OfflineDir))
	say("docs/guides/start.md has the next steps.")
	return nil
}

// reach returns a remark on who can open the console.
func (r *result) reach() string {
	if r.created.Private {
		return " (see quorate channel console)"
	}
	return " (this machine only)"
}

// notes returns the sentences about the context, and about what differs from the usual.
func (r *result) notes() (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	c := r.created
	switch {
	case r.contextErr != nil:
		add("No context was saved: %v.", r.contextErr)
		add("Other commands need these flags:%s", r.flags(false))
		if r.AdminFile != "" {
			add("Those that manage the service need:%s", r.flags(true))
		}
	case r.Context != r.current:
		add("Saved the context %s. The current context is still %s.", r.Context, r.current)
		add("To switch, run: quorate context use %s", r.Context)
	default:
		add("Saved the context %s, which other commands now use.", r.Context)
	}
	for _, variable := range []string{"QUORATE_NODE", "QUORATE_POLICY", "QUORATE_SERVICE"} {
		if r.contextErr == nil && os.Getenv(variable) != "" {
			add("%s is set and overrides the context. Run: unset %[1]s", variable)
		}
	}
	if c.Private {
		add("To read the private channel, run: export QUORATE_READER=%s", quote(r.path(installation.AdminKey)))
	}
	if r.movedPorts {
		add("Another program uses the ports from %d, so this installation has those from %d.",
			installation.DefaultPort, c.Port)
	}
	switch {
	case c.Open && !c.Local():
		add("Anybody who reaches port %d can read the whole log: every device, and when you made or recalled it.",
			c.Port)
		add("To limit that to your customers, use a firewall.")
	case c.Vendor && !c.Open && !c.Private:
		add(`Only this machine can read the log. To open it to customers, set "listen": ":%d" in the section node.`,
			c.Port)
	}
	if !c.File.HasService() {
		return lines
	}
	if c.CopiesKey() {
		add("The issuing CA's key is now also in %s, without a passphrase.", r.path(installation.CAKeyFile))
	}
	if c.NeedsLegacyRSA() {
		add("The issuing CA's RSA key has fewer than 3072 bits, so %s has the grant legacy_rsa.", r.Organisation)
	}
	if c.Predecessor != nil {
		return lines
	}
	if r.elsewhere {
		add("%s does not lead to this machine yet, so the lines below use localhost.", c.Host)
		add("Other machines need %s to enrol, and to check certificates by OCSP and CRLs.", c.Host)
	}
	if _, err := netip.ParseAddr(c.Host); err == nil {
		add("Login needs a DNS name, because browsers allow no passkeys at an IP address.")
	} else if c.Host != "localhost" && !strings.Contains(c.Host, ".") {
		add("Login needs a host with a domain, because there are no passkeys at a name such as %s.", c.Host)
	} else {
		add("To sign in, a browser must trust the root certificate.")
	}
	return lines
}
