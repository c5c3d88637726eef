package audittrail

// AnchorWork is the work limit of an anchor.
const AnchorWork = anchorWork

// Sum lets tests forge records.
func (r *Record) Sum() Hash { return r.sum() }
