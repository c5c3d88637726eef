package wire

// ContractHistory is a page of the writes to a key, newest first, or of the calls with a business id, oldest first.
type ContractHistory struct {
	Entries []Proved `json:"entries"`
	Next    uint64   `json:"next,omitempty"` // the parameter from of the next page; absent on the last
}

// ContractEvents is a page of the calls of a contract that emitted events. It carries no proof.
type ContractEvents struct {
	Calls []Event `json:"calls"`
	Next  uint64  `json:"next"` // the parameter from of the next request
}
