package reason

// Certificates (100-199).
var (
	DERTooLarge = code(100, "der-too-large",
		"The certificate is larger than 10,240 bytes; use fewer or shorter names.")
	DERTruncated = code(101, "der-truncated",
		"The DER data is truncated. Send the whole certificate.")
	DERLength = code(102, "der-length",
		"A length is indefinite or not in its shortest form; encode the certificate in DER, not BER.")
	DERTag = code(103, "der-tag",
		"A DER element has an unexpected type.")
	DERTrailing = code(104, "der-trailing",
		"There are bytes after the end of a structure; send exactly one certificate.")
	DERValue = code(105, "der-value",
		"An INTEGER, BOOLEAN, BIT STRING or OBJECT IDENTIFIER is not valid DER.")
	CertVersion = code(110, "certificate-version",
		"Only X.509 version 3 is accepted; version 1 has no extensions.")
	SerialNumberForm = code(111, "serial-number-form",
		"The certificate's serial number must be positive and have 1 to 20 octets.")
	AlgorithmUnknown = code(112, "algorithm-unknown",
		"The signature algorithm is not accepted. Use ECDSA or RSA (PKCS#1 v1.5) with SHA-256 or SHA-384, Ed25519 or ML-DSA.")
	AlgorithmParameters = code(113, "algorithm-parameters",
		"Parameters must be absent for Ed25519 and ML-DSA, NULL for an RSA key, and absent or NULL for other signatures.")
	AlgorithmMismatch = code(114, "algorithm-mismatch",
		"The signature algorithms inside and outside the signed part differ.")
	NameForm = code(115, "name-form",
		"A distinguished name must be well formed and not empty, with one attribute per RDN and no repeated type. A device's subject must not have an emailAddress.")
	IssuerNotSubject = code(116, "issuer-not-subject",
		"The issuer and subject of a self-issued certificate must be identical.")
	TimeForm = code(117, "time-form",
		"Times must be UTCTime or GeneralizedTime, from 1950, with seconds and a final Z.")
	TimeOrder = code(118, "time-order",
		"notAfter is not after notBefore.")
	UniqueIDs = code(119, "unique-ids",
		"Issuer and subject unique identifiers are not accepted; leave them out.")
	ExtensionDuplicate = code(120, "extension-duplicate",
		"An extension appears twice.")
	ExtensionForm = code(121, "extension-form",
		"An extension is malformed, or critical where it must not be.")
	ExtensionNotAllowed = code(122, "extension-not-allowed",
		"The profile does not allow this extension. Remove it.")
	KeyUnknown = code(130, "key-unknown",
		"The public key is not P-256 or P-384 (as a named curve), Ed25519, RSA or ML-DSA.")
	KeyForm = code(131, "key-form",
		"The public key is malformed. It must have the right length, and a point must be uncompressed and on its curve.")
	KeyWeak = code(132, "key-weak",
		"The key is known to be weak, or its RSA exponent is not 65537. Generate a new key.")
	SelfSignature = code(133, "self-signature",
		"The certificate's signature does not verify with its own key.")
	SignatureForm = code(134, "signature-form",
		"The signature's BIT STRING is empty or has unused bits.")
	AlgorithmNotForKey = code(135, "algorithm-not-for-key",
		"The signature algorithm does not match the certificate's key.")
	KeySize = code(136, "key-size",
		"The RSA modulus must have 2048 to 8192 bits.")
	DeviceSerialMissing = code(140, "device-serial-missing",
		"The subject needs a serialNumber attribute (2.5.4.5): the device serial.")
	DeviceSerialForm = code(141, "device-serial-form",
		"A device serial is 1 to 64 characters of A-Z a-z 0-9 . _ : / - in a PrintableString or UTF8String.")
	SANMissing = code(142, "san-missing",
		"The profile needs a subject alternative name.")
	SANKind = code(143, "san-kind",
		"The profile does not allow this kind of subject alternative name.")
	DNSName = code(144, "dns-name",
		"A DNS name is two or more lower-case labels (A-labels), without wildcard or final dot.")
	SANDuplicate = code(145, "san-duplicate",
		"A subject alternative name appears twice.")
	KeyUsageForm = code(146, "key-usage",
		"The profile does not accept this keyUsage. A self-issued certificate needs a critical one with digitalSignature.")
	ExtendedKeyUsageForm = code(147, "extended-key-usage",
		"The list of extended key usages is empty, has a duplicate, or has one that the profile does not allow.")
	BasicConstraintsForm = code(148, "basic-constraints",
		"basicConstraints must be absent or say CA:FALSE, without a path length.")
	NotAfterTooFar = code(149, "not-after-too-far",
		"notAfter is later than the profile allows, and is not 99991231235959Z.")
	NotBeforeTooFar = code(150, "not-before-too-far",
		"notBefore is later than the profile allows. Check the issuer's clock.")
	CertificateExpired = code(151, "certificate-expired",
		"The certificate has expired; issue a new one.")
	KeyNotInProfile = code(152, "key-not-in-profile",
		"The profile does not accept this kind or size of key.")
	AlgorithmNotInProfile = code(153, "algorithm-not-in-profile",
		"The profile does not accept this signature algorithm.")
	DeviceSerialTwice = code(154, "device-serial-twice",
		"The subject has more than one serialNumber attribute.")
	KeyUsageMissing = code(155, "key-usage-missing",
		"The keyUsage extension is missing.")
	CommonName = code(156, "common-name",
		"The ledger cannot check this commonName. Use the device serial or a DNS name of the certificate, or leave it out.")
	ExtendedKeyUsageMissing = code(157, "extended-key-usage-missing",
		"An extended key usage that the profile requires is missing.")
	HardwareModule = code(158, "hardware-module",
		"An otherName must be one hardwareModuleName (RFC 4108), whose serial number is the device serial.")
	DeviceSerialNotAllowed = code(159, "device-serial-not-allowed",
		"A network function's subject must not have a serialNumber. Its instance id identifies it.")
	HomeDomain = code(160, "home-domain",
		"The subject needs a countryName of two capital letters, and the home domain name as organizationName.")
	SANNotCritical = code(161, "san-not-critical",
		"The subjectAltName must be critical.")
	InstanceMissing = code(162, "instance-id-missing",
		"The profile needs a URI with the instance id: urn:uuid: and a UUID.")
	InstanceForm = code(163, "instance-id",
		"The only URI allowed is urn:uuid: followed by a version 4 UUID in lower case.")
	DNSNameMissing = code(164, "dns-name-missing",
		"The profile requires a DNS name.")
	NFTypesMissing = code(165, "nf-types-missing",
		"The profile needs the nfTypes extension (RFC 9310).")
	NFTypesForm = code(166, "nf-types",
		"The nfTypes extension must not be critical, and lists types of 1 to 32 characters A-Z 0-9 _ in ascending order, each once.")
	UnreadableByTLS = code(167, "unreadable-by-tls",
		"Go's TLS cannot read this certificate, so the device could not use it for EST, SCEP or the gateway's TLS proxy. Pass --allow-unreadable to publish it anyway.")
)

