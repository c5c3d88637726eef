package reason

// Outcomes that are not refusals (0-2).
var (
	Accepted = code(0, "accepted",
		"The operation was accepted and is on the log.")
	AlreadyPublished = code(1, "already-published",
		"The same owner has already published this certificate. The earlier receipt remains valid.")
	NotApplied = code(2, "not-applied",
		"Another operation of this all-or-nothing transaction was refused, so this one was undone.")
)

// Transactions and blocks (10-99).
var (
	Malformed = code(10, "malformed",
		"The data is not a transaction in canonical encoding.")
	TooLarge = code(11, "too-large",
		"The submission exceeds a size limit. Split it into smaller transactions.")
	WrongChannel = code(12, "wrong-channel",
		"The transaction names another channel.")
	Expired = code(13, "transaction-expired",
		"The transaction has expired. Sign it again.")
	ExpiryTooFar = code(14, "expiry-too-far",
		"The expiry is more than 24 hours after the block's time.")
	BadSignature = code(15, "bad-signature",
		"A signature of the transaction does not verify.")
	NotAuthenticated = code(16, "not-authenticated",
		"A signing key is not registered and belongs to no published certificate. Register it first.")
	Replayed = code(17, "replayed",
		"This transaction is already on the log. Its recorded result applies.")
	BodyMismatch = code(18, "body-mismatch",
		"The operation bodies do not match the digests that were signed.")
	BadBody = code(19, "bad-body",
		"The operation's body cannot be decoded.")
	UnknownOperation = code(20, "unknown-operation",
		"This operation number is not known.")
	Reserved = code(21, "reserved",
		"This form is reserved and not accepted.")
	WrongSigners = code(22, "wrong-signers",
		"The operation requires different signers.")
	NotACertificate = code(23, "not-a-certificate",
		"The data sent as a certificate is not one DER certificate. The node did not store or forward it.")
	WeightExceeded = code(24, "weight-exceeded",
		"The signatures of the operations weigh more than the transaction declares. Declare their whole weight.")
)

