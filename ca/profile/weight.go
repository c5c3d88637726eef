package profile

// The weight of a signature is the processor time that verifying it takes, as a multiple of P-256's. It follows from
// the signature alone, so a sender can compute it without knowing the signer's key. A signature cannot understate it,
// because the verifiers first refuse one that is too short for the key.

// weight returns the weight of a signature of size bytes by a key of this kind. The time for RSA grows with the square
// of the size, and Cost is that of 4096 bits.
func (a Algorithm) weight(size int) uint64 {
	if a.family != familyRSA {
		return a.Cost
	}
	const basis = 4096 / 8
	n := uint64(min(size, a.SignatureSize))
	return (a.Cost*n*n + basis*basis - 1) / (basis * basis)
}

// COSEWeight returns the weight of a signature with the COSE algorithm alg. It is at least 1.
func COSEWeight(alg int64, signature []byte) uint64 {
	a, _ := ByCOSE(alg)
	return max(a.weight(len(signature)), 1)
}

// PossessionWeight returns the weight of a signature for [PublicKey.VerifyPossession].
func PossessionWeight(alg int64, signature []byte) uint64 {
	if alg != NativeSignature {
		return COSEWeight(alg, signature)
	}
	const rsaSchemes = 7 // The verifier tries each scheme that fits the key, and the largest RSA key takes longest.
	return rsaSchemes * RSA.Algorithm().weight(maxModulus/8)
}

// SPKIWeight returns the weight of a signature for [VerifySPKI].
func SPKIWeight(signature []byte) uint64 {
	for _, a := range &algorithms {
		if a.set == ledgerKeys && a.SignatureSize == len(signature) {
			return a.weight(len(signature))
		}
	}
	return COSEWeight(RSA.Algorithm().COSE, signature)
}

// CertificateWeight returns the weight of the signature on a DER certificate. It reads only the certificate's outline.
// The result is at least 1, even for malformed input.
func CertificateWeight(raw []byte) uint64 {
	cert := (&der{rest: raw, lax: true}).inside(tagSequence)
	cert.take(tagSequence) // tbsCertificate
	_, algorithm := cert.takeWhole(tagSequence)
	bits := cert.take(tagBitString)
	if cert.err != nil || len(bits) == 0 {
		return 1
	}
	return max(ParseAnySigAlg(algorithm).weight(len(bits)-1), 1)
}

// weight returns the weight of a certificate's signature of size bytes. An ECDSA algorithm does not name the curve, so
// the smallest curve whose signatures can have this size counts.
func (s SigAlg) weight(size int) (weight uint64) {
	const framing = 8 // the most that DER adds to r and s on P-256 and P-384
	for _, a := range &algorithms {
		if !s.fits(a.Kind) {
			continue
		}
		weight = a.weight(size)
		if size <= a.SignatureSize+framing {
			break
		}
	}
	return weight
}

// tooLight reports whether a certificate's signature is as short as one on a smaller curve than the key's. A signer
// produces such a signature with a probability below 2^-200.
func (c *Certificate) tooLight(key *PublicKey) bool {
	return c.SigAlg.weight(len(c.Signature)) < key.Kind.Algorithm().weight(len(c.Signature))
}
