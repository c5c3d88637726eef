// Package governance prepares and reviews the members' decisions on a client. It encodes proposal files, builds the
// next member set, and finds the keys that a voter must see.
//
// An application to join holds values, from which the proposer builds the operations. It has one signature for each
// possible proposer, because the applicant's id depends on the proposer.
package governance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/replay"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// A proposalFile is the JSON form of a proposal, as docs/guides/member/governance.md describes it. Unknown fields are
// errors.
type proposalFile struct {
	Operations []map[string]json.RawMessage `json:"operations"`        // each has one field, named after the operation
	Comment    json.RawMessage              `json:"comment,omitempty"` // ignored
}

// Encoder encodes the operations in a proposal file.
type Encoder struct {
	ctx      context.Context
	client   *client.Client
	dir      string                  // base of relative paths in the file
	seed     ledger.Hash             // determines the ids of the records that the proposal registers
	position uint16                  // of the current operation
	made     map[string]ledger.OrgID // organisations that the proposal registers, by name
}

// A form is the JSON form of one operation.
type form interface {
	encode(*Encoder) ([]byte, error)
}

// newForms returns an empty form for each operation, by its name in a proposal file.
func newForms() map[string]form {
	return map[string]form{
		"organisation":   new(organisationForm),
		"namespace":      new(namespaceForm),
		"parameters":     new(rulesForm),
		"admission-rule": new(ruleForm),

		"organisation-change": new(organisationChangeForm),
		"namespace-change":    new(namespaceChangeForm),
		"bulk-revocation":     new(bulkRevocationForm),
		"withdrawal":          new(withdrawalForm),
		"release":             new(releaseForm),
	}
}

// Encode reads a proposal file, or a member set from [WriteMemberFile], and returns its encoded operations. seed
// determines the ids of the records that they register.
func Encode(ctx context.Context, c *client.Client, path string, seed ledger.Hash) (out [][]byte, err error) {
	data, err := input.ReadSmall(path, ledger.MaxSubmission)
	if err != nil {
		return nil, err
	}
	if isMemberFile(data) {
		body, err := parseMemberFile(data)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		return [][]byte{body}, nil
	}
	f := &Encoder{ctx: ctx, client: c, dir: filepath.Dir(path), seed: seed, made: map[string]ledger.OrgID{}}
	var file proposalFile
	if err := input.StrictJSON(data, &file); err != nil {
		return nil, input.Usage(fmt.Errorf("invalid proposal file: %w", err))
	}
	if n := len(file.Operations); n == 0 || n > ledger.MaxProposalBodies {
		return nil, input.Usage(fmt.Errorf("the proposal has %d operations, but it must have 1 to %d",
			n, ledger.MaxProposalBodies))
	}
	for i, op := range file.Operations {
		if len(op) != 1 {
			return nil, input.Usage(fmt.Errorf("operation %d must be an object with exactly one field", i+1))
		}
		for name, raw := range op {
			form, ok := newForms()[name]
			if !ok {
				return nil, input.Usage(fmt.Errorf("operation %d: unknown operation %q; use one of %s", i+1, name,
					strings.Join(slices.Sorted(maps.Keys(newForms())), ", ")))
			}
			if err := input.StrictJSON(raw, form); err != nil {
				return nil, input.Usage(fmt.Errorf("operation %d, %s: %w", i+1, name, err))
			}
			f.position = uint16(i)
			body, err := form.encode(f)
			if err != nil {
				return nil, fmt.Errorf("operation %d, %s: %w", i+1, name, err)
			}
			out = append(out, body)
		}
	}
	return out, nil
}

type organisationForm struct {
	bootstrap.OrgForm
	Admins []string `json:"admins"` // public key files
}

func (form *organisationForm) encode(f *Encoder) ([]byte, error) {
	org, err := form.Record()
	if err != nil {
		return nil, input.Usage(err)
	}
	for _, path := range form.Admins {
		spki, err := input.ReadPublic(f.path(path))
		if err != nil {
			return nil, err
		}
		org.AdminKeys = append(org.AdminKeys, spki)
	}
	f.made[org.Name] = ledger.RecordID(f.seed, f.position)
	return ledger.EncodeBody(ledger.OpOrganisation, org), nil
}

// path resolves a path relative to the proposal file.
func (f *Encoder) path(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(f.dir, path)
}

var namespaceTypes = map[string]uint64{
	"serial":   ledger.NamespaceSerial,
	"dns":      ledger.NamespaceDNS,
	"plmn":     ledger.NamespacePLMN,
	"hardware": ledger.NamespaceHardware,
	"e164":     ledger.NamespaceE164,
}

type namespaceForm struct {
	Owner string `json:"owner"` // short name or id; may be registered by this proposal
	Type  string `json:"type"`
	Value string `json:"value"`

	Evidence *evidenceForm `json:"evidence,omitempty"`
}

func (form *namespaceForm) encode(f *Encoder) ([]byte, error) {
	owner, err := f.owner(form.Owner)
	if err != nil {
		return nil, err
	}
	kind, ok := namespaceTypes[form.Type]
	if !ok {
		return nil, input.Usage(fmt.Errorf("unknown namespace type %q; use serial, dns, plmn, hardware or e164",
			form.Type))
	}
	if kind == ledger.NamespacePLMN {
		form.Value = bootstrap.PaddedPLMN(form.Value)
	}
	evidence, err := f.evidence(form.Evidence)
	if err != nil {
		return nil, err
	}
	return ledger.EncodeBody(ledger.OpNamespace, ledger.Namespace{Owner: owner, Type: kind, Value: form.Value,
		Evidence: evidence}), nil
}

