package reason

// Refusals by an operator's service. They reach a client in the error form of its protocol, and are never on the log.
const (
	RequestMalformed          Code = 600
	RequestTooLarge           Code = 601
	RequestReplayed           Code = 602
	ClientUnauthenticated     Code = 603
	BadProofOfPossession      Code = 604
	KeyNotAccepted            Code = 605
	ClientNotPublished        Code = 606
	ClientRevoked             Code = 607
	ClientSuspended           Code = 608
	ClientExpired             Code = 609
	DeviceNotHeld             Code = 610
	NameNotAllowed            Code = 611
	TemplateNotAllowed        Code = 612
	NotOwnCertificate         Code = 613
	CertificateAlreadyRevoked Code = 614
	RevocationReasonRefused   Code = 615
	RequestAbandoned          Code = 616
	RequestUnsupported        Code = 617
	LedgerUnavailable         Code = 618
	TransactionUnknown        Code = 620
	CertificateNotIssued      Code = 621
	ServiceFailed             Code = 622
	KeyRevokedAsCompromised   Code = 623
	IssuanceLimitReached      Code = 624
)

// Refusals that only ACME has.
const (
	ACMECredentialRefused  Code = 630
	ACMEAccountUnknown     Code = 631
	ACMEAccountDeactivated Code = 632
	ACMEAccountKeyInUse    Code = 633
	ACMEResourceNotFound   Code = 634
	ACMEChallengeFailed    Code = 635
	ACMEOrderNotReady      Code = 636
	ACMENamesDiffer        Code = 637
	ACMEAlreadyReplaced    Code = 638
)

// AdminTokenRefused is the refusal of a request to the service's admin API.
const AdminTokenRefused Code = 650

// AddressRefused means that a URL from another party leads to an address that is not public.
const AddressRefused Code = 655

// Refusals that concern the devices of vendors outside the consortium.
const (
	NotOnDeliveryNote   Code = 656
	ForeignChainRefused Code = 657
	ForeignCRLRefused   Code = 658
	ForeignCARefused    Code = 659
)

var enrolment = []Reason{
	{RequestMalformed, "request-malformed", "The request does not follow its protocol."},
	{RequestTooLarge, "request-too-large", "The request exceeds the service's size limit."},
	{RequestReplayed, "request-replayed", "The service has seen this request before, or it is too old. Send a new one."},
	{ClientUnauthenticated, "client-unauthenticated", "The request has no valid signature, certificate or credential."},
	{BadProofOfPossession, "bad-proof-of-possession", "The request is not signed by the key that it asks to certify."},
	{KeyNotAccepted, "key-not-accepted", "The CA does not certify keys of this type or size."},
	{ClientNotPublished, "client-not-published", "The client's certificate or key is not published on the ledger."},
	{ClientRevoked, "client-revoked", "The client's certificate or device is revoked."},
	{ClientSuspended, "client-suspended", "The client's certificate or device is suspended."},
	{ClientExpired, "client-expired", "The client's certificate is expired or not valid yet."},
	{DeviceNotHeld, "device-not-held", "This operator does not hold the device. Transfer the device to it first."},
	{NameNotAllowed, "name-not-allowed", "The name is outside the operator's namespaces, or this client may not have it."},
	{TemplateNotAllowed, "template-not-allowed", "The CA has no such template, or this client may not use it."},
	{NotOwnCertificate, "not-own-certificate", "A client may renew or revoke only its own certificates."},
	{CertificateAlreadyRevoked, "certificate-already-revoked", "The certificate is revoked already."},
	{RevocationReasonRefused, "revocation-reason-refused", "The service does not accept this revocation reason from a client."},
	{RequestAbandoned, "request-abandoned", "The certificate could not be published in time. Send a new request."},
	{RequestUnsupported, "request-unsupported", "The service does not support this message or option."},
	{LedgerUnavailable, "ledger-unavailable", "The service cannot reach the ledger. Retry later."},
	{TransactionUnknown, "transaction-unknown", "The message continues a CMP transaction that the service does not know."},
	{CertificateNotIssued, "certificate-not-issued", "This CA has not issued the certificate that the request names."},
	{ServiceFailed, "service-failed", "The service failed to process the request. The operator's log has the cause."},
	{KeyRevokedAsCompromised, "key-revoked-as-compromised", "A certificate of this key was revoked for key compromise. Generate a new key."},
	{IssuanceLimitReached, "issuance-limit-reached", "This device, key, account or credential has had too many certificates in the last day. Retry later."},
	{ACMECredentialRefused, "acme-credential-refused", "The external account binding is for another account key."},
	{ACMEAccountUnknown, "acme-account-unknown", "The service has no such ACME account."},
	{ACMEAccountDeactivated, "acme-account-deactivated", "The ACME account is deactivated. Create another one with a new key."},
	{ACMEAccountKeyInUse, "acme-account-key-in-use", "The new key belongs to an ACME account already."},
	{ACMEResourceNotFound, "acme-resource-not-found", "There is no such order, authorisation, challenge or certificate."},
	{ACMEChallengeFailed, "acme-challenge-failed", "The client did not prove that it controls the identifier. Fix the cause and create a new order."},
	{ACMEOrderNotReady, "acme-order-not-ready", "The order has open challenges, has failed or is finalised already."},
	{ACMENamesDiffer, "acme-names-differ", "The names in the CSR differ from the identifiers of the order."},
	{ACMEAlreadyReplaced, "acme-already-replaced", "Another order replaces this certificate already."},
	{AdminTokenRefused, "admin-token-refused", "The admin's token is missing, unknown or expired. Check the file that --service names."},
	{AddressRefused, "address-refused", "Another party's URL leads to an address that is not public. If that is intended, allow its network."},
	{NotOnDeliveryNote, "not-on-delivery-note", "No delivery note of the device's foreign CA lists it. Import the note that does."},
	{ForeignChainRefused, "foreign-chain-refused", "The device's certificate names a foreign CA, but has no valid chain to it or does not identify a device."},
	{ForeignCRLRefused, "foreign-crl-refused", "The vendor's CRL is malformed, is not signed by its CA, or is older than the one that the service has."},
	{ForeignCARefused, "foreign-ca-refused", "The foreign CA or its delivery note cannot be stored as given. The message names the value."},
}
