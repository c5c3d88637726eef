// Package catalog keeps an operator's templates and its inventory of devices in SQL, and records which holder has which
// name.
//
// Every lookup reads the database, so a change takes effect on all instances at once. A refusal is a *reason.Error. Any
// other error comes from the database or from Config.Check.
//
// An import is written and checked in short transactions, and one update then makes all its rows count. A request
// records its names before it checks them. Two instances therefore see each other's requests, and need no lock.
package catalog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// sampledRows is how many rows of the inventory a changed template is tried on.
const sampledRows = 1000

// Config configures a Catalog. All fields are required.
type Config struct {
	DB *store.DB // from servicedb.Open
	// CA returns the CA that signs now.
	CA func() *authority.Authority
	// Check refuses the names in a draft that the operator may not give to the requester.
	Check func(ctx context.Context, req authority.Request, d *authority.Draft) error
	Now   func() time.Time
}

// A Catalog is safe for concurrent use.
type Catalog struct {
	cfg      Config
	reads    *store.Statements
	compiled sync.Map // a template's name -> its last *compiled
}

type compiled struct {
	definition string // as the database has it
	program    *authority.Program
}

// New returns a Catalog. It does not contact the database.
func New(cfg Config) *Catalog { return &Catalog{cfg: cfg, reads: store.NewStatements(cfg.DB)} }

// A Template describes a template to an admin.
type Template struct {
	authority.Definition
	BuiltIn    bool     `json:"built_in,omitempty"`
	DefaultFor []string `json:"default_for,omitempty"` // the profiles whose devices get it
	// Warning is set only by the admin API, if the template gives clientAuth to an open credential.
	Warning string `json:"warning,omitempty"`
}

// Program returns a built-in or stored template. The refusal has the code reason.TemplateNotFound.
func (c *Catalog) Program(ctx context.Context, name string) (*authority.Program, error) {
	if p := c.cfg.CA().Builtin(authority.Template(name)); p != nil {
		return p, nil
	}
	var stored string
	found, err := store.Found(c.reads.QueryRowContext(ctx, `SELECT definition FROM templates WHERE name = $1`, name),
		&stored)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, notFound(name)
	}
	if last, ok := c.compiled.Load(name); ok && last.(*compiled).definition == stored {
		return last.(*compiled).program, nil
	}
	var def authority.Definition
	if err := json.Unmarshal([]byte(stored), &def); err != nil {
		return nil, err
	}
	p, err := c.cfg.CA().Compile(def, name)
	if err != nil {
		return nil, err
	}
	c.compiled.Store(name, &compiled{stored, p})
	return p, nil
}

// Compile parses a template without storing it. Errors in its text name the given file, or else the template.
func (c *Catalog) Compile(def authority.Definition, file string) (*authority.Program, error) {
	return c.cfg.CA().Compile(def, cmp.Or(file, def.Name))
}

func notFound(name string) error {
	return reason.New(reason.TemplateNotFound, "there is no template %q", name)
}

// Template describes one template, with the validity and the key types that apply.
func (c *Catalog) Template(ctx context.Context, name string) (Template, error) {
	p, err := c.Program(ctx, name)
	if err != nil {
		return Template{}, err
	}
	t := Template{Definition: c.cfg.CA().Effective(p), BuiltIn: name == string(p.Kind)}
	t.DefaultFor, err = store.Collect(ctx, c.reads, store.Single[string],
		`SELECT profile FROM template_defaults WHERE template = $1 ORDER BY profile`, name)
	return t, store.Wrap("reading a template", err)
}

// Templates describes at most limit templates whose names follow after, without their texts.
func (c *Catalog) Templates(ctx context.Context, after string, limit int) (all []Template, err error) {
	names, err := store.Collect(ctx, c.reads, store.Single[string], `SELECT name FROM templates`)
	if err != nil {
		return nil, err
	}
	for _, t := range authority.Templates() {
		names = append(names, string(t))
	}
	for _, name := range slices.Sorted(slices.Values(names)) {
		if name <= after || len(all) >= limit {
			continue
		}
		t, err := c.Template(ctx, name)
		if err != nil {
			return nil, err
		}
		t.Text = ""
		all = append(all, t)
	}
	return all, nil
}

// change runs f in a transaction that excludes all other changes of templates and of the inventory.
func (c *Catalog) change(ctx context.Context, f func(*store.Tx) error) error {
	return store.Transact(ctx, c.cfg.DB, func(t *store.Tx) error {
		if _, err := t.Exec(`UPDATE catalog_revision SET revision = revision + 1`); err != nil {
			return err
		}
		return f(t)
	})
}

