package profile

// This file defines the profiles. Each function returns a new value, so that no caller can modify a shared one.

// hour is in seconds.
const hour = 60 * 60

// allSigAlgs returns the signature algorithms for all kinds of key that a profile can list. Parse checks that the
// algorithm matches the certificate's key.
func allSigAlgs() []SigAlg {
	return []SigAlg{ECDSAWithSHA256, ECDSAWithSHA384, Ed25519Sig, RSAPKCS1SHA256, RSAPKCS1SHA384}
}

// usualExtensions returns the extensions that every profile allows.
func usualExtensions() []OID {
	return []OID{extSKI, extAKI, extKeyUsage, extEKU, extSAN, extBasicConstraints}
}

// smallCell returns the profile for base stations of any size and their gateways.
func smallCell() *Profile {
	return &Profile{
		ID: SmallCell, Name: "small-cell",
		Keys:         []KeyRule{{P256, 256, 0}, {P384, 384, 0}, {Ed25519, 256, 0}, {RSA, 3072, 2048}},
		SigAlgs:      allSigAlgs(),
		DeviceSerial: true,
		MaxYears:     25,
		NoEnd:        true,
		Ahead:        48 * hour,
		Extensions:   usualExtensions(),
		KeyUsageMust: DigitalSignature,
		KeyUsageMay:  KeyEncipherment | KeyAgreement,
		EKUs:         []OID{EKUClientAuth, EKUServerAuth, EKUIPsecIKE},
		SANs:         []SANKind{SANDNS},
		SANRequired:  true,
		NotCA:        true,
	}
}

// nf returns the profile for 5G core network functions. It follows 3GPP TS 33.310 clause 6.1.3c.3 as far as a
// self-issued certificate can.
func nf() *Profile {
	return &Profile{
		ID: NF, Name: "nf",
		Keys:         []KeyRule{{P256, 256, 0}, {P384, 384, 0}, {RSA, 3072, 0}},
		SigAlgs:      []SigAlg{ECDSAWithSHA256, ECDSAWithSHA384, RSAPKCS1SHA256, RSAPKCS1SHA384},
		HomeDomain:   true,
		CommonName:   true,
		MaxYears:     3,
		Ahead:        hour,
		Extensions:   append(usualExtensions(), extNFTypes),
		KeyUsageMust: DigitalSignature,
		EKUs:         []OID{EKUClientAuth, EKUServerAuth},
		EKURequired:  true,
		SANs:         []SANKind{SANDNS, SANURI},
		SANRequired:  true,
		SANCritical:  true,
		Instance:     true,
		NFTypes:      true,
		NotCA:        true,
	}
}

// iot returns the profile for devices such as sensors, meters and vehicles (IEEE 802.1AR IDevID). They usually have no
// DNS name.
func iot() *Profile {
	return &Profile{
		ID: IoT, Name: "iot",
		Keys:         []KeyRule{{P256, 256, 0}, {P384, 384, 0}, {Ed25519, 256, 0}, {RSA, 3072, 2048}},
		SigAlgs:      allSigAlgs(),
		DeviceSerial: true,
		CommonName:   true,
		MaxYears:     25,
		NoEnd:        true,
		Ahead:        48 * hour,
		Extensions:   usualExtensions(),
		KeyUsageMust: DigitalSignature,
		KeyUsageMay:  KeyEncipherment | KeyAgreement,
		KeyUsageFits: true,
		EKUs:         []OID{EKUClientAuth},
		SANs:         []SANKind{SANDNS, SANOther},
		NotCA:        true,
	}
}

// gateway returns the profile for security gateways, which use IKEv2 and optionally TLS. The keys follow TS 33.310
// clause 6.1.1.
func gateway() *Profile {
	return &Profile{
		ID: Gateway, Name: "gateway",
		Keys:         []KeyRule{{P256, 256, 0}, {P384, 384, 0}, {RSA, 3072, 2048}},
		SigAlgs:      []SigAlg{ECDSAWithSHA256, ECDSAWithSHA384, RSAPKCS1SHA256, RSAPKCS1SHA384},
		DeviceSerial: true,
		CommonName:   true,
		MaxYears:     3,
		Ahead:        hour,
		Extensions:   usualExtensions(),
		KeyUsageMust: DigitalSignature,
		KeyUsageMay:  KeyEncipherment,
		KeyUsageFits: true,
		EKUs:         []OID{EKUIPsecIKE, EKUIKEIntermediate, EKUServerAuth, EKUClientAuth},
		EKURequired:  true,
		EKUMust:      []OID{EKUIPsecIKE},
		SANs:         []SANKind{SANDNS},
		SANRequired:  true,
		NotCA:        true,
	}
}

// server returns the profile for an organisation's TLS servers, such as message brokers, management systems and web
// services.
func server() *Profile {
	return &Profile{
		ID: Server, Name: "server",
		Keys:         []KeyRule{{P256, 256, 0}, {P384, 384, 0}, {Ed25519, 256, 0}, {RSA, 3072, 0}},
		SigAlgs:      allSigAlgs(),
		DeviceSerial: true,
		CommonName:   true,
		MaxYears:     1,
		Ahead:        hour,
		Extensions:   usualExtensions(),
		KeyUsageMust: DigitalSignature,
		KeyUsageMay:  KeyEncipherment,
		KeyUsageFits: true,
		EKUs:         []OID{EKUServerAuth, EKUClientAuth},
		EKURequired:  true,
		EKUMust:      []OID{EKUServerAuth},
		SANs:         []SANKind{SANDNS},
		SANRequired:  true,
		NotCA:        true,
	}
}
