package main

// cosignBugs are the bugs planted in ledger/cosign.
var cosignBugs = []bug{
	{"sign-before-remember", "the signer memory is written before a signature is returned", "ledger/cosign/memory.go",
		[]edit{{"s.store(next.record(s.cfg.Channel)); err", "error(nil); err"}}, "ledger/cosign", "TestSignRemembers"},
	{"promise-without-fsync", "a vote or seal is durable before it is sent", "ledger/cosign/slots.go",
		[]edit{{"	return s.file.SyncData()\n", "	return nil\n"}}, "ledger/cosign", "TestCrashInPromise"},
	{"promise-in-place", "a torn write leaves the previous record intact", "ledger/cosign/slots.go",
		[]edit{{"int64(sequence%2) * slotSize", "0 * int64(sequence)"}}, "ledger/cosign", "TestTornSlot"},
	{"unseal", "new promises preserve the earlier ones", "ledger/cosign/contradiction.go",
		[]edit{{"	case next.Sealed < old.Sealed, next.Log < old.Log:\n", "	case next.Log < old.Log:\n"}},
		"ledger/cosign", "TestNeverBreaksPromises"},
	{"sign-smaller", "a key never signs a smaller tree than before", "ledger/cosign/contradiction.go",
		[]edit{{"(st.Size < l.Size || st.Height < l.Height):", "st.Height < l.Height:"}}, "ledger/cosign",
		"TestNeverContradicts"},
	{"second-root", "a member never signs two roots at one size", "ledger/cosign/contradiction.go",
		[]edit{{"(st.Root != l.Root || st.Header != l.Header):", "st.Header != l.Header:"}}, "ledger/cosign",
		"TestRefusesSecondRootAtOneSize"},
}
