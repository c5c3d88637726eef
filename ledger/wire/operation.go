package wire

import "github.com/quorate-pki/quorate/ledger"

// Operation is an encoded operation, from a proposal or a log entry. Package client/describe explains it to people.
type Operation struct {
	Kind string `json:"kind"` // the operation's name
	Body []byte `json:"body"` // the operation's bytes, base64
	ID   string `json:"id"`   // hex; if the operation registers an organisation or a namespace, it gets this id
}

// NewOperation returns the operation with the given body and [ledger.RecordID].
func NewOperation(body []byte, id ledger.OrgID) Operation {
	op, _, _ := ledger.ParseBody(body) // A malformed body is named by its number.
	return Operation{Kind: op.String(), Body: body, ID: id.String()}
}

// Args returns the decoded arguments, such as a *ledger.Namespace. It returns nil if the body is malformed.
func (o Operation) Args() any {
	_, args, err := ledger.ParseBody(o.Body)
	if err != nil {
		return nil
	}
	return args
}

// ArgsOf returns an operation's arguments if they have the type T, and otherwise nil.
func ArgsOf[T any](o Operation) *T {
	args, _ := o.Args().(*T)
	return args
}

// Operations returns the operations that the entry proposes, or else its own operation. It returns nil if the entry
// is not an operation.
func (out *Event) Operations() []Operation {
	if out.Proposal != nil {
		return out.Proposal.Operations
	}
	entry, err := ledger.ParseEntry(out.Entry)
	if err != nil || entry.Op == nil {
		return nil
	}
	return []Operation{OperationIn(entry.Op)}
}

// OperationIn returns the operation of a log entry.
func OperationIn(entry *ledger.OpEntry) Operation {
	var id ledger.OrgID
	if e := &entry.Effects; len(e.Namespaces) == 1 {
		id = e.Namespaces[0]
	} else if e.Owner != nil {
		id = *e.Owner
	}
	return NewOperation(entry.Body, id)
}
