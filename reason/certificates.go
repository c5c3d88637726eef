package reason

// Reasons about a certificate: its DER, its keys, its profile (100-199).
const (
	DERTooLarge             Code = 100
	DERTruncated            Code = 101
	DERLength               Code = 102
	DERTag                  Code = 103
	DERTrailing             Code = 104
	DERValue                Code = 105
	CertVersion             Code = 110
	SerialNumberForm        Code = 111
	AlgorithmUnknown        Code = 112
	AlgorithmParameters     Code = 113
	AlgorithmMismatch       Code = 114
	NameForm                Code = 115
	IssuerNotSubject        Code = 116
	TimeForm                Code = 117
	TimeOrder               Code = 118
	UniqueIDs               Code = 119
	ExtensionDuplicate      Code = 120
	ExtensionForm           Code = 121
	ExtensionNotAllowed     Code = 122
	KeyUnknown              Code = 130
	KeyForm                 Code = 131
	KeyWeak                 Code = 132
	SelfSignature           Code = 133
	SignatureForm           Code = 134
	AlgorithmNotForKey      Code = 135
	KeySize                 Code = 136
	DeviceSerialMissing     Code = 140
	DeviceSerialForm        Code = 141
	SANMissing              Code = 142
	SANKind                 Code = 143
	DNSName                 Code = 144
	SANDuplicate            Code = 145
	KeyUsageForm            Code = 146
	ExtendedKeyUsageForm    Code = 147
	BasicConstraintsForm    Code = 148
	NotAfterTooFar          Code = 149
	NotBeforeTooFar         Code = 150
	CertificateExpired      Code = 151
	KeyNotInProfile         Code = 152
	AlgorithmNotInProfile   Code = 153
	DeviceSerialTwice       Code = 154
	KeyUsageMissing         Code = 155
	CommonName              Code = 156
	ExtendedKeyUsageMissing Code = 157
	HardwareModule          Code = 158
	DeviceSerialNotAllowed  Code = 159
	HomeDomain              Code = 160
	SANNotCritical          Code = 161
	InstanceMissing         Code = 162
	InstanceForm            Code = 163
	DNSNameMissing          Code = 164
	NFTypesMissing          Code = 165
	NFTypesForm             Code = 166
	UnreadableByTLS         Code = 167
)

