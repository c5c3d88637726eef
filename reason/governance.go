package reason

// Governance (300-339).
var (
	NotAMember = code(300, "not-a-member",
		"Proposals and votes must be signed by a current member's governance key.")
	UnknownProposal = code(301, "unknown-proposal",
		"There is no proposal at this log index.")
	ProposalDecided = code(302, "proposal-decided",
		"The proposal is no longer open. See quorate gov show.")
	ProposalExpired = code(303, "proposal-expired",
		"The proposal expired before enough members had voted; make a new one.")
	ProposalDiffers = code(304, "proposal-differs",
		"The vote's digest does not match the proposal at this log index. Review the proposal again.")
	TooManyProposals = code(305, "too-many-proposals",
		"Too many proposals are open. Decide or withdraw some.")
	NotProposable = code(306, "not-proposable",
		"Members cannot vote on this operation.")
	DelayTooShort = code(307, "delay-too-short",
		"A proposal that grants privileges needs a longer activation delay. Increase --delay.")
	DelayNotAllowed = code(308, "delay-not-allowed",
		"A proposal that removes privileges takes effect immediately. Propose it separately, without --delay.")
	NotTheProposer = code(309, "not-the-proposer",
		"Only the member that made a proposal can withdraw it.")
	ProposalTooFar = code(310, "proposal-expiry-too-far",
		"A proposal must expire within the next 90 days.")
	VoteUnchanged = code(311, "vote-unchanged",
		"These members have already cast this vote.")
	AlreadyBulkRevoked = code(312, "already-bulk-revoked",
		"An earlier bulk revocation already covers everything that this one would revoke.")
	Countersignature = code(313, "countersignature-needed",
		"The line key or CA was bulk-revoked. Its owner's admins must countersign new publications.")
	TooManyBulkRevocations = code(314, "too-many-bulk-revocations",
		"The target has reached its limit of bulk revocations. Suspend the organisation instead.")
	ByVoteOnly = code(315, "by-vote-only",
		"This change requires the members' vote. An organisation's admins can change only its admin keys.")
	LaterDecision = code(316, "later-decision",
		"The members have approved a proposal that the candidate has not accepted. Run quorate join again to see it.")
	Unconfirmed = code(317, "unconfirmed",
		"Too few members have just confirmed that they can dial the candidate and that it has caught up.")
	MemberJoining = code(318, "member-joining",
		"Another organisation is becoming a member, and members join one at a time. Try again once it has joined, or withdraw its admission.")
	ApprovedInAdvance = code(319, "approved-in-advance",
		"The member has signed this replacement of its governance key, so only the other members vote on it. To stop it, ask one of them to reject it.")
	RegistrationForm = code(320, "registration-form",
		"A field of the registration is missing, too long, or contradicts another.")
	NameTaken = code(321, "name-taken",
		"An organisation has this short name already.")
	RecordTaken = code(322, "record-taken",
		"This record id already exists. Use a new nonce.")
	KeyTaken = code(323, "key-taken",
		"This key is already in use on the ledger. Generate a separate key.")
	NamespaceOverlap = code(324, "namespace-overlap",
		"Another organisation owns a part of this namespace, or one that contains it.")
	NamespaceReserved = code(325, "namespace-reserved",
		"Nobody can own this namespace.")
	UnknownOrganisation = code(326, "unknown-organisation",
		"No organisation has this id.")
	UnknownNamespace = code(327, "unknown-namespace",
		"The organisation has no active namespace with this id.")
	LineKeyPossession = code(328, "line-key-possession",
		"The new line key did not sign its own registration, or its signature does not verify.")
	UnknownProfile = code(329, "unknown-profile",
		"There is no profile with this number.")
	RuleVersionStep = code(330, "protocol-version-step",
		"The protocol version can only increase by one.")
	OrganisationEnded = code(331, "organisation-ended",
		"The organisation has been closed permanently.")
	MemberRole = code(332, "member-role",
		"The organisation is a member. Remove it from the member set first.")
	UnknownLineKey = code(333, "unknown-line-key",
		"No line key has this id.")
	AdminKeyPossession = code(337, "admin-key-possession",
		"A new admin key did not sign its own registration, or its signature does not verify.")
	NothingChanges = code(338, "nothing-changes",
		"The record already has these values.")
	TooManyKeys = code(339, "too-many-keys",
		"The organisation has reached its limit of line and admin keys, including retired ones. More require a vote.")
)

// Member sets (340-349).
var (
	MemberSetNotNext = code(340, "member-set-not-next",
		"The member set is not the successor of the current one. Create it again from the current set.")
	MemberSetStep = code(341, "member-set-step",
		"A new member set can add, remove, replace or rekey only one member.")
	MemberSetQuorum = code(342, "member-set-quorum",
		"The quorum must be more than two thirds of the members, and at most all of them.")
	MemberReused = code(343, "member-reused",
		"A member's number and name cannot be reused.")
	MemberKeyReused = code(344, "member-key-reused",
		"A key in the member set has had another purpose or owner. Generate a new one.")
	MemberUnregistered = code(345, "member-unregistered",
		"A member must be registered as an organisation with the same name and the member role.")
	MemberSetSignatures = code(346, "member-set-signatures",
		"The member set is not signed by a quorum of the old and of the new set, or a signature does not verify.")
	MemberConsent = code(347, "member-consent",
		"The new or rekeyed member has not signed the member set.")
	NoAdmission = code(348, "no-admission",
		"The candidate is not admitted yet, or its admission has ended.")
	MemberSetUnknown = code(349, "member-set-unknown",
		"No signed chain leads from the trusted member set to this one.")
)

