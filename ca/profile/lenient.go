package profile

// Object identifiers of RSASSA-PSS and its parameters (RFC 4055).
const (
	oidPKCS1  OID = "\x2a\x86\x48\x86\xf7\x0d\x01\x01" // 1.2.840.113549.1.1
	oidHashes OID = "\x60\x86\x48\x01\x65\x03\x04\x02" // 2.16.840.1.101.3.4.2

	oidMGF1   = oidPKCS1 + "\x08"
	oidRSAPSS = oidPKCS1 + "\x0a"
)

// sigAlg returns the algorithm that the DER of an AlgorithmIdentifier names, or 0 if this kind of certificate must not
// have it. Every kind may have NULL in place of absent parameters, because Mbed TLS writes that for ECDSA.
func (c *Certificate) sigAlg(whole []byte) SigAlg {
	if alg := parseAnySigAlg(whole, c.lax()); c.lax() || alg < ECDSAWithSHA512 {
		return alg
	}
	return 0
}

// ParseAnySigAlg reads the DER of a signature's AlgorithmIdentifier as leniently as in a certificate that a CA issued.
// It returns 0 for an unknown one. Absent and NULL parameters mean the same, except for Ed25519 and ML-DSA.
func ParseAnySigAlg(whole []byte) SigAlg { return parseAnySigAlg(whole, true) }

// parseAnySigAlg is ParseAnySigAlg, but requires DER lengths unless lax is set.
func parseAnySigAlg(whole []byte, lax bool) SigAlg {
	if alg := ParseSigAlg(whole); alg != 0 {
		return alg
	}
	d := (&der{rest: whole, lax: lax}).inside(tagSequence)
	oid := d.oid()
	if oid == oidRSAPSS {
		return pssAlgorithm(d)
	}
	if !d.noParameters() {
		return 0
	}
	for a, s := range &schemes {
		if s.identifier != "" && oid == oidIn(s.identifier) && (s.hash != 0 || s.family == familySM2) {
			return SigAlg(a)
		}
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
	oid := hash.oid()
	maskOID := mask.oid()
	maskHash := mask.inside(tagSequence)
	if d.err != nil || maskOID != oidMGF1 || maskHash.oid() != oid || !hash.noParameters() ||
		!maskHash.noParameters() ||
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
