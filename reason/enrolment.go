package reason

// Enrolment (600-659).
var (
	RequestMalformed = code(600, "request-malformed",
		"The request does not follow its protocol.")
	RequestTooLarge = code(601, "request-too-large",
		"The request exceeds the service's size limit.")
	RequestReplayed = code(602, "request-replayed",
		"The service has seen this request before, or it is too old. Send a new one.")
	ClientUnauthenticated = code(603, "client-unauthenticated",
		"The request has no valid signature, certificate or credential.")
	BadProofOfPossession = code(604, "bad-proof-of-possession",
		"The request is not signed by the key that it asks to certify.")
	KeyNotAccepted = code(605, "key-not-accepted",
		"The CA does not certify keys of this type or size.")
	ClientNotPublished = code(606, "client-not-published",
		"The client's certificate or key is not published on the ledger.")
	ClientRevoked = code(607, "client-revoked",
		"The client's certificate or device is revoked.")
	ClientSuspended = code(608, "client-suspended",
		"The client's certificate or device is suspended.")
	ClientExpired = code(609, "client-expired",
		"The client's certificate is expired or not valid yet.")
	DeviceNotHeld = code(610, "device-not-held",
		"This operator does not hold the device. Transfer the device to it first.")
	NameNotAllowed = code(611, "name-not-allowed",
		"The name is outside the operator's namespaces, or this client may not have it.")
	TemplateNotAllowed = code(612, "template-not-allowed",
		"The CA has no such template, or this client may not use it.")
	NotOwnCertificate = code(613, "not-own-certificate",
		"A client may renew or revoke only its own certificates.")
	CertificateAlreadyRevoked = code(614, "certificate-already-revoked",
		"The certificate is revoked already.")
	RevocationReasonRefused = code(615, "revocation-reason-refused",
		"The service does not accept this revocation reason from a client.")
	RequestAbandoned = code(616, "request-abandoned",
		"The certificate could not be published in time. Send a new request.")
	RequestUnsupported = code(617, "request-unsupported",
		"The service does not support this message or option.")
	LedgerUnavailable = code(618, "ledger-unavailable",
		"The service cannot reach the ledger. Retry later.")
	TransactionUnknown = code(620, "transaction-unknown",
		"The message continues a CMP transaction that the service does not know.")
	CertificateNotIssued = code(621, "certificate-not-issued",
		"This CA has not issued the certificate that the request names.")
	ServiceFailed = code(622, "service-failed",
		"The service failed to process the request. The operator's log has the cause.")
	KeyRevokedAsCompromised = code(623, "key-revoked-as-compromised",
		"A certificate of this key was revoked for key compromise. Generate a new key.")
	IssuanceLimitReached = code(624, "issuance-limit-reached",
		"This device, key, account or credential has had too many certificates in the last day. Retry later.")
	ACMECredentialRefused = code(630, "acme-credential-refused",
		"The external account binding is for another account key.")
	ACMEAccountUnknown = code(631, "acme-account-unknown",
		"The service has no such ACME account.")
	ACMEAccountDeactivated = code(632, "acme-account-deactivated",
		"The ACME account is deactivated. Create another one with a new key.")
	ACMEAccountKeyInUse = code(633, "acme-account-key-in-use",
		"The new key belongs to an ACME account already.")
	ACMEResourceNotFound = code(634, "acme-resource-not-found",
		"There is no such order, authorisation, challenge or certificate.")
	ACMEChallengeFailed = code(635, "acme-challenge-failed",
		"The client did not prove that it controls the identifier. Fix the cause and create a new order.")
	ACMEOrderNotReady = code(636, "acme-order-not-ready",
		"The order has open challenges, has failed or is finalised already.")
	ACMENamesDiffer = code(637, "acme-names-differ",
		"The names in the CSR differ from the identifiers of the order.")
	AdminTokenRefused = code(650, "admin-token-refused",
		"The admin's token is missing, unknown or expired. Check the file that --service names.")
	AddressRefused = code(655, "address-refused",
		"Another party's URL leads to an address that is not public. If that is intended, allow its network.")
	NotOnDeliveryNote = code(656, "not-on-delivery-note",
		"No delivery note of the device's foreign CA lists it. Import the note that does.")
	ForeignChainRefused = code(657, "foreign-chain-refused",
		"The device's certificate names a foreign CA, but has no valid chain to it or does not identify a device.")
	ForeignCRLRefused = code(658, "foreign-crl-refused",
		"The vendor's CRL is malformed, is not signed by its CA, or is older than the one that the service has.")
	ForeignCARefused = code(659, "foreign-ca-refused",
		"The foreign CA or its delivery note cannot be stored as given. The message names the value.")
)

// Issuing CA and CRLs (660-679).
var (
	CANotUsable = code(660, "ca-not-usable",
		"The CA's certificate or key cannot be used for signing.")
	CRLNotReady = code(661, "crl-not-ready",
		"No CRL exists yet, because the ledger has not been read to its end. Retry later.")
	IssuerNotReady = code(662, "issuer-not-ready",
		"The issuing CA cannot become the default yet. Run quorate authority issuer list to see what it lacks.")
	IssuerInUse = code(663, "issuer-in-use",
		"The issuing CA is the default, or certificates that it signed are still valid.")
	ChainInvalid = code(664, "chain-invalid",
		"The certificate would not verify under the CA's chain, for example because of a name constraint.")
	RootCRLInvalid = code(665, "root-crl-invalid",
		"The CRL is not a current CRL of one of the service's roots, or it omits an earlier revocation.")
)

