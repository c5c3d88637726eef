package reason

// Errors from signing and submitting an offer file. They are never on the log.
const (
	OfferUnsupported Code = 1420
	OfferIncomplete  Code = 1421
	OfferTooEarly    Code = 1422
)

var offers = []Reason{
	{OfferUnsupported, "offer-unsupported", "The offer contains an operation that this command cannot show, so it cannot be signed."},
	{OfferIncomplete, "offer-incomplete", "Every key that the offer names must sign it with quorate sign before it is submitted."},
	{OfferTooEarly, "offer-too-early", "The ledger accepts an offer only in the last 24 hours before it expires."},
}
