package state

import (
	"reflect"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A row lists the functions that implement one operation, whose arguments have the type A. The functions that it sets
// decide where the operation is allowed: validate for a transaction, genesis for the genesis block, and enact for a
// proposal. None of them may depend on anything outside the log. CONTRIBUTING.md walks through one operation.
type row[A any] struct {
	// validate checks the signers and the arguments. It either refuses the operation or fills in its effects, and it
	// writes no record.
	validate func(*validator, *operation, A) (*outcome, error)
	// genesis is like validate for the genesis block, which all members sign.
	genesis func(*genesis, *operation, A) (*reason.Error, error)
	// apply writes the records of an operation that validate or genesis has accepted. The entry may instead come from
	// an untrusted peer, so apply must check the effects that it uses, and return ErrBadEntries if they do not fit.
	apply func(*applier, *operation, A) error

	// kind returns how the members decide on the operation in the given state.
	kind func(*State, A) kind
	// enact checks the operation against the current state and writes its records. It runs as a dry run when the
	// proposal is made, and again when the proposal takes effect.
	enact func(*enactment, A) (*reason.Error, error)

	setsStatus bool // validate may set Effects.Runs, which apply must check
	publishes  bool // a quota of certificates limits the operation, so the allowance in bytes does not
}

// handlers has one row for each of [ledger.Operations]. It is never modified.
var handlers = map[ledger.Op]*handler{
	// Certificates and devices.
	ledger.OpPublish: handle(row[*ledger.Publish]{
		validate: validatePublish, apply: applyPublish, setsStatus: true, publishes: true,
	}),
	ledger.OpIssue: handle(row[*ledger.Issue]{
		validate: validateIssue, apply: applyIssue, publishes: true,
	}),
	ledger.OpForeign: handle(row[*ledger.Foreign]{
		validate: validateForeign, apply: applyForeign, setsStatus: true, publishes: true,
	}),
	ledger.OpStatus: handle(row[*ledger.StatusChange]{
		validate: validateStatusChange, apply: applyStatusChange, setsStatus: true,
	}),
	ledger.OpAdvanceStatus: handle(row[*ledger.AdvanceStatus]{
		validate: validateAdvanceStatus, apply: applyAdvanceStatus,
	}),
	ledger.OpKeepStopped: handle(row[*ledger.KeepStopped]{
		validate: validateKeepStopped, apply: applyKeepStopped,
	}),
	ledger.OpBatch: handle(row[*ledger.Manifest]{
		validate: validateManifest, apply: applyManifest,
	}),
	ledger.OpRework: handle(row[*ledger.Rework]{
		validate: validateRework, apply: applyRework,
	}),
	ledger.OpRekey: handle(row[ledger.LifecycleStep]{
		validate: validateLifecycleStep, apply: applyLifecycleStep, setsStatus: true, publishes: true,
	}),
	ledger.OpTransfer: handle(row[ledger.LifecycleStep]{
		validate: validateLifecycleStep, apply: applyLifecycleStep, setsStatus: true,
	}),
	ledger.OpActivate: handle(row[ledger.LifecycleStep]{
		validate: validateLifecycleStep, apply: applyLifecycleStep, setsStatus: true,
	}),
	ledger.OpRetire: handle(row[ledger.LifecycleStep]{
		validate: validateLifecycleStep, apply: applyLifecycleStep, setsStatus: true,
	}),
	ledger.OpReturn: handle(row[ledger.LifecycleStep]{
		validate: validateLifecycleStep, apply: applyLifecycleStep, setsStatus: true,
	}),
	ledger.OpBulkRevocation: handle(row[*ledger.BulkRevocation]{
		validate: validateBulkRevocation, apply: applyBulkRevocation,
		kind: bulkRevocationKind, enact: enactBulkRevocation,
	}),

	// Registrations.
	ledger.OpConsortium: handle(row[*ledger.Consortium]{
		genesis: genesisConsortium, apply: applyConsortium,
	}),
	ledger.OpOrganisation: handle(row[*ledger.Organisation]{
		genesis: genesisOrganisation, apply: applyOrganisation,
		kind: organisationKind, enact: enactOrganisation,
	}),
	ledger.OpOrganisationChange: handle(row[*ledger.OrganisationChange]{
		validate: validateOrganisationChange, apply: applyOrganisationChange,
		kind: organisationChangeKind, enact: enactOrganisationChange,
	}),
	ledger.OpNamespace: handle(row[*ledger.Namespace]{
		genesis: genesisNamespace, apply: applyNamespace,
		kind: namespaceKind, enact: enactNamespace,
	}),
	ledger.OpNamespaceChange: handle(row[*ledger.NamespaceChange]{
		kind: namespaceChangeKind, enact: enactNamespaceChange,
	}),
	ledger.OpLineKey: handle(row[*ledger.LineKey]{
		genesis: genesisLineKey, validate: validateLineKey, apply: applyLineKey,
	}),
	ledger.OpCA: handle(row[*ledger.CA]{
		validate: validateCA, apply: applyCA,
	}),

	// Governance.
	ledger.OpPropose: handle(row[*ledger.Propose]{
		validate: validatePropose, apply: applyPropose,
	}),
	ledger.OpVote: handle(row[*ledger.Vote]{
		validate: validateVote, apply: applyVote,
	}),
	ledger.OpWithdraw: handle(row[*ledger.Withdraw]{
		validate: validateWithdraw, apply: applyWithdraw,
		kind: withdrawKind, enact: enactWithdraw,
	}),
	ledger.OpParameters: handle(row[*ledger.Parameters]{
		kind: parametersKind, enact: enactParameters,
	}),
	ledger.OpRule: handle(row[*ledger.RuleChange]{
		kind: ruleKind, enact: enactRule,
	}),
	ledger.OpMemberSet: handle(row[*ledger.MemberSetChange]{
		kind: memberSetKind, enact: enactMemberSet,
	}),
	ledger.OpReady: handle(row[*ledger.Ready]{
		validate: validateReady, apply: applyReady,
	}),
	ledger.OpCrashStatement: handle(row[*ledger.CrashStatement]{
		validate: validateCrashStatement, apply: applyCrashStatement,
	}),
	ledger.OpRelease: handle(row[*ledger.Release]{
		kind: releaseKind, enact: enactRelease,
	}),

	// Contracts, and the devices that a private channel imports for them.
	ledger.OpSource: handle(row[*ledger.Source]{
		genesis: genesisSource, validate: validateSource, apply: applySource,
	}),
	ledger.OpDeploy: handle(row[*ledger.Deploy]{
		genesis: genesisDeploy, apply: applyDeploy,
		kind: deployKind, enact: enactDeploy,
	}),
	ledger.OpCall: handle(row[*ledger.Call]{
		validate: validateCall, apply: applyCall,
	}),
	ledger.OpAppoint: handle(row[*ledger.Appoint]{
		validate: validateAppoint, apply: applyAppoint,
	}),
	ledger.OpCallRight: handle(row[*ledger.CallRightChange]{
		validate: validateCallRight, apply: applyCallRight,
	}),
	ledger.OpImport: handle(row[any]{
		validate: validateCrossing, apply: applyCrossing,
	}),
	ledger.OpRelay: handle(row[any]{
		validate: validateCrossing, apply: applyCrossing,
	}),
}

// A handler is a row whose functions take any result of [ledger.ParseBody].
type handler struct {
	row[any]
	arguments reflect.Type // the type that the functions expect
}

// handle converts a row to a handler. A function that the row lacks stays nil.
func handle[A any](r row[A]) *handler {
	h := &handler{row[any]{setsStatus: r.setsStatus, publishes: r.publishes}, reflect.TypeFor[A]()}
	if r.validate != nil {
		h.validate = func(val *validator, op *operation, a any) (*outcome, error) { return r.validate(val, op, a.(A)) }
	}
	if r.genesis != nil {
		h.genesis = func(g *genesis, op *operation, a any) (*reason.Error, error) { return r.genesis(g, op, a.(A)) }
	}
	if r.apply != nil {
		h.apply = func(f *applier, op *operation, a any) error { return r.apply(f, op, a.(A)) }
	}
	if r.kind != nil {
		h.kind = func(s *State, a any) kind { return r.kind(s, a.(A)) }
	}
	if r.enact != nil {
		h.enact = func(e *enactment, a any) (*reason.Error, error) { return r.enact(e, a.(A)) }
	}
	return h
}
