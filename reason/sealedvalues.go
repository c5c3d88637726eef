package reason

// Errors that concern sealed values. They are never on the log.
const (
	BadSealedValue     Code = 1760
	NoEncryptionKey    Code = 1761
	NotARecipient      Code = 1762
	CommitmentMismatch Code = 1763
	BadSealedProof     Code = 1764
)

var sealedValues = []Reason{
	{BadSealedValue, "bad-sealed-value", "The sealed value is malformed, too large or incomplete, or was sealed for another context."},
	{NoEncryptionKey, "no-encryption-key", "The organisation has no valid encryption key. It can publish one with `quorate encryption-key rotate`."},
	{NotARecipient, "not-a-recipient", "The value is not sealed to any of the given encryption keys."},
	{CommitmentMismatch, "commitment-mismatch", "What the sender encrypted does not match its commitment. `quorate sealed-value prove` shows this to others."},
	{BadSealedProof, "bad-sealed-proof", "The proof shows neither the content of this sealed value nor a mismatch."},
}
