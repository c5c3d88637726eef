// Package batch generates, checks, submits and transfers the device certificates of a production lot.
//
// A batch is one file that a line key (a factory's signing key) signs offline. A [Writer] creates it, from new keys
// ([Make]) or from certificates that devices generated ([Importer]). [Open] verifies it, [File.Check] validates its
// certificates without a network, and a [Submitter] publishes them and keeps the receipts. [Transfers] returns the
// operations that transfer the devices to another organisation. [Recall] and [File.Drop] act on a part of a batch, and
// [File.Review] prepares the approval of a batch that replaces keys.
//
// Everything works on one slice of the file at a time. A slice is the part that fits into one transaction, about 900
// certificates. Only the search for duplicates needs memory for each device: some tens of bytes in a check or a dry
// run. A submission needs one byte for each device and at most about 40 MB more.
//
// The file of receipts is also the journal of a submission. An interrupted submission resumes from it.
//
// docs/guides/factory/README.md is the user guide.
package batch
