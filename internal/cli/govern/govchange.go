package govern

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
)

// AdminFile is what the holder of a new admin key gives away: that the key is his, and that he agrees. `quorate org
// agree` writes it.
type AdminFile struct {
	Organisation string `json:"organisation"` // its id
	SPKI         []byte `json:"spki"`
	Alg          int64  `json:"alg"`        // COSE algorithm of the signature
	Possession   []byte `json:"possession"` // over ledger.AdminMessage
}

// ReadAdmin reads an admin key of an organisation: a public key file, of one that stays, or an adminFile, of a new one.
func ReadAdmin(org ledger.OrgID, path string) (ledger.Admin, error) {
	data, err := input.ReadSmall(path, 16<<10)
	if err != nil {
		return ledger.Admin{}, err
	}
	if !strings.HasPrefix(strings.TrimSpace(string(data)), "{") {
		spki, err := input.ReadPublic(path)
		return ledger.Admin{SPKI: spki, Possession: []byte{}}, err
	}
	var f AdminFile
	if err := input.StrictJSON(data, &f); err != nil {
		return ledger.Admin{}, input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	if f.Organisation != org.String() {
		return ledger.Admin{}, input.Usage(fmt.Errorf("%s agrees to be an admin of %s, not of %s", path, f.Organisation, org))
	}
	return ledger.Admin{SPKI: f.SPKI, Alg: f.Alg, Possession: f.Possession}, nil
}

var orgStates = map[string]ledger.OrgState{"active": ledger.OrgActive, "suspended": ledger.OrgSuspended, "ended": ledger.OrgEnded}

func (f *Former) organisationChange(_ uint16, raw []byte) ([]byte, error) {
	var form struct {
		Organisation string    `json:"organisation"` // short name, or id
		LegalName    *string   `json:"legal_name,omitempty"`
		Roles        *[]string `json:"roles,omitempty"`
		Profiles     *[]string `json:"profiles,omitempty"`
		QuotaDay     *uint64   `json:"quota_day,omitempty"`
		QuotaTotal   *uint64   `json:"quota_total,omitempty"`
		LegacyRSA    *bool     `json:"legacy_rsa,omitempty"`
		SM2          *bool     `json:"sm2,omitempty"`
		State        string    `json:"state,omitempty"`
		Admins       []string  `json:"admins,omitempty"`        // files: public keys that stay, and what new admins agreed to
		AdminsNeeded uint64    `json:"admins_needed,omitempty"` // with them
	}
	if err := input.StrictJSON(raw, &form); err != nil {
		return nil, input.Usage(err)
	}
	if (form.AdminsNeeded == 0) != (len(form.Admins) == 0) {
		return nil, input.Usage(errors.New("organisation-change: admins and admins_needed go together: all admin keys from then on, and how many of them must sign"))
	}
	org, err := f.owner(form.Organisation)
	if err != nil {
		return nil, err
	}
	c := ledger.OrganisationChange{Organisation: org, LegalName: form.LegalName, QuotaDay: form.QuotaDay, QuotaTotal: form.QuotaTotal,
		LegacyRSA: form.LegacyRSA, SM2: form.SM2, AdminM: form.AdminsNeeded}
	if form.Roles != nil {
		c.Roles = new(uint64)
		for _, r := range *form.Roles {
			bit, ok := ledger.RoleByName(r)
			if !ok {
				return nil, input.Usage(fmt.Errorf("there is no role %q", r))
			}
			*c.Roles |= bit
		}
	}
	if form.Profiles != nil {
		ids, err := input.ProfileIDs(*form.Profiles)
		if err != nil {
			return nil, err
		}
		c.Profiles = &ids
	}
	if form.State != "" {
		state, err := input.Named("state", form.State, orgStates)
		if err != nil {
			return nil, err
		}
		c.State = &state
	}
	for _, path := range form.Admins {
		a, err := ReadAdmin(org, f.path(path))
		if err != nil {
			return nil, err
		}
		c.Admins = append(c.Admins, a)
	}
	return ledger.EncodeBody(ledger.OpOrganisationChange, c), nil
}

// EvidenceForm is how control of a namespace was checked.
type EvidenceForm struct {
	Method   string `json:"method"`   // dns, registry, contract
	Document string `json:"document"` // file of what was seen; its SHA-256 goes on the log
	Checked  string `json:"checked"`  // a day, or a moment
}

var methods = map[string]uint64{"dns": ledger.MethodDNS, "registry": ledger.MethodRegistry, "contract": ledger.MethodContract}

func (f *Former) Evidence(form *EvidenceForm) (*ledger.Evidence, error) {
	if form == nil {
		return nil, nil
	}
	method, err := input.Named("method", form.Method, methods)
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(f.path(form.Document))
	if err != nil {
		return nil, input.Usage(err)
	}
	checked, err := input.Date("checked", form.Checked)
	return &ledger.Evidence{Method: method, Document: ledger.Sum(data), Checked: checked}, err
}

var namespaceActions = map[string]ledger.NamespaceAction{"end": ledger.EndNamespace, "transfer": ledger.TransferNamespace}

func (f *Former) namespaceChange(_ uint16, raw []byte) ([]byte, error) {
	var form struct {
		Namespace string        `json:"namespace"` // type:value, or id
		Action    string        `json:"action"`
		Owner     string        `json:"owner,omitempty"`
		Evidence  *EvidenceForm `json:"evidence,omitempty"`
	}
	if err := input.StrictJSON(raw, &form); err != nil {
		return nil, input.Usage(err)
	}
	action, err := input.Named("action", form.Action, namespaceActions)
	if err != nil {
		return nil, err
	}
	c := ledger.NamespaceChange{Action: action}
	n, err := (&cli.Holdings{Ctx: f.ctx, Client: f.client}).Namespace(form.Namespace)
	if err != nil {
		return nil, err
	}
	c.Namespace = n.ID
	if c.Evidence, err = f.Evidence(form.Evidence); err != nil {
		return nil, err
	}
	if action == ledger.TransferNamespace {
		owner, err := f.owner(form.Owner)
		if err != nil {
			return nil, err
		}
		c.Owner = &owner
	}
	return ledger.EncodeBody(ledger.OpNamespaceChange, c), nil
}

func (f *Former) cutOff(_ uint16, raw []byte) ([]byte, error) {
	var form struct {
		LineKey      string  `json:"line_key,omitempty"`     // key id, or public key file
		CA           string  `json:"ca,omitempty"`           // key id of the CA, or its certificate file
		Organisation string  `json:"organisation,omitempty"` // short name, or id
		From         *uint64 `json:"from"`                   // first leaf
		Reason       string  `json:"reason"`
	}
	if err := input.StrictJSON(raw, &form); err != nil {
		return nil, input.Usage(err)
	}
	targets := slices.DeleteFunc([]string{form.LineKey, form.CA, form.Organisation}, func(s string) bool { return s == "" })
	if len(targets) != 1 || form.From == nil {
		return nil, input.Usage(fmt.Errorf("a cut-off is of a line_key, of a ca or of an organisation, and names the first leaf"))
	}
	why, err := input.Named("reason", form.Reason, input.CutReasons)
	if err != nil {
		return nil, err
	}
	c := ledger.CutOff{From: *form.From, Reason: why}
	if form.Organisation != "" {
		org, err := f.owner(form.Organisation)
		if err != nil {
			return nil, err
		}
		c.Scope, c.Target = ledger.ScopeOrganisation, org[:]
		return ledger.EncodeBody(ledger.OpCutOff, c), nil
	}
	key, find := targets[0], cli.KeyNamed
	if c.Scope = ledger.ScopeLineKey; form.CA != "" {
		c.Scope, find = ledger.ScopeCA, cli.CANamed
	}
	if _, err := ledger.ParseHash(key); err != nil {
		key = f.path(key)
	}
	id, err := find(key)
	if err != nil {
		return nil, err
	}
	c.Target = id[:]
	return ledger.EncodeBody(ledger.OpCutOff, c), nil
}

// describeRegistryChange says in a line what a change of what is registered does; false when it is none.
func describeRegistryChange(r api.Registered) (string, bool) {
	switch {
	case r.OrganisationChange != nil:
		return describeOrgChange(r.OrganisationChange), true
	case r.NamespaceChange != nil:
		x := r.NamespaceChange
		if x.Owner == "" {
			return fmt.Sprintf("namespace-change %s of namespace %s", x.Action, x.Namespace), true
		}
		return fmt.Sprintf("namespace-change %s of namespace %s to organisation %s, control: %s", x.Action, x.Namespace, x.Owner, cli.DescribeControl(x.Evidence)), true
	case r.CutOff != nil:
		x := r.CutOff
		return fmt.Sprintf("cut-off of %s %s from leaf %d on, reason %s", x.Scope, x.Target, x.From, x.Reason), true
	}
	return "", false
}

func describeOrgChange(x *api.OrganisationChange) string {
	var to []string
	add := func(is bool, format string, args ...any) {
		if is {
			to = append(to, fmt.Sprintf(format, args...))
		}
	}
	if x.LegalName != nil {
		add(true, "legal name %s", cli.Printable(*x.LegalName))
	}
	if x.Roles != nil {
		add(true, "roles %s", strings.Join(*x.Roles, ", "))
	}
	if x.Profiles != nil {
		add(true, "profiles %s", input.ProfileNames(*x.Profiles))
	}
	if x.QuotaDay != nil {
		add(true, "%d publications a day", *x.QuotaDay)
	}
	if x.QuotaTotal != nil {
		add(true, "%d publications in all", *x.QuotaTotal)
	}
	if x.SM2 != nil {
		add(true, "SM2 %v", *x.SM2)
	}
	if x.LegacyRSA != nil {
		add(true, "legacy RSA %v", *x.LegacyRSA)
	}
	add(x.State != "", "state %s", x.State)
	add(len(x.Admins) > 0, "%d of %d admins: %s", x.AdminsNeeded, len(x.Admins), strings.Join(x.Admins, ", "))
	return fmt.Sprintf("organisation-change of %s: %s", x.Organisation, strings.Join(to, "; "))
}

// Marshal writes JSON for a file.
func Marshal(v any) []byte {
	out, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		panic(fmt.Errorf("%T is JSON: %w", v, err))
	}
	return append(out, '\n')
}
