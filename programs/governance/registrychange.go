package governance

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/offer"
)

// An AdminFile proves that the holder of a new admin key has that key and agrees to administer an organisation.
// `quorate org agree` writes it.
type AdminFile struct {
	Organisation string `json:"organisation"` // hex id
	SPKI         []byte `json:"spki"`
	Alg          int64  `json:"alg"`        // COSE algorithm of the signature
	Possession   []byte `json:"possession"` // signature over ledger.AdminMessage
}

// Encode returns the content of the file.
func (f AdminFile) Encode() []byte {
	out, _ := json.MarshalIndent(f, "", "  ") // Strings and numbers always encode.
	return append(out, '\n')
}

// ReadAdmin reads an admin key of an organisation. The file is a public key for an existing admin, or an [AdminFile]
// for a new one.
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
		return ledger.Admin{}, input.Usage(fmt.Errorf("%s is an agreement for organisation %s, not for %s",
			path, f.Organisation, org))
	}
	return ledger.Admin{SPKI: f.SPKI, Alg: f.Alg, Possession: f.Possession}, nil
}

var orgStates = map[string]ledger.OrgState{
	"active":    ledger.OrgActive,
	"suspended": ledger.OrgSuspended,
	"ended":     ledger.OrgEnded,
}

type organisationChangeForm struct {
	Organisation string    `json:"organisation"` // short name, or id
	LegalName    *string   `json:"legal_name,omitempty"`
	Roles        *[]string `json:"roles,omitempty"`
	Profiles     *[]string `json:"profiles,omitempty"`
	QuotaDay     *uint64   `json:"quota_day,omitempty"`
	QuotaTotal   *uint64   `json:"quota_total,omitempty"`
	LegacyRSA    *bool     `json:"legacy_rsa,omitempty"`
	SM2          *bool     `json:"sm2,omitempty"`
	AllowanceMiB *uint64   `json:"allowance_mib,omitempty"`
	State        string    `json:"state,omitempty"`
	Admins       []string  `json:"admins,omitempty"`        // files for ReadAdmin
	AdminsNeeded uint64    `json:"admins_needed,omitempty"` // required with Admins
}

func (form *organisationChangeForm) encode(f *Encoder) ([]byte, error) {
	if (form.AdminsNeeded == 0) != (len(form.Admins) == 0) {
		return nil, input.Usage(errors.New("give both admins and admins_needed: the complete new list of admin keys, and how many of them must sign"))
	}
	org, err := f.owner(form.Organisation)
	if err != nil {
		return nil, err
	}
	c := ledger.OrganisationChange{
		Organisation: org,
		LegalName:    form.LegalName,
		QuotaDay:     form.QuotaDay,
		QuotaTotal:   form.QuotaTotal,
		LegacyRSA:    form.LegacyRSA,
		SM2:          form.SM2,
		AllowanceMiB: form.AllowanceMiB,
		AdminM:       form.AdminsNeeded,
	}
	if form.Roles != nil {
		c.Roles = new(uint64)
		for _, r := range *form.Roles {
			bit, ok := ledger.RoleByName(r)
			if !ok {
				return nil, input.Usage(fmt.Errorf("unknown role %q", r))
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

// An evidenceForm states, in a proposal file, how control of a namespace was checked.
type evidenceForm struct {
	Method   string `json:"method"`   // dns, registry, contract
	Document string `json:"document"` // path of the supporting document; only its SHA-256 is logged
	Checked  string `json:"checked"`  // a date or a time
}

var methods = map[string]uint64{
	"dns":      ledger.MethodDNS,
	"registry": ledger.MethodRegistry,
	"contract": ledger.MethodContract,
}

// evidence validates form and hashes its document. It returns nil if form is nil.
func (f *Encoder) evidence(form *evidenceForm) (*ledger.Evidence, error) {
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
	if err != nil {
		return nil, err
	}
	return &ledger.Evidence{Method: method, Document: ledger.Sum(data), Checked: checked}, nil
}

var namespaceActions = map[string]ledger.NamespaceAction{
	"end":      ledger.EndNamespace,
	"transfer": ledger.TransferNamespace,
}

type namespaceChangeForm struct {
	Namespace string        `json:"namespace"` // type:value, or id
	Action    string        `json:"action"`
	Owner     string        `json:"owner,omitempty"`
	Evidence  *evidenceForm `json:"evidence,omitempty"`
}

func (form *namespaceChangeForm) encode(f *Encoder) ([]byte, error) {
	action, err := input.Named("action", form.Action, namespaceActions)
	if err != nil {
		return nil, err
	}
	c := ledger.NamespaceChange{Action: action}
	n, err := (&offer.Registry{Ctx: f.ctx, Client: f.client}).Namespace(form.Namespace)
	if err != nil {
		return nil, err
	}
	c.Namespace = n.ID
	if c.Evidence, err = f.evidence(form.Evidence); err != nil {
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

type bulkRevocationForm struct {
	LineKey      string  `json:"line_key,omitempty"`     // key id, or public key file
	CA           string  `json:"ca,omitempty"`           // key id of the CA, or its certificate file
	Organisation string  `json:"organisation,omitempty"` // short name, or id
	From         *uint64 `json:"from"`                   // first log index to revoke
	Reason       string  `json:"reason"`
}

func (form *bulkRevocationForm) encode(f *Encoder) ([]byte, error) {
	targets := slices.DeleteFunc([]string{form.LineKey, form.CA, form.Organisation},
		func(s string) bool { return s == "" })
	if len(targets) != 1 || form.From == nil {
		return nil, input.Usage(fmt.Errorf("a bulk revocation needs exactly one of line_key, ca and organisation, and the first log index to revoke in from"))
	}
	why, err := input.Named("reason", form.Reason, input.BulkRevocationReasons)
	if err != nil {
		return nil, err
	}
	c := ledger.BulkRevocation{From: *form.From, Reason: why}
	if form.Organisation != "" {
		org, err := f.owner(form.Organisation)
		if err != nil {
			return nil, err
		}
		c.Scope = ledger.ScopeOrganisation
		c.Target = org[:]
		return ledger.EncodeBody(ledger.OpBulkRevocation, c), nil
	}
	key := targets[0]
	find := input.KeyNamed
	c.Scope = ledger.ScopeLineKey
	if form.CA != "" {
		c.Scope = ledger.ScopeCA
		find = input.CANamed
	}
	if _, err := ledger.ParseHash(key); err != nil {
		key = f.path(key)
	}
	id, err := find(key)
	if err != nil {
		return nil, err
	}
	c.Target = id[:]
	return ledger.EncodeBody(ledger.OpBulkRevocation, c), nil
}

// UnregisteredKeys is the name of the quarantine with the zero organisation id. No organisation's name has a space.
const UnregisteredKeys = "unregistered keys"

// A releaseForm describes the end of an organisation's quarantine.
type releaseForm struct {
	Organisation string `json:"organisation"` // short name or id, or UnregisteredKeys
}

func (form *releaseForm) encode(f *Encoder) ([]byte, error) {
	if form.Organisation == UnregisteredKeys {
		return ledger.EncodeBody(ledger.OpRelease, ledger.Release{}), nil
	}
	id, err := f.owner(form.Organisation)
	if err != nil {
		return nil, err
	}
	return ledger.EncodeBody(ledger.OpRelease, ledger.Release{Organisation: id}), nil
}