// Admission rules (350-359).
var (
	RuleRefused = code(350, "rule-refused",
		"An admission rule rejected this certificate. Run quorate gov rule explain for its message.")
	RuleNotCompiled = code(351, "rule-not-compiled",
		"The rule does not compile. Run quorate gov rule check for the position of the error.")
	RuleWorkLimit = code(352, "rule-work-limit",
		"The rule exceeded its work limit, which rejects the certificate. Simplify the rule.")
	RuleSizeLimit = code(353, "rule-size-limit",
		"The rule exceeded its memory limit, which rejects the certificate. Simplify the rule.")
	RuleResult = code(354, "rule-result",
		"The rule must return True or a message. Any other result rejects the certificate.")
	RuleFailed = code(355, "rule-failed",
		"The rule raised an error, which rejects the certificate. Run quorate gov rule try to find it.")
	RuleDiffers = code(356, "rule-differs",
		"The active rule is not the one that the proposal replaces. Review it and propose again.")
	RuleScope = code(357, "rule-scope",
		"The rule names a profile or an organisation that does not exist.")
	TooManyRules = code(358, "too-many-rules",
		"The channel has reached its limit of rules. Remove one first.")
	RuleRefusesAll = code(359, "rule-refuses-all",
		"The rule would have rejected every recent publication. Pass --refuse-all if you intend this.")
)

// Channels (360-369).
var (
	OtherMain = code(367, "other-main",
		"The channel does not import devices from the main channel and the members that your trust policy names.")
	MainProof = code(368, "main-proof",
		"The proof does not verify under the members of the main channel that this channel knows.")
	MainProofOld = code(369, "main-proof-old",
		"The proof from the main channel is too old, or this channel already has a newer one.")
)

// Recovery from a dishonest leader or a crashing block (380-389).
var (
	BadVote = code(380, "bad-vote",
		"The vote or quorum certificate is malformed, or is not from this channel's members.")
	BadSeal = code(381, "bad-seal",
		"The seal is malformed, or is not from a member of this channel.")
	BadOpening = code(382, "bad-opening",
		"The new log's opening does not match a quorum's seals of the previous log.")
	Crashed = code(383, "crashed",
		"The transaction crashed the members' nodes, and a quorum of members refused it.")
	Quarantined = code(384, "quarantined",
		"An earlier transaction of this key or organisation crashed the members' nodes. Ask the members to vote on its release.")
	BadStatement = code(385, "bad-statement",
		"The statement does not match a block at which the members have halted.")
)

// Misbehaviour of members (390-399).
var (
	BadEvidence = code(390, "bad-evidence",
		"The evidence of contradicting signatures is malformed.")
	EvidenceOfNobody = code(391, "evidence-of-nobody",
		"The two signatures are not by the same key of a current or former member.")
	EvidenceProvesNothing = code(392, "evidence-proves-nothing",
		"The two signatures do not contradict each other.")
)

// Web console (1400-1419).
var (
	ConsoleOff = code(1400, "console-off",
		"This node's console is turned off. Use another node, or remove no_console from this node's configuration.")
	IndexUnavailable = code(1401, "index-unavailable",
		"The console's index is not available yet. Try again in a moment.")
	BadFilter = code(1402, "bad-filter",
		"A filter of the list has an invalid value.")
	BadSearch = code(1403, "bad-search",
		"The search text is not a serial, DNS name, DID, log index or certificate.")
	SearchPrivateKey = code(1404, "search-private-key",
		"The search text contains a private key. Paste only the certificate.")
)

// Offer files (1420-1439).
var (
	OfferUnsupported = code(1420, "offer-unsupported",
		"The offer contains an operation that this command cannot show, so it cannot be signed.")
	OfferIncomplete = code(1421, "offer-incomplete",
		"Every key that the offer names must sign it with quorate sign before it is submitted.")
	OfferTooEarly = code(1422, "offer-too-early",
		"The ledger accepts an offer only in the last 24 hours before it expires.")
	OfferMixed = code(1423, "offer-mixed",
		"The offer mixes different changes, so one could hide among the others. Write an offer for each.")
)

// Backups of a node, and lost quorums (1640-1659).
var (
	BadCopy = code(1640, "bad-copy",
		"The backup or copy of the log is damaged, or no quorum of this channel's members has signed it.")
	StaleCopy = code(1641, "stale-copy",
		"Another source proves a later position of the log. Plan the recovery again with that source.")
	BadApproval = code(1642, "bad-approval",
		"The recovery plan is not signed by a quorum of governance keys, or does not fit this channel or this member's data.")
)

// Readers of private channels (1780-1799).
var (
	ReaderCredential = code(1780, "reader-credential",
		"The channel is private, and the request has no valid credential for it; pass --reader KEY.")
	NotAReader = code(1781, "not-a-reader",
		"The private channel does not list this key as a reader.")
)
