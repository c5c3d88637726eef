package profile

// Object identifiers of the signature algorithms that CAs use (RFC 4055, RFC 5758, GB/T 33560).
const (
	oidECDSAWithSHA2 OID = "\x2a\x86\x48\xce\x3d\x04\x03"     // 1.2.840.10045.4.3
	oidPKCS1         OID = "\x2a\x86\x48\x86\xf7\x0d\x01\x01" // 1.2.840.113549.1.1
	oidHashes        OID = "\x60\x86\x48\x01\x65\x03\x04\x02" // 2.16.840.1.101.3.4.2
	oidSM2WithSM3    OID = "\x2a\x81\x1c\xcf\x55\x01\x83\x75" // 1.2.156.10197.1.501

	oidMGF1   = oidPKCS1 + "\x08"
	oidRSAPSS = oidPKCS1 + "\x0a"
)

// sigAlg returns the algorithm that the DER of an AlgorithmIdentifier names, or 0 if this kind of certificate must not
// have it.
func (c *Certificate) sigAlg(whole []byte) SigAlg {
	if alg := ParseSigAlg(whole); alg != 0 {
		return alg
	}
	if alg := anySigAlg(whole); c.lax() || alg == SM2WithSM3 {
		return alg
	}
	return 0
}

// anySigAlg reads the AlgorithmIdentifier of a CA's signature. Absent and NULL parameters mean the same.
func anySigAlg(whole []byte) SigAlg {
	d := (&der{rest: whole, lax: true}).inside(tagSequence)
	oid := d.oid()
	if oid == oidRSAPSS {
		return pssAlgorithm(d)
	}
	if !d.noParameters() {
		return 0
	}
	switch oid {
	case oidECDSAWithSHA2 + "\x02":
		return ECDSAWithSHA256
	case oidECDSAWithSHA2 + "\x03":
		return ECDSAWithSHA384
	case oidECDSAWithSHA2 + "\x04":
		return ECDSAWithSHA512
	case oidPKCS1 + "\x0b":
		return RSAPKCS1SHA256
	case oidPKCS1 + "\x0c":
		return RSAPKCS1SHA384
	case oidPKCS1 + "\x0d":
		return RSAPKCS1SHA512
	case oidSM2WithSM3:
		return SM2WithSM3
	}
	return 0
}

// noParameters reports whether the rest of an AlgorithmIdentifier is empty or NULL.
func (d *der) noParameters() bool {
	null, _ := d.optional(tagNull)
	return d.err == nil && len(null) == 0 && len(d.rest) == 0
}

// pssAlgorithm reads RSASSA-PSS-params (RFC 4055 section 3.1). The message and the mask must use the same SHA-2 hash.
func pssAlgorithm(d *der) SigAlg {
	params := d.inside(tagSequence)
	hash := params.inside(tagConstructed).inside(tagSequence)
	mask := params.inside(tagConstructed | 1).inside(tagSequence)
	params.optional(tagConstructed | 2) // saltLength
	trailer, hasTrailer := params.optional(tagConstructed | 3)
	params.close(d)
	d.end()
	oid, maskOID := hash.oid(), mask.oid()
	maskHash := mask.inside(tagSequence)
	if d.err != nil || maskOID != oidMGF1 || maskHash.oid() != oid || !hash.noParameters() || !maskHash.noParameters() ||
		hasTrailer && string(trailer) != "\x02\x01\x01" {
		return 0
	}
	switch oid {
	case oidHashes + "\x01":
		return RSAPSSAnySaltSHA256
	case oidHashes + "\x02":
		return RSAPSSAnySaltSHA384
	case oidHashes + "\x03":
		return RSAPSSAnySaltSHA512
	}
	return 0
}

// NativeSignature is the algorithm number of a CA's possession signature that was made the way the CA signs
// certificates. COSE reserves the number 0.
const NativeSignature = 0

// VerifyPossession checks a CA's signature over its registration. alg is a COSE algorithm as for VerifyCOSE, or
// NativeSignature for any algorithm that the key can sign certificates with. ECDSA and SM2 signatures are then in DER.
func (k *PublicKey) VerifyPossession(alg int64, msg, sig []byte) bool {
	if alg != NativeSignature {
		return k.VerifyCOSE(alg, msg, sig)
	}
	for a := ECDSAWithSHA256; a <= RSAPSSAnySaltSHA512; a++ {
		if k.Verify(a, msg, sig) {
			return true
		}
	}
	return false
}
