package ocsp

// Proofs let a relying party check an answer against the consortium's trust policy instead of trusting this node.
// Package verify checks both proofs.
//
// A client asks for them with the extension oidProofs in requestExtensions, with the value NULL. Each answer about a
// published certificate then has a non-critical extension with the same OID in singleExtensions. Its value is
//
//	Proofs ::= SEQUENCE { receipt OCTET STRING, status OCTET STRING }
//
// The proofs refer to the checkpoint that thisUpdate was taken from, or to a newer one.
type Proofs struct {
	Receipt []byte // tlog-proof of the publication (docs/reference/formats/README.md)
	Status  []byte // tlog-proof of the newest epoch, with the status
	State   State  // the state that Status proves
}

// maxProofs is the maximum number of certificates in a request for proofs. The proofs for one take about 4 kB.
const maxProofs = 16

// Building proofs costs much more than signing, so the requests for them have their own slots.
const (
	// maxProvers is the number of slots. A free one goes to the waiting client that holds the fewest.
	maxProvers = 32
	// clientProofs limits the requests of one client that run or wait. It exceeds what an operator's relay keeps open,
	// because a refusal would hit the relay's clients at random.
	clientProofs = 256
)

// proofs writes the extension.
func (w *writer) proofs(p *Proofs) {
	mark := w.mark()
	w.element(tagOctets, p.Status)
	w.element(tagOctets, p.Receipt)
	w.wrap(tagSequence, mark)
	w.wrap(tagOctets, mark)
	w.oid(oidProofs)
	w.wrap(tagSequence, mark)
}