// Batches (900-924).
var (
	UnknownBatch = code(900, "unknown-batch",
		"No part of this batch has been submitted.")
	BatchSignerUnknown = code(901, "batch-signer-unknown",
		"The key that signed the batch is not a registered line key with the right to publish. See quorate org key list.")
	BatchSignature = code(902, "batch-signature",
		"The line key's signature does not match the certificates of the batch.")
	NotAnUploader = code(903, "not-an-uploader",
		"A batch must be submitted by its line key, or by a service key of the same organisation with the upload right.")
	BatchRevoked = code(904, "batch-revoked",
		"The batch is revoked, so no more of it can be published.")
	BadBatchFile = code(910, "bad-batch-file",
		"The file is damaged, incomplete or of another kind. Copy it again from its source.")
	DuplicateSerial = code(911, "duplicate-serial",
		"An earlier item of the batch has the same serial.")
	DuplicateKey = code(912, "duplicate-key",
		"Another device of the batch has the same key, so both are held back. Check the devices' random number generator.")
	UnreadableItem = code(913, "unreadable-item",
		"The file or CSV row does not yield a certificate.")
	NotInBatch = code(914, "not-in-batch",
		"The batch has no certificate with this serial.")
	DeviceNotStopped = code(915, "device-not-stopped",
		"The device can still be used. Recall it by its serial.")
	DeviceReworked = code(916, "device-reworked",
		"The admins have given the board a new key since, so it is left alone. To stop it, recall its new batch or name.")
)

// Line stations (925-949).
var (
	StationTokenRefused = code(925, "station-token-refused",
		"The client's token is missing or unknown. See quorate batch station client list.")
	NoIssuingKey = code(926, "no-issuing-key",
		"A certificate request (CSR) needs a registered CA and its key. Name them, or send a self-issued certificate.")
	SerialDiffers = code(927, "serial-differs",
		"The certificate or CSR names another serial than the request. Check which board is on the fixture.")
	ClockWrong = code(928, "clock-wrong",
		"The station's clock is wrong, so it signs nothing. Set the clock.")
	NotStored = code(929, "not-stored",
		"The station cannot write to its disk. Free some space, and send the same request again.")
	BatchUnfinished = code(930, "batch-unfinished",
		"The station began to submit this batch and cannot finish it. Retry, unless the admins have recalled the batch.")
	BoardRecalled = code(931, "board-recalled",
		"The board is recalled. Take it off the line, because only the admins can bring it back.")
)

// Admins and secrets of a service (1600-1619).
var (
	AdminRoleMissing = code(1600, "admin-role-missing",
		"The admin lacks the role that this request needs. An admin with the role admins can grant it.")
	UnknownAdmin = code(1601, "unknown-admin",
		"The service has no admin of this name.")
	AdminExists = code(1602, "admin-exists",
		"The service already has an admin of this name.")
	LastAdmin = code(1603, "last-admin",
		"The change would leave nobody with the role admins. Add another admin first.")
	SecretKeyMissing = code(1604, "secret-key-missing",
		"An instance of the service lacks a key that encrypts the secrets in the database. Copy the key file to it.")
	SettingsChanged = code(1605, "settings-changed",
		"Somebody else changed these settings at the same time, so this change was not made. Repeat it.")
)

// The audit trail and backups of a service (1620-1639).
var (
	TrailBroken = code(1620, "audit-trail-broken",
		"Records of the audit trail were changed or removed.")
	DatabaseRestored = code(1621, "database-restored",
		"The service's database is older than the ledger says. An admin must accept the restore.")
	RestoreNotPending = code(1622, "restore-not-pending",
		"The service is not waiting for the acceptance of this restore.")
	BackupUnusable = code(1623, "backup-unusable",
		"The backup cannot be made or restored.")
	DatabaseInUse = code(1624, "database-in-use",
		"A running service uses the database. Stop it first.")
	DatabaseNotMoved = code(1625, "database-not-moved",
		"The database cannot be moved to this PostgreSQL server. The service keeps its old database.")
	DatabaseUnavailable = code(1634, "database-unavailable",
		"The service cannot write to its database.")
	DatabaseTooNew = code(1635, "database-too-new",
		"A newer release has migrated the database. Run that release, or restore a backup from before the upgrade.")
	CannotUnite = code(1626, "cannot-unite",
		"The organisation cannot unite with the other ledger as it is. Nothing has changed.")
)

// Templates and the inventory (1660-1679).
var (
	TemplateInvalid = code(1660, "template-invalid",
		"The template does not produce a certificate that the CA may sign. Fix the template or the inventory.")
	TemplateNotFound = code(1661, "template-not-found",
		"The CA has no template of this name. See quorate authority template list.")
	TemplateExists = code(1662, "template-exists",
		"A template of this name exists already. Update it, or choose another name.")
	TemplateInUse = code(1663, "template-in-use",
		"The template is built in, or devices or credentials use it.")
	InventoryInvalid = code(1670, "inventory-invalid",
		"A row of the inventory is not valid. Nothing was changed.")
	NotInInventory = code(1671, "not-in-inventory",
		"The inventory has no row for this device.")
	DeviceNameTaken = code(1672, "device-name-taken",
		"The name or address belongs to another device, or to the service itself.")
)

// Enrolment credentials (1680-1699).
var (
	CredentialRefused = code(1680, "credential-refused",
		"The credential is unknown, wrong or revoked. Ask the operator for a new one.")
	CredentialSpent = code(1681, "credential-spent",
		"The credential has expired or has no uses left. Ask the operator to extend it.")
	CredentialSettingsInvalid = code(1682, "credential-settings-invalid",
		"The credential's name policy or another of its settings is not valid.")
	CredentialNotFound = code(1683, "credential-not-found",
		"The service has no enrolment credential with this id.")
)
