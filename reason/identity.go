package reason

// DID resolution (800-819).
var (
	InvalidDID = code(800, "invalid-did",
		"The DID does not have the syntax of did:quorate.")
	InvalidDIDURL = code(801, "invalid-did-url",
		"The DID URL is malformed.")
	InvalidDIDOptions = code(802, "invalid-did-options",
		"A resolution option has an invalid value.")
	DIDNotFound = code(803, "did-not-found",
		"The node knows no such DID, version or fragment.")
	DIDMediaTypeNotSupported = code(804, "did-media-type-not-supported",
		"The resolver offers none of the accepted media types.")
	DIDMethodNotSupported = code(805, "did-method-not-supported",
		"The resolver supports only did:quorate.")
	DIDFeatureNotSupported = code(806, "did-feature-not-supported",
		"The resolver does not support this option.")
	DIDNotProved = code(807, "did-not-proved",
		"The DID document does not follow from the proofs that came with it.")
)

// Persons and logins (820-859).
var (
	BadPersonSignature = code(820, "bad-person-signature",
		"The signature of a card or passkey does not match the message.")
	ApprovalMismatch = code(821, "approval-mismatch",
		"The person approved another login or another consent.")
	ApprovalExpired = code(822, "approval-expired",
		"The approval has expired. Start the login again.")
	KeyNotCommitted = code(823, "key-not-committed",
		"The key is not part of the person's commitment on the ledger.")
	NotThePinnedPerson = code(824, "not-the-pinned-person",
		"The login proof names another DID than the one that the app pinned.")
	KeyChangeUnsigned = code(825, "key-change-unsigned",
		"The person signed with a new key that no pinned key has endorsed.")
	ConsentNotCurrent = code(826, "consent-not-current",
		"The consent is unknown, altered, withdrawn or expired.")
	BadLoginProof = code(827, "bad-login-proof",
		"The login proof is malformed or too large.")
	BadPersonData = code(830, "bad-person-data",
		"A value in the person's data is malformed.")
	UnknownPerson = code(831, "unknown-person",
		"No such person is enrolled, or the person has been erased.")
	PersonSuspended = code(832, "person-suspended",
		"The operator has suspended the person.")
	PhoneTaken = code(833, "phone-taken",
		"Somebody is already enrolled under this ID or number.")
	PersonKeyTaken = code(834, "person-key-taken",
		"The key is already in use as a login key or a pseudonym.")
	UnknownPersonKey = code(835, "unknown-person-key",
		"The key does not belong to the person.")
	PersonKeyLimit = code(836, "person-key-limit",
		"A person has at most eight keys, and a key cannot remove itself.")
	KeyCoolingOff = code(837, "key-cooling-off",
		"Use another key, or wait until this key's cooling-off period ends.")
	RecordMismatch = code(838, "record-mismatch",
		"The operator's record of the person does not match the commitment on the ledger.")
	PersonChanged = code(839, "person-changed",
		"Another request changed the person at the same time. Try again.")
	PseudonymExists = code(840, "pseudonym-exists",
		"The person has another pseudonym in this contract. Withdraw it first.")
	UnknownApp = code(841, "unknown-app",
		"No app with this id is registered on the ledger.")
	BadGroup = code(849, "bad-group",
		"A group's name is malformed, or a person would be in too many groups.")
	RegistryStale = code(850, "registry-stale",
		"The service's verified copy of the ledger is too old, because no node is reachable.")
	WithdrawalPending = code(851, "withdrawal-pending",
		"The change is in effect at the operator but not yet on the ledger. The service keeps retrying.")
)

// OpenID Connect (860-899).
var (
	LoginNotPending = code(860, "login-not-pending",
		"The login request is unknown or has been answered already.")
	LoginExpired = code(861, "login-expired",
		"The login request has expired. Start the login again.")
	WrongMatchingCode = code(862, "wrong-matching-code",
		"The code differs from the one in the browser, so the login was cancelled.")
	WrongPerson = code(863, "wrong-person",
		"The login request was sent to another person.")
	WrongBrowser = code(864, "wrong-browser",
		"Only the browser that began a login can continue it.")
	LoginFlood = code(865, "login-flood",
		"The phone number has too many unapproved login requests. Wait ten minutes, or use a QR code or passkey.")
	LoginEnded = code(866, "login-ended",
		"The login has expired, or its consent, key or person is no longer valid.")
	BadApp = code(867, "bad-app",
		"The app's name, redirect URIs or keys are not acceptable.")
	UntrustedOperator = code(868, "untrusted-operator",
		"The ledger does not support a message from another operator.")
	HomeUnavailable = code(869, "home-unavailable",
		"The person's home operator does not answer.")
	AddressFlood = code(875, "address-flood",
		"Too many unapproved logins have come from this network address. Wait ten minutes, or use another network.")
	AppUnproved = code(876, "app-unproved",
		"The app's site does not list the app in /.well-known/quorate-app.")
	NotAdmitted = code(879, "not-admitted",
		"The app does not admit the person's operator, or requires a group that they lack.")
	BadOAuthRequest = code(886, "bad-oauth-request",
		"The app's request has a missing, malformed or unsupported parameter.")
	BadAppCredentials = code(887, "bad-app-credentials",
		"The app is unknown, failed to authenticate, or may not make this request.")
	BadGrant = code(888, "bad-grant",
		"The code or token is unknown, expired or used, or does not match the request. Start a new login.")
	RefreshTokenReused = code(889, "refresh-token-reused",
		"The refresh token was already replaced, so all tokens of its login are revoked. Start a new login.")
	ApprovalRequired = code(890, "approval-required",
		"The person must approve this login, but the app sent prompt=none. Repeat the request without it.")
	LoginDenied = code(891, "login-denied",
		"The person did not approve the login.")
	LoginTooWeak = code(892, "login-too-weak",
		"The login does not have the authentication level (acr) that the app demands.")
	BadLogout = code(893, "bad-logout",
		"The logout request has an invalid ID token or an unregistered post-logout redirect URI.")
)

