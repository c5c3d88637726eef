package ledger

import "github.com/quorate-pki/quorate/reason"

// CheckCertificates calls check on the certificate of every publication, rekey, issuance and CA registration among the
// operation bodies, including those inside a proposal. It reports the first failure as reason.NotACertificate.
func CheckCertificates(bodies [][]byte, check func(der []byte) error) error {
	for i, body := range bodies {
		for _, der := range certificatesIn(body, true) {
			if len(der) == 0 {
				continue
			}
			if err := check(der); err != nil {
				return reason.New(reason.NotACertificate, "operation %d: %v", i, err)
			}
		}
	}
	return nil
}

// certificatesIn returns the certificate fields of an operation body. Unlike ParseBody, it also returns them when
// another field is invalid, because such a body would still be stored.
func certificatesIn(body []byte, openProposal bool) (ders [][]byte) {
	if p := parsePublish(body); p != nil {
		return [][]byte{p.Certificate}
	}
	var w bodyWire
	if Decode(body, &w) != nil {
		return nil
	}
	switch a := w.Op.NewArguments().(type) {
	case certificateCarrier:
		_ = Decode(w.Arguments, a) // Execution refuses a body that does not decode as reason.BadBody.
		return [][]byte{a.certificate()}
	case *Propose:
		if openProposal && Decode(w.Arguments, a) == nil {
			for _, inner := range a.Bodies {
				ders = append(ders, certificatesIn(inner, false)...)
			}
		}
	}
	return ders
}
