package ledger

// OpKeepStopped records that a device which is stopped already has been revoked again.
const OpKeepStopped Op = 20

// KeepStopped withdraws every earlier approval to bring a stopped device back, which is a [Rework] or an offer with
// [Tx.Before]. A second revocation cannot do that, because it would change no status and so is refused. The owner's
// admins sign it, or a quorum.
//
// It gives reason.StateChanged unless the key is stopped, and is still its device's current key.
type KeepStopped struct {
	Target Hash `cbor:"1,keyasint"` // id of a record.Key
}
