package reason

// Refusals of a batch by the ledger, and what is wrong with a batch's items before they reach it.
const (
	UnknownBatch       Code = 900 // the only one that is a verdict on the log
	BatchSignerUnknown Code = 901
	BatchSignature     Code = 902
	NotAnUploader      Code = 903
	BatchRevoked       Code = 904
	BadBatchFile       Code = 910
	DuplicateSerial    Code = 911
	DuplicateKey       Code = 912
	UnreadableItem     Code = 913
	NotInBatch         Code = 914
)

var batches = []Reason{
	{UnknownBatch, "unknown-batch", "No part of this batch has been submitted."},
	{BatchSignerUnknown, "batch-signer-unknown", "The key that signed the batch is not a registered line key with the right to publish. See quorate line list."},
	{BatchSignature, "batch-signature", "The line key's signature does not match the certificates of the batch."},
	{NotAnUploader, "not-an-uploader", "A batch must be submitted by its line key, or by a service key of the same organisation with the upload right."},
	{BatchRevoked, "batch-revoked", "The batch is revoked, so no more of it can be published."},
	{BadBatchFile, "bad-batch-file", "The file is damaged, incomplete or of another kind. Copy it again from its source."},
	{DuplicateSerial, "duplicate-serial", "An earlier item of the batch has the same serial."},
	{DuplicateKey, "duplicate-key", "Another device of the batch has the same key, so both are held back. Check the devices' random number generator."},
	{UnreadableItem, "unreadable-item", "The file or CSV row does not yield a certificate."},
	{NotInBatch, "not-in-batch", "The batch has no certificate with this serial."},
}
