package reason

// Failures of DID resolution. They are never on the log.
const (
	InvalidDID               Code = 800
	InvalidDIDURL            Code = 801
	InvalidDIDOptions        Code = 802
	DIDNotFound              Code = 803
	DIDMediaTypeNotSupported Code = 804
	DIDMethodNotSupported    Code = 805
	DIDFeatureNotSupported   Code = 806
	DIDNotProved             Code = 807
)

var dids = []Reason{
	{InvalidDID, "invalid-did", "The DID does not have the syntax of did:quorate."},
	{InvalidDIDURL, "invalid-did-url", "The DID URL is malformed."},
	{InvalidDIDOptions, "invalid-did-options", "A resolution option has an invalid value."},
	{DIDNotFound, "did-not-found", "The node knows no such DID, version or fragment."},
	{DIDMediaTypeNotSupported, "did-media-type-not-supported", "The resolver offers none of the accepted media types."},
	{DIDMethodNotSupported, "did-method-not-supported", "The resolver supports only did:quorate."},
	{DIDFeatureNotSupported, "did-feature-not-supported", "The resolver does not support this option."},
	{DIDNotProved, "did-not-proved", "The DID document does not follow from the proofs that came with it."},
}
