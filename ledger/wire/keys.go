package wire

// MaxKeys is the largest number of keys in one [KeyQueries].
const MaxKeys = 1024

// KeyQueries asks what has become of devices' keys. The answer has no proofs, so that a client can ask every node about
// a whole production lot.
type KeyQueries struct {
	Keys        []KeyQuery `json:"keys"`
	MinTreeSize uint64     `json:"min_tree_size,omitempty"` // the node first waits until its tree has this size
}

// A KeyQuery names a key. All its values are in hex.
type KeyQuery struct {
	// Key is the SHA-256 of a SubjectPublicKeyInfo if Owner is set, and otherwise the id of a key record.
	Key   string `json:"key"`
	Owner string `json:"owner,omitempty"` // the id of the organisation whose record of the key is meant
	TBS   string `json:"tbs,omitempty"`   // with Owner: the SHA-256 of a TBSCertificate for the key
}

// KeyReports answers KeyQueries, in the same order.
type KeyReports struct {
	Keys []KeyReport `json:"keys"`
}

// A KeyReport is a node's unverified report on a key and its device. Ids are in hex.
type KeyReport struct {
	Record   string `json:"record,omitempty"`   // the id of the key's record; empty if the key is not published
	Device   string `json:"device,omitempty"`   // the device hash
	Current  string `json:"current,omitempty"`  // the record of the device's current key, if that is another one
	Reworked string `json:"reworked,omitempty"` // the record of a later key that the owner's admins gave the device
	Advance  uint64 `json:"advance,omitempty"`  // the log index at which an unpublished key was revoked in advance

	// The remaining fields describe the device's current key.
	Unrevoked []UnrevokedCertificate `json:"unrevoked,omitempty"` // oldest first
	Unclaimed bool                   `json:"unclaimed,omitempty"` // all its certificates started revoked
	KeyFacts
}

// An UnrevokedCertificate is an identity certificate that is good or suspended. It may have expired.
type UnrevokedCertificate struct {
	LogIndex uint64 `json:"log_index"`
	Batch    string `json:"batch,omitempty"` // the id of the batch that published it
}

// KeyFacts is the part of a [KeyReport] that a client does not verify.
type KeyFacts struct {
	Blocklisted       bool `json:"blocklisted,omitempty"`
	Compromised       bool `json:"compromised,omitempty"` // the key is blocklisted for the reason keyCompromise
	Retired           bool `json:"retired,omitempty"`
	Independent       bool `json:"independent,omitempty"`         // the device has an independent activation
	SuspendedByQuorum bool `json:"suspended_by_quorum,omitempty"` // a quorum has suspended a certificate
	StoppedInBulk     bool `json:"stopped_in_bulk,omitempty"`     // only its endorser or vendor was revoked
	// LastRevocation is the log index at which a stopped key was last revoked, even if that changed no status.
	LastRevocation uint64 `json:"last_revocation,omitempty"`

	// These describe the certificate that KeyQuery.TBS names.
	Published       bool `json:"published,omitempty"`
	Listed          bool `json:"listed,omitempty"`           // it is revoked in advance, with a listing for CRLs
	StartsRevoked   bool `json:"starts_revoked,omitempty"`   // it or its key is revoked in advance
	StartsSuspended bool `json:"starts_suspended,omitempty"` // it or its key is suspended in advance
}