// Number porting and lawful disclosure (1500-1549).
var (
	PortingNotSigned = code(1500, "porting-not-signed",
		"None of the person's cards has signed the porting request.")
	PortingOutdated = code(1501, "porting-outdated",
		"The porting request has expired, or the person's keys or operator have changed. The person must sign a new one.")
	PortingElsewhere = code(1502, "porting-elsewhere",
		"The porting request names another operator.")
	UnknownDisclosure = code(1520, "unknown-disclosure",
		"The ledger has no disclosure request with this id.")
	DisclosureMismatch = code(1521, "disclosure-mismatch",
		"The request file, the person or the result does not match the disclosure request on the ledger.")
	DisclosureNotApproved = code(1522, "disclosure-not-approved",
		"The admins of an operator have not approved the disclosure request.")
	DisclosureExpired = code(1523, "disclosure-expired",
		"The disclosure request has expired. The regulator must file a new one.")
	UnknownSubject = code(1524, "unknown-subject",
		"No person has this sub at the app, or the person has been erased.")
)

// Credentials (1550-1579).
var (
	BadPresentation = code(1550, "bad-presentation",
		"The presentation is malformed, or its issuer did not sign it.")
	BadDisclosure = code(1551, "bad-disclosure",
		"A disclosed claim is malformed, or is not one that the issuer signed.")
	BadKeyBinding = code(1552, "bad-key-binding",
		"The holder's key did not sign this presentation for this verifier in the last five minutes.")
	NonceNotPending = code(1553, "nonce-not-pending",
		"The nonce is used, expired or from another verifier. Give the person a new challenge.")
	CredentialExpired = code(1554, "credential-expired",
		"The credential has expired or is not valid yet.")
	CredentialRevoked = code(1555, "credential-revoked",
		"The operator has revoked the credential.")
	UnknownIssuer = code(1556, "unknown-issuer",
		"The verifier has no proof of the issuer's key. Run `quorate app credential fetch`.")
	BadStatusList = code(1557, "bad-status-list",
		"The status list is malformed, or is not the one that the ledger names.")
	ClaimNotShown = code(1558, "claim-not-shown",
		"The presentation does not disclose a required claim with the required value.")
	BadCredentialRequest = code(1559, "bad-credential-request",
		"The keys or claims in a request for credentials are not acceptable.")
	StatusListFull = code(1560, "status-list-full",
		"The status list has too few free entries. Raise `list_size` in the service's settings.")
	NoCredential = code(1561, "no-credential",
		"The wallet has no unused, valid credential with these claims. Ask the operator for a new batch.")
)

// Fraud warnings (1580-1599).
var (
	BadMatchRequest = code(1580, "bad-match-request",
		"A number, a blocklist entry or a blinded element is not valid.")
	NotMatching = code(1581, "not-matching",
		"Both operators must be active and must have run `quorate person match join`.")
	MatchQuota = code(1582, "match-quota",
		"The other operator's daily quota is used up. Retry after 00:00 UTC, or ask it for a higher quota.")
	MatchKeyRotated = code(1583, "match-key-rotated",
		"The other operator has replaced its key. Repeat the check.")
	BadMatchAnswer = code(1584, "bad-match-answer",
		"The other operator sent a malformed list or answer.")
)

// Phone numbers and subscriber records (1700-1719).
var (
	NumberNotHeld = code(1700, "number-not-held",
		"The number is not in the operator's ranges, or it has been ported to another operator.")
	BadNumberStatement = code(1701, "bad-number-statement",
		"The statement about a ported number is malformed, expired, replaced, or not signed by the range's holder.")
	OutdatedEvent = code(1702, "outdated-event",
		"The event happened before the present subscriber got the number, so it concerns a former owner.")
	ErasurePending = code(1703, "erasure-pending",
		"The person is about to be erased. Cancel the erasure first.")
)

// Phones and SIM cards (1720-1739).
var (
	CalloutFailed = code(1720, "callout-failed",
		"The operator's SIM platform or entitlement server gave no usable answer in time.")
	BadOperatorToken = code(1721, "bad-operator-token",
		"The operator token is unknown, expired or used, or belongs to another app.")
	BadOnboardingLink = code(1722, "bad-onboarding-link",
		"A link works for ten minutes in one browser, and only for an account that has nothing but its number.")
	WebhookQueueFull = code(1723, "webhook-queue-full",
		"Too many events wait for the operator's webhook. Check it with quorate serve webhook list.")
	CardUnreachable = code(1730, "card-unreachable",
		"The card's IoT SAFE applet does not answer. Check the card's name, and give the applet's id with ?aid=HEX.")
	CardHasNoKey = code(1731, "card-has-no-key",
		"The card has no key with this id yet. Generate one with quorate person enrol or quorate device new.")
	CardKeyUnusable = code(1732, "card-key-unusable",
		"The card does not sign with this key, and Quorate never replaces one. Ask the card's issuer for the id of a P-256 signing key, and give it with ?key=HEX.")
)
