// Package record defines how a node indexes the final state: the kinds of record, their keys and their values. Other
// packages read them through a [Reader].
//
// Every record is derived from the log, and no record is signed. Package ledger has the formats that are.
package record