// CA certificates of organisations (370-379).
var (
	NotACA = code(370, "not-a-ca",
		"A CA certificate must have basicConstraints with CA:TRUE.")
	CAKeyUsage = code(371, "ca-key-usage",
		"If a CA certificate has keyUsage, it must include keyCertSign.")
	CAKeySize = code(372, "ca-key-size",
		"The RSA key of a CA needs at least 3072 bits, or 2048 bits if the organisation has the grant legacy_rsa.")
	CAValidity = code(373, "ca-validity",
		"The CA certificate has expired, or becomes valid more than 48 hours from now.")
	CAPossession = code(374, "ca-possession",
		"The CA's key did not sign its own registration, or its signature does not verify.")
	CARegistered = code(375, "ca-registered",
		"This CA certificate is already registered with these namespaces.")
	CAOfAnotherOwner = code(376, "ca-of-another-owner",
		"This CA, or its key, is registered for another organisation.")
	TooManyCAs = code(377, "too-many-cas",
		"The organisation has reached its limit of CA certificates. Retire those that it no longer uses.")
	CARevoked = code(378, "ca-revoked",
		"This CA's key was permanently disabled by a bulk revocation. Generate a new key.")
	UnknownCA = code(379, "unknown-ca",
		"No registered CA has this key. Register its certificate first.")
)