// Ownership, uniqueness and authority (200-259).
var (
	NotAPublisher = code(200, "not-a-publisher",
		"The signer is not a line key with the right to publish.")
	LineKeyNotActive = code(201, "line-key-not-active",
		"The line key is outside its validity period.")
	OrganisationState = code(202, "organisation-not-active",
		"The signer's organisation is not active.")
	ProfileNotGranted = code(203, "profile-not-granted",
		"The organisation or its line key may not publish this profile. See quorate org key list, or choose another --profile.")
	SerialNotOwned = code(204, "serial-not-owned",
		"The line key's namespaces do not establish ownership of this device serial. See quorate org key list.")
	SerialOutOfRange = code(205, "serial-out-of-range",
		"The device serial is outside the ranges granted to this line key.")
	NameNotOwned = code(206, "name-not-owned",
		"The line key's namespaces do not cover the DNS names, or more than eight are needed. See quorate org key list.")
	QuotaDay = code(207, "quota-day",
		"The daily quota is used up, or is 0. See quorate org list and org key list. Raise it with quorate org update, or wait until 00:00 UTC if it is not 0.")
	QuotaTotal = code(208, "quota-total",
		"The total quota is used up, or is 0. See quorate org list and org key list. Raise it with quorate org update.")
	LegacyKeyNotGranted = code(209, "legacy-key-not-granted",
		"RSA 2048 keys require the organisation's legacy_rsa grant.")
	KeyOfAnotherOwner = code(210, "key-of-another-owner",
		"This public key is already published by another organisation.")
	KeyOfAnotherDevice = code(211, "key-of-another-device",
		"This public key is already published for another device.")
	KeyBlocklisted = code(212, "key-blocklisted",
		"This public key was revoked and is permanently blocklisted.")
	KeySuspended = code(213, "key-suspended",
		"A certificate for this key is suspended. Resume or revoke it first.")
	DeviceHasAnotherKey = code(214, "device-has-another-key",
		"This device is already published with another key. Use quorate device rekey or quorate batch rework to change it.")
	SignatureDiffers = code(215, "signature-differs",
		"The same certificate content is published with a different signature. Submit the published certificate.")
	TooManyCertificates = code(216, "too-many-certificates",
		"This key has reached its limit of certificates.")
	CertIDTaken = code(217, "cert-id-taken",
		"A published certificate has the same issuer name, key and serial number. Use a new serial number.")
	KeyOfTheConsortium = code(218, "key-of-the-consortium",
		"This key is registered to a member or an organisation. Generate a separate key.")
	InstanceOfAnother = code(219, "instance-of-another-owner",
		"Another organisation has published this instance id. Choose a new one.")
	UnknownTarget = code(220, "unknown-target",
		"No published certificate has this key.")
	TargetMismatch = code(221, "target-mismatch",
		"The log entry is not a certificate for the given key.")
	NotAuthorised = code(222, "not-authorised",
		"The signers are not authorised for this action, or too few have signed.")
	ScopeUnavailable = code(223, "scope-unavailable",
		"This scope is not available for this operation.")
	BadReason = code(224, "bad-reason",
		"This revocation reason is not allowed for this action, scope or signer.")
	AlreadyRevoked = code(225, "already-revoked",
		"The target is already revoked, and this reason does not replace the earlier one.")
	AlreadySuspended = code(226, "already-suspended",
		"An equal or higher authority has already suspended the target.")
	NotSuspended = code(227, "not-suspended",
		"The target is not suspended.")
	HigherAuthority = code(228, "higher-authority",
		"A higher authority suspended the target. Others can revoke it only for key compromise.")
	NotRecent = code(229, "not-recent",
		"A line key may suspend only what it published in the last 7 days.")
	StateChanged = code(230, "state-changed",
		"The status changed after the request was prepared. Check it and try again.")
	SuspendQuota = code(231, "suspend-quota",
		"The line key has reached its daily limit of suspensions. Retry after 00:00 UTC.")
	HardwareTypeNotOwned = code(232, "hardware-type-not-owned",
		"The line key's namespaces do not cover the hwType of the hardwareModuleName.")
	InstanceHasAnotherName = code(233, "instance-has-another-name",
		"The certificate lacks the DNS name that is bound to this instance id. Keep that name, or choose a new id.")
	TargetPublished = code(234, "target-published",
		"The organisation has published or uses this key or certificate, so it takes no status in advance. Revoke or suspend the published certificate instead.")
	StatusInAdvance = code(235, "status-in-advance",
		"The organisation has revoked or suspended this key or certificate in advance. Use another key.")
	KeyStopped = code(236, "key-stopped",
		"All certificates of this device's key are revoked. To bring the device back, its owner's admins must countersign a new certificate, or rekey or rework the device.")
	NotGenesis = code(240, "not-genesis",
		"This operation is accepted only in the genesis block or in a proposal.")
	BadGenesis = code(241, "bad-genesis",
		"The genesis block is incomplete or inconsistent.")
	IssuerNotRegistered = code(242, "issuer-not-registered",
		"The issuing CA certificate is not registered.")
	IssuerName = code(243, "issuer-name",
		"The certificate's issuer differs from the CA certificate's subject.")
	AuthorityKeyID = code(244, "authority-key-identifier",
		"The certificate's authorityKeyIdentifier differs from the CA's subjectKeyIdentifier.")
	IssuerSignature = code(245, "issuer-signature",
		"The certificate's signature does not verify with the CA's key.")
	CANotActive = code(246, "ca-not-active",
		"The CA certificate is outside its validity period.")
	IssuerIsSubject = code(247, "issuer-is-subject",
		"A certificate from a CA must have a subject that differs from its issuer.")
	HeldBack = code(253, "held-back",
		"The uploader left this certificate out when it submitted the batch.")
	ReworkNotApproved = code(254, "rework-not-approved",
		"No current approval of a rework batch covers this certificate. The admins approve with quorate batch rework.")
)

// Device lifecycle (260-279).
var (
	NotTheHolder = code(261, "not-the-holder",
		"The required number of the holder's admins must sign.")
	RecipientNotSigned = code(262, "recipient-not-signed",
		"The required number of the receiving organisation's admins must sign.")
	LifecycleChanged = code(263, "lifecycle-changed",
		"The device changed after the request was prepared. Check its history and try again.")
	AlreadyHolder = code(264, "already-holder",
		"The receiving organisation already holds the device.")
	TransferToOwner = code(265, "transfer-to-owner",
		"Use quorate device return to give a device back to its owner.")
	NotInCustody = code(266, "not-in-custody",
		"The owner already holds the device.")
	AlreadyActivated = code(267, "already-activated",
		"The device is already activated. If the activation is suspended, resume it.")
	PossessionProof = code(268, "possession-proof",
		"The proof of possession does not match this key, channel, operation, organisation and device state.")
	NotAnOperator = code(269, "not-an-operator",
		"Only an organisation with the operator role can activate devices.")
	DeviceRetired = code(270, "device-retired",
		"The device is retired. It cannot change, and its serial cannot be reused.")
	KeySuperseded = code(271, "key-superseded",
		"A rekey replaced this key. Use the device's current key.")
	NoValidCertificate = code(272, "no-valid-certificate",
		"A device needs a good certificate to be transferred or activated.")
	KeyPublishedBefore = code(273, "key-published-before",
		"A rekey requires a key that has never been published.")
	RekeyOfAnotherDevice = code(274, "rekey-of-another-device",
		"The new certificate and the old key belong to different devices.")
	EvidenceMissing = code(275, "evidence-missing",
		"A rekey without the old key's signature must name the owner's evidence.")
	OwnerAlone = code(276, "owner-alone",
		"The old key is blocklisted. Only the owner's admins can rekey the device.")
	NotActivated = code(277, "not-activated",
		"The device is not activated.")
	OwnerNotSigned = code(278, "owner-not-signed",
		"The owner's admins must also sign, because retirement revokes the device's certificates.")
	ReworkUnproven = code(279, "rework-unproven",
		"Another organisation holds the device, and a CA-issued certificate does not prove its new key. Have the device returned, or use quorate device rekey.")
)

