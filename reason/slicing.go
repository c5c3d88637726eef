package reason

// Refusals at the border between two mobile networks. They are never on the log.
const (
	OfferInvalid     Code = 1300
	AnchorInvalid    Code = 1301
	SBIMalformed     Code = 1302
	SBITooLarge      Code = 1303
	SliceViewStale   Code = 1304
	NotSEPP          Code = 1305
	NoAnchor         Code = 1306
	SEPPNotGood      Code = 1307
	NoLink           Code = 1308
	LinkStopped      Code = 1309
	WrongPLMN        Code = 1310
	PathNotLinked    Code = 1311
	SliceNotLinked   Code = 1312
	SliceMissing     Code = 1313
	NoRouteToPLMN    Code = 1314
	SEPPNotReachable Code = 1315
	OperationUnknown Code = 1316
	ResourceUnknown  Code = 1317
	TooManyResources Code = 1318
	AnswerWithheld   Code = 1319
)

var slicing = []Reason{
	{OfferInvalid, "offer-invalid", "The offer is malformed, or its terms are invalid or were altered."},
	{AnchorInvalid, "anchor-invalid", "The certificates cannot be a trust anchor of this PLMN."},
	{SBIMalformed, "sbi-malformed", "The request is malformed, or its receiver could read it in another way than the gate."},
	{SBITooLarge, "sbi-too-large", "The request's body is larger than the gate accepts."},
	{SliceViewStale, "slice-view-stale", "The local view of the ledger is older than the maximum age."},
	{NotSEPP, "not-sepp", "The peer's certificate is not that of a SEPP, or names no PLMN."},
	{NoAnchor, "no-anchor", "The peer's certificate was not issued by a trust anchor of every PLMN that it names."},
	{SEPPNotGood, "sepp-not-good", "The peer's certificate is unpublished, revoked, suspended or outside its validity period."},
	{NoLink, "no-link", "There is no such link, or it has not begun."},
	{LinkStopped, "link-stopped", "Every link with the peer is suspended, blocked or has ended."},
	{WrongPLMN, "wrong-plmn", "The request names a PLMN that is not its sender's or its receiver's."},
	{PathNotLinked, "path-not-linked", "No active link permits this API in this direction."},
	{SliceNotLinked, "slice-not-linked", "No single active link has this API and all slices that the request names."},
	{SliceMissing, "slice-missing", "The operation must name its slice, and the request names none."},
	{NoRouteToPLMN, "no-route-to-plmn", "The gate has no address for the PLMN that the request is for."},
	{SEPPNotReachable, "sepp-not-reachable", "The gate could not pass the request on to the next SEPP."},
	{OperationUnknown, "operation-unknown", "The gate does not know this operation, so it cannot tell which slice the request is for."},
	{ResourceUnknown, "resource-unknown", "The gate has no record that this partner created the session or subscription."},
	{TooManyResources, "too-many-resources", "The partner has as many sessions and subscriptions as the gate records for it."},
	{AnswerWithheld, "answer-withheld", "The gate withheld the answer, because it could not attribute it to a linked slice."},
}
