package profile

// CheckShape reports whether raw has the outline of exactly one DER certificate (RFC 5280 section 4.1): a
// TBSCertificate with its six required fields, an algorithm and a signature, and nothing after them. No private key
// format has this outline, so callers use it to keep keys from being sent or stored as certificates.
//
// CheckShape does not look inside the fields. A certificate that passes may still be refused by Parse or by a profile.
// The error is a *reason.Error. Its code is reason.DERTag if raw is some other structure.
func CheckShape(raw []byte) error {
	d := &der{rest: raw, lax: true}
	cert := d.inside(tagSequence)
	tbs := cert.inside(tagSequence)
	tbs.optional(tagConstructed) // version
	tbs.take(tagInteger)         // serialNumber
	for range 5 {                // signature, issuer, validity, subject, subjectPublicKeyInfo
		tbs.take(tagSequence)
	}
	if tbs.err != nil {
		return tbs.err
	}
	cert.take(tagSequence)  // signatureAlgorithm
	cert.take(tagBitString) // signatureValue
	cert.close(d)
	d.end()
	if d.err != nil {
		return d.err
	}
	return nil
}