// Service keys and operator certificates (280-299).
var (
	RightMissing = code(280, "right-missing",
		"The service key lacks the right for this operation. See quorate org key list.")
	ServiceKeyRevoked = code(281, "service-key-revoked",
		"The service key is revoked. The organisation's admins can register a new one.")
	ActivationRevoked = code(282, "activation-revoked",
		"The operator's admins or the consortium revoked the operator's activation of this device.")
	ActivationSuspended = code(283, "activation-suspended",
		"The operator's activation of this device is suspended.")
	NotTheIssuer = code(284, "not-the-issuer",
		"An operator certificate must be submitted by a service key of the operator that registered the CA.")
	NotTheDevice = code(285, "not-the-device",
		"The subject's serialNumber must be the device's serial, and must be absent if the certificate is not for a device.")
	IdentitySuspended = code(286, "identity-suspended",
		"The device or its activation is suspended. Resume that, and its operator certificates resume with it.")
	ForeignDevice = code(287, "foreign-device",
		"The device's vendor took no part in its publication, so it cannot be transferred or rekeyed. Its next operator enrols it again.")
	ActivationIndependent = code(294, "activation-independent",
		"The operator activated this device independently of its vendor. The operator's admins must sign too, or first end the activation.")
)

// HTTP API (500-599).
var (
	Busy = code(500, "busy",
		"The node is overloaded or has no leader. Send the same request again after Retry-After. A transaction may still become final until it expires.")
	NotFound = code(501, "not-found",
		"There is nothing at this address.")
	BadRequest = code(502, "bad-request",
		"The request is malformed.")
	MethodNotAllowed = code(503, "method-not-allowed",
		"This URL does not support the HTTP method.")
	Internal = code(504, "internal",
		"The node had an internal error. See its log.")
	Stopping = code(505, "stopping",
		"The node is stopping. Send the request to another node.")
	UnknownChannel = code(506, "unknown-channel",
		"This node serves no channel of that name.")
	Timeout = code(507, "timeout",
		"The request timed out before the ledger decided. It is safe to send it again.")
	RateLimited = code(508, "rate-limited",
		"This key or address sent too many requests. Retry later.")
	Diverged = code(509, "diverged",
		"This node's log diverged from the quorum's. It serves only earlier, final data.")
	Starting = code(510, "starting",
		"The node is starting; see its /readyz. Use another node, or retry after Retry-After.")
	DelegationForm = code(511, "delegation-form",
		"An OCSP responder certificate needs OCSPSigning and id-pkix-ocsp-nocheck, and must not be a CA certificate.")
	DelegationKey = code(512, "delegation-key",
		"The responder certificate does not contain this member's responder key.")
	DelegationIssuer = code(513, "delegation-issuer",
		"No CA that is registered on this channel issued the responder certificate.")
	DelegationNotNow = code(514, "delegation-not-now",
		"The responder certificate is not valid now, by this node's clock.")
	DelegationTooLong = code(515, "delegation-too-long",
		"The responder certificate is valid for more than 14 days. It cannot be revoked, so issue a shorter one.")
	DelegationEndsSooner = code(516, "delegation-ends-sooner",
		"This node has a responder certificate from the same CA that expires later.")
	AllowanceUsed = code(520, "allowance-used",
		"The signer's daily allowance in bytes is used up, or the signer is a revoked device. See quorate org list. Wait until the allowance recovers, or raise it with quorate org update --allowance-mib.")
	Halted = code(530, "halted",
		"This node crashed twice in one block, and has halted. See its /readyz, or use another node.")
	Uniting = code(531, "uniting",
		"The organisation is uniting with another ledger, so this one takes no more transactions. Send them to the new ledger.")
	PostQuantumBehind = code(580, "post-quantum-behind",
		"This node has no checkpoint that a quorum has cosigned with ML-DSA. Retry, or use another node.")
)