// Add checks and stores a new template. Errors in its text name the given file.
func (c *Catalog) Add(ctx context.Context, def authority.Definition, file string) error {
	if _, err := c.try(ctx, def, file); err != nil {
		return err
	}
	return c.change(ctx, func(t *store.Tx) error {
		if c.cfg.CA().Builtin(authority.Template(def.Name)) != nil ||
			!t.Change(`INSERT INTO templates (name, definition) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
				def.Name, encode(def)) {
			if err := t.Err(); err != nil {
				return err
			}
			return reason.New(reason.TemplateExists, "there is a template %q already", def.Name)
		}
		return nil
	})
}

// Update replaces the text, the validity and the key types of a template by those of def that are set. It refuses a
// version that fails for a row of the inventory for which the current one works, among the first sampledRows.
func (c *Catalog) Update(ctx context.Context, def authority.Definition, file string) error {
	old, err := c.stored(ctx, def.Name)
	if err != nil {
		return err
	}
	if def.Kind != "" && def.Kind != old.Kind {
		return reason.New(reason.TemplateInvalid,
			"the kind of template %q is %s and cannot change; add another template", def.Name, old.Kind)
	}
	def.Kind = old.Kind
	def.Text = cmp.Or(def.Text, old.Text)
	def.Validity = cmp.Or(def.Validity, old.Validity)
	if len(def.Keys) == 0 {
		def.Keys = old.Keys
	}
	p, err := c.try(ctx, def, file)
	if err != nil {
		return err
	}
	if err := c.tryOnRows(ctx, old, p); err != nil {
		return err
	}
	return c.change(ctx, func(t *store.Tx) error {
		n, err := t.Exec(`UPDATE templates SET definition = $2 WHERE name = $1`, def.Name, encode(def))
		if err != nil {
			return err
		}
		if n == 0 {
			return notFound(def.Name)
		}
		return nil
	})
}

// stored returns a template that is not built in.
func (c *Catalog) stored(ctx context.Context, name string) (*authority.Program, error) {
	if c.cfg.CA().Builtin(authority.Template(name)) != nil {
		return nil, reason.New(reason.TemplateInUse, "template %q is built in; add a copy under another name", name)
	}
	return c.Program(ctx, name)
}

// Remove removes a template that no profile, no row of the inventory and no unrevoked credential uses.
func (c *Catalog) Remove(ctx context.Context, name string) error {
	if _, err := c.stored(ctx, name); err != nil {
		return err
	}
	return c.change(ctx, func(t *store.Tx) error {
		t.Change(`DELETE FROM templates WHERE name = $1`, name) // This waits for the transactions that have called Use.
		var user string
		found, err := t.Row(`SELECT 'the profile ' || profile FROM template_defaults WHERE template = $1
			UNION ALL SELECT 'the device ' || device FROM inventory WHERE template = $1 AND template <> ''
			UNION ALL SELECT 'the credential ' || id FROM enroll_credentials
			WHERE template = $1 AND revoked = 0 LIMIT 1`, []any{name}, &user)
		if err != nil {
			return err
		}
		if found {
			return reason.New(reason.TemplateInUse, "%s uses template %q", user, name)
		}
		return nil
	})
}

// Use keeps a template from being removed until a transaction ends. It refuses one that has been removed.
func Use(t *store.Tx, name string) error {
	if name == "" || authority.Template(name).Profile() != 0 {
		return nil // Nobody can remove a built-in template.
	}
	n, err := t.Exec(`UPDATE templates SET name = name WHERE name = $1`, name)
	if err != nil {
		return err
	}
	if n == 0 {
		return notFound(name)
	}
	return nil
}

// SetDefault chooses the template for the devices of a profile, "small-cell" or "iot".
func (c *Catalog) SetDefault(ctx context.Context, profile, name string) error {
	if _, err := c.deviceProgram(ctx, name); err != nil {
		return err
	}
	return c.change(ctx, func(t *store.Tx) error {
		n, err := t.Exec(`UPDATE template_defaults SET template = $2 WHERE profile = $1`, profile, name)
		if err != nil {
			return err
		}
		if n == 0 {
			return notADevice(profile)
		}
		return Use(t, name)
	})
}

func notADevice(profile string) error {
	return reason.New(reason.TemplateNotAllowed, "the profile %q is not that of a device; those are small-cell and iot",
		profile)
}

func (c *Catalog) deviceProgram(ctx context.Context, name string) (*authority.Program, error) {
	p, err := c.Program(ctx, name)
	if err != nil {
		return nil, err
	}
	if !p.Kind.IsDevice() {
		return nil, reason.New(reason.TemplateNotAllowed, "template %q is of the kind %s, which is not for devices",
			name, p.Kind)
	}
	return p, nil
}

// Request returns the signing request of a device, without a key: its template and its attributes.
func (c *Catalog) Request(ctx context.Context, vendor, serial, profile string) (req authority.Request, err error) {
	req = authority.Request{Vendor: vendor, Serial: serial, Profile: profile}
	var name string
	found, err := store.Found(c.reads.QueryRowContext(ctx,
		`SELECT COALESCE(NULLIF(v.template, ''), d.template), COALESCE(v.attributes, '{}')
		FROM template_defaults d LEFT JOIN inventory v ON v.device = $2 WHERE d.profile = $1`, profile, holder(req)),
		&name, store.JSON(&req.Inventory))
	if err != nil {
		return req, err
	}
	if !found {
		return req, notADevice(profile)
	}
	if req.Program, err = c.deviceProgram(ctx, name); err != nil {
		return req, err
	}
	req.Template = req.Program.Kind
	return req, nil
}

// Draft applies a request's template and makes the checks of Config.Check.
func (c *Catalog) Draft(ctx context.Context, req authority.Request) (*authority.Draft, error) {
	d, err := c.cfg.CA().Draft(req)
	if err != nil {
		return nil, err
	}
	return d, c.cfg.Check(ctx, req, d)
}

// unknown stands for the values that a template gets only later, when it is tried out.
const unknown = "placeholder"

// try compiles a template and applies it to a made-up request. It ignores the errors that the made-up values may cause.
func (c *Catalog) try(ctx context.Context, def authority.Definition, file string) (*authority.Program, error) {
	p, err := c.Compile(def, file)
	if err != nil {
		return nil, err
	}
	req := sample(p)
	d, err := c.cfg.CA().Draft(req)
	if err != nil {
		if causedBySample(err) {
			return p, nil
		}
		return nil, restate(err, reason.TemplateInvalid, "")
	}
	d.DNSNames = slices.DeleteFunc(d.DNSNames, func(name string) bool { return strings.HasSuffix(name, unknown) })
	d.URIs = slices.DeleteFunc(d.URIs, func(uri *url.URL) bool { return strings.HasSuffix(uri.Hostname(), unknown) })
	if err := c.cfg.Check(ctx, req, d); err != nil {
		return nil, restate(err, reason.TemplateInvalid, "")
	}
	if _, err := c.cfg.CA().Preview(req); err != nil && !causedBySample(err) {
		return nil, restate(err, reason.TemplateInvalid, "")
	}
	return p, nil
}

// causedBySample reports whether a template that has failed for a made-up request may work for a real one.
func causedBySample(err error) bool {
	// The function "fail" gives the code TemplateNotAllowed. The template may be meant for a later issuer with other
	// constraints.
	code, _ := reason.CodeOf(err)
	return code == reason.TemplateNotAllowed || code == reason.ChainInvalid ||
		strings.Contains(strings.ToLower(err.Error()), unknown)
}

// sample returns a request for a template, with every attribute that the text mentions.
func sample(p *authority.Program) authority.Request {
	req := authority.Request{Template: p.Kind, Program: p, Inventory: map[string]string{}}
	switch p.Kind {
	case authority.NF, authority.SEPP:
		req.NFInstanceID = "00000000-0000-4000-8000-000000000000"
		req.NFTypes = []string{"SEPP"}
		fallthrough
	case authority.Server, authority.Gateway:
		req.DNSNames = []string{"name." + unknown}
		return req
	}
	req.Vendor = "vendor"
	req.Serial = "SERIAL-1"
	req.Profile = string(p.Kind)
	for _, word := range regexp.MustCompile(`\w+`).FindAllString(p.Text, -1) {
		req.Inventory[word] = unknown
	}
	req.Inventory[authority.AttributeIP] = "10.255.255.254"
	if req.Inventory[authority.AttributeDNS] != "" {
		req.Inventory[authority.AttributeDNS] = "name." + unknown
	}
	return req
}

// tryOnRows applies a new version of a template to rows that use it.
func (c *Catalog) tryOnRows(ctx context.Context, old, changed *authority.Program) error {
	t, err := c.Template(ctx, old.Name)
	if err != nil {
		return err
	}
	rows, err := c.rows(ctx, `template = $1 AND template <> '' LIMIT $2`, old.Name, sampledRows)
	if err != nil {
		return err
	}
	if len(t.DefaultFor) > 0 {
		more, err := c.rows(ctx, `template = '' LIMIT $1`, sampledRows)
		if err != nil {
			return err
		}
		rows = append(rows, more...)
	}
	for _, row := range rows {
		if _, failure := c.Draft(ctx, row.request(changed)); failure != nil {
			if _, before := c.Draft(ctx, row.request(old)); before == nil {
				return restate(failure, reason.TemplateInvalid, "for the device "+row.Device()+": ")
			}
		}
	}
	return nil
}

// restate gives a refusal another code and a prefix. It leaves other errors alone.
func restate(err error, code reason.Code, prefix string) error {
	if refused, ok := errors.AsType[*reason.Error](err); ok {
		return reason.New(code, "%s%s", prefix, refused.Detail)
	}
	return err
}

func encode(v any) string {
	data, _ := json.Marshal(v) // Strings and numbers cannot fail.
	return string(data)
}
