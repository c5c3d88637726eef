package reason

// Reasons for refusing a transaction or an operation's form (10-99).
const (
	Malformed        Code = 10
	TooLarge         Code = 11
	WrongChannel     Code = 12
	Expired          Code = 13
	ExpiryTooFar     Code = 14
	BadSignature     Code = 15
	NotAuthenticated Code = 16
	Replayed         Code = 17
	BodyMismatch     Code = 18
	BadBody          Code = 19
	UnknownOperation Code = 20
	Reserved         Code = 21
	WrongSigners     Code = 22
	NotACertificate  Code = 23
	WeightExceeded   Code = 24
)

var transactions = []Reason{
	{Malformed, "malformed", "The data is not a transaction in canonical encoding."},
	{TooLarge, "too-large", "The submission exceeds a size limit. Split it into smaller transactions."},
	{WrongChannel, "wrong-channel", "The transaction names another channel."},
	{Expired, "transaction-expired", "The transaction has expired. Sign it again."},
	{ExpiryTooFar, "expiry-too-far", "The expiry is more than 24 hours after the block's time."},
	{BadSignature, "bad-signature", "A signature of the transaction does not verify."},
	{NotAuthenticated, "not-authenticated", "A signing key is not registered and belongs to no published certificate. Register it first."},
	{Replayed, "replayed", "This transaction is already on the log. Its recorded result applies."},
	{BodyMismatch, "body-mismatch", "The operation bodies do not match the digests that were signed."},
	{BadBody, "bad-body", "The operation's body cannot be decoded."},
	{UnknownOperation, "unknown-operation", "This operation number is not known."},
	{Reserved, "reserved", "This form is reserved and not accepted."},
	{WrongSigners, "wrong-signers", "The operation requires different signers."},
	{NotACertificate, "not-a-certificate", "The data sent as a certificate is not one DER certificate. The node did not store or forward it."},
	{WeightExceeded, "weight-exceeded",
		"The signatures of the operations weigh more than the transaction declares. Declare their whole weight."},
}