// owner returns the id of an organisation that is registered by this proposal or on the log.
func (f *Encoder) owner(name string) (ledger.OrgID, error) {
	if id, ok := f.made[name]; ok {
		return id, nil
	}
	return findOrganisation(f.ctx, f.client, name)
}

type rulesForm struct {
	Version uint64  `json:"version"`
	Delay   *string `json:"delay,omitempty"` // such as "48h"; unchanged if absent
}

func (form *rulesForm) encode(f *Encoder) ([]byte, error) {
	if err := input.CheckProtocolVersion(form.Version); err != nil {
		return nil, err
	}
	delay, err := f.delay(form.Delay)
	if err != nil {
		return nil, err
	}
	return ledger.EncodeBody(ledger.OpParameters, ledger.Parameters{Version: form.Version, Delay: delay}), nil
}

// delay returns the given minimum activation delay, or the current one if none is given. The operation always sets the
// delay, so a proposal for a new protocol version must repeat it. The current value is unverified, but the proposer and
// the voters see it in the proposal.
func (f *Encoder) delay(given *string) (ledger.Millis, error) {
	if given != nil {
		return duration(*given)
	}
	_, now, err := f.client.Members().Latest(f.ctx)
	if err != nil {
		return 0, err
	}
	return now.Delay, nil
}

// A withdrawalForm describes the withdrawal of another proposal.
type withdrawalForm struct {
	Proposal uint64 `json:"proposal"` // log index
}

func (form *withdrawalForm) encode(f *Encoder) ([]byte, error) {
	return ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: form.Proposal}), nil
}

// duration parses a duration. The empty string means zero.
func duration(s string) (ledger.Millis, error) {
	if s == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < 0 {
		return 0, input.Usage(fmt.Errorf("invalid duration %q; use a value such as 48h", s))
	}
	return ledger.Millis(d.Milliseconds()), nil
}

// A Rule is a compiled rule with its source.
type Rule struct {
	Text    string
	Program *policies.Program
}

// ReadRule reads and compiles an admission rule.
func ReadRule(path string) (*Rule, error) {
	raw, err := input.ReadSmall(path, 1<<20)
	if err != nil {
		return nil, err
	}
	p, err := policies.Compile(string(raw))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return &Rule{Text: string(raw), Program: p}, nil
}

// findOrganisation returns the id of an organisation, given that id in hex or a short name. It verifies a name against
// the log.
func findOrganisation(ctx context.Context, c *client.Client, name string) (ledger.OrgID, error) {
	if id, err := input.OrgID(name); err == nil {
		return id, nil
	}
	id, err := organisationID(ctx, c, name)
	if errors.Is(err, ledger.ErrNotFound) {
		return id, input.Usage(fmt.Errorf("there is no organisation %q; see quorate org list", name))
	}
	return id, err
}

// organisationID returns the verified id of the organisation with a short name.
func organisationID(ctx context.Context, c *client.Client, name string) (ledger.OrgID, error) {
	o, err := c.Registry().Organisation(ctx, name)
	if err != nil {
		return ledger.OrgID{}, err
	}
	return o.ID, nil
}

// Scope returns the rule scope for the names of a profile and an organisation. An empty name selects all.
func Scope(ctx context.Context, c *client.Client, profile, org string) (out ledger.RuleScope, err error) {
	if profile != "" {
		p, err := input.ProfileNamed(profile)
		if err != nil {
			return out, err
		}
		out.Profile = uint64(p.ID)
	}
	if org != "" {
		out.Organisation, err = findOrganisation(ctx, c, org)
	}
	return out, err
}

// A ruleForm describes a change of an admission rule. It replaces the current rule of the same scope.
type ruleForm struct {
	Profile      string `json:"profile,omitempty"`      // every profile if absent
	Organisation string `json:"organisation,omitempty"` // short name or id; every organisation if absent
	File         string `json:"file,omitempty"`         // the rule's source; the rule is removed if absent
}

func (form *ruleForm) encode(f *Encoder) ([]byte, error) {
	a := ledger.RuleChange{}
	if form.File != "" {
		file, err := ReadRule(f.path(form.File))
		if err != nil {
			return nil, err
		}
		a.Text = file.Text
	}
	scope, err := Scope(f.ctx, f.client, form.Profile, "")
	if err != nil {
		return nil, err
	}
	a.Profile = scope.Profile
	if form.Organisation != "" {
		if scope.Organisation, err = f.owner(form.Organisation); err != nil {
			return nil, err
		}
		a.Organisation = &scope.Organisation
	}
	history, err := f.client.Governance().Rules(f.ctx, scope)
	if err != nil {
		return nil, err
	}
	now, ruled := replay.Newest(history, scope)
	switch {
	case ruled:
		digest := ledger.TextHash(now.Text)
		a.Replaces = &digest
	case a.Text == "":
		names := describe.Names{Record: func(string) string { return form.Organisation }}
		return nil, input.Usage(fmt.Errorf("there is no rule to remove for %s", describe.RuleScope(scope, names)))
	}
	return ledger.EncodeBody(ledger.OpRule, a), nil
}