var certificates = []Reason{
	{DERTooLarge, "der-too-large", "The certificate is larger than 10,240 bytes; use fewer or shorter names."},
	{DERTruncated, "der-truncated", "The DER data is truncated. Send the whole certificate."},
	{DERLength, "der-length", "A length is indefinite or not in its shortest form; encode the certificate in DER, not BER."},
	{DERTag, "der-tag", "A DER element has an unexpected type."},
	{DERTrailing, "der-trailing", "There are bytes after the end of a structure; send exactly one certificate."},
	{DERValue, "der-value", "An INTEGER, BOOLEAN, BIT STRING or OBJECT IDENTIFIER is not valid DER."},
	{CertVersion, "certificate-version", "Only X.509 version 3 is accepted; version 1 has no extensions."},
	{SerialNumberForm, "serial-number-form", "The certificate's serial number must be positive and have 1 to 20 octets."},
	{AlgorithmUnknown, "algorithm-unknown", "The signature algorithm is not accepted. Use ECDSA or RSA (PKCS#1 v1.5) with SHA-256 or SHA-384, Ed25519 or ML-DSA."},
	{AlgorithmParameters, "algorithm-parameters",
		"Parameters must be absent for Ed25519 and ML-DSA, NULL for an RSA key, and absent or NULL for other signatures."},
	{AlgorithmMismatch, "algorithm-mismatch", "The signature algorithms inside and outside the signed part differ."},
	{NameForm, "name-form", "A distinguished name must be well formed and not empty, with one attribute per RDN and no repeated type. A device's subject must not have an emailAddress."},
	{IssuerNotSubject, "issuer-not-subject", "The issuer and subject of a self-issued certificate must be identical."},
	{TimeForm, "time-form", "Times must be UTCTime or GeneralizedTime, from 1950, with seconds and a final Z."},
	{TimeOrder, "time-order", "notAfter is not after notBefore."},
	{UniqueIDs, "unique-ids", "Issuer and subject unique identifiers are not accepted; leave them out."},
	{ExtensionDuplicate, "extension-duplicate", "An extension appears twice."},
	{ExtensionForm, "extension-form", "An extension is malformed, or critical where it must not be."},
	{ExtensionNotAllowed, "extension-not-allowed", "The profile does not allow this extension. Remove it."},
	{KeyUnknown, "key-unknown", "The public key is not P-256 or P-384 (as a named curve), Ed25519, RSA or ML-DSA."},
	{KeyForm, "key-form", "The public key is malformed. It must have the right length, and a point must be uncompressed and on its curve."},
	{KeyWeak, "key-weak", "The key is known to be weak, or its RSA exponent is not 65537. Generate a new key."},
	{SelfSignature, "self-signature", "The certificate's signature does not verify with its own key."},
	{SignatureForm, "signature-form", "The signature's BIT STRING is empty or has unused bits."},
	{AlgorithmNotForKey, "algorithm-not-for-key", "The signature algorithm does not match the certificate's key."},
	{KeySize, "key-size", "The RSA modulus must have 2048 to 8192 bits."},
	{DeviceSerialMissing, "device-serial-missing", "The subject needs a serialNumber attribute (2.5.4.5): the device serial."},
	{DeviceSerialForm, "device-serial-form", "A device serial is 1 to 64 characters of A-Z a-z 0-9 . _ : / - in a PrintableString or UTF8String."},
	{SANMissing, "san-missing", "The profile needs a subject alternative name."},
	{SANKind, "san-kind", "The profile does not allow this kind of subject alternative name."},
	{DNSName, "dns-name", "A DNS name is two or more lower-case labels (A-labels), without wildcard or final dot."},
	{SANDuplicate, "san-duplicate", "A subject alternative name appears twice."},
	{KeyUsageForm, "key-usage", "The profile does not accept this keyUsage. A self-issued certificate needs a critical one with digitalSignature."},
	{ExtendedKeyUsageForm, "extended-key-usage", "The list of extended key usages is empty, has a duplicate, or has one that the profile does not allow."},
	{BasicConstraintsForm, "basic-constraints",
		"basicConstraints must be absent or say CA:FALSE, without a path length."},
	{NotAfterTooFar, "not-after-too-far", "notAfter is later than the profile allows, and is not 99991231235959Z."},
	{NotBeforeTooFar, "not-before-too-far", "notBefore is later than the profile allows. Check the issuer's clock."},
	{CertificateExpired, "certificate-expired", "The certificate has expired; issue a new one."},
	{KeyNotInProfile, "key-not-in-profile", "The profile does not accept this kind or size of key."},
	{AlgorithmNotInProfile, "algorithm-not-in-profile", "The profile does not accept this signature algorithm."},
	{DeviceSerialTwice, "device-serial-twice", "The subject has more than one serialNumber attribute."},
	{KeyUsageMissing, "key-usage-missing", "The keyUsage extension is missing."},
	{CommonName, "common-name", "The ledger cannot check this commonName. Use the device serial or a DNS name of the certificate, or leave it out."},
	{ExtendedKeyUsageMissing, "extended-key-usage-missing", "An extended key usage that the profile requires is missing."},
	{HardwareModule, "hardware-module", "An otherName must be one hardwareModuleName (RFC 4108), whose serial number is the device serial."},
	{DeviceSerialNotAllowed, "device-serial-not-allowed", "A network function's subject must not have a serialNumber. Its instance id identifies it."},
	{HomeDomain, "home-domain", "The subject needs a countryName of two capital letters, and the home domain name as organizationName."},
	{SANNotCritical, "san-not-critical", "The subjectAltName must be critical."},
	{InstanceMissing, "instance-id-missing", "The profile needs a URI with the instance id: urn:uuid: and a UUID."},
	{InstanceForm, "instance-id", "The only URI allowed is urn:uuid: followed by a version 4 UUID in lower case."},
	{DNSNameMissing, "dns-name-missing", "The profile requires a DNS name."},
	{NFTypesMissing, "nf-types-missing", "The profile needs the nfTypes extension (RFC 9310)."},
	{NFTypesForm, "nf-types", "The nfTypes extension must not be critical, and lists types of 1 to 32 characters A-Z 0-9 _ in ascending order, each once."},
	{UnreadableByTLS, "unreadable-by-tls", "Go's TLS cannot read this certificate, so the device could not use it " +
		"for EST, SCEP or the gateway's TLS proxy. Pass --allow-unreadable to publish it anyway."},
}
