package main

// theftBugs each break the second promise in docs/concepts/promises.md. The search must find them by itself.
var theftBugs = []bug{
	theft("thief-fails-vote", "the vote on admins ignores statuses in advance", "ledger/state/orgchange.go",
		"checkNoIdentity(c.Organisation, ledger.Sum(spki))", "checkUnpublished(c.Organisation, spki)"),
	theft("thief-fills-keys", "a thief's keys do not count against the new admins", "ledger/state/orgchange.go",
		"max(k.LogIndex, k.Decision) >= since", "(true || since > 0)"),
	theft("lower-index-refused", "a bulk revocation can be repeated with a lower index",
		"ledger/state/bulkrevocation.go", "case firstUncovered(", "case false && firstUncovered("),
	theft("second-thief-stays", "a thief cannot fail the members' second revocation of an organisation",
		"ledger/state/bulkrevocation.go", "ScopeOrganisation && by == ledger.ByQuorum:", "ScopeOrganisation && false:"),
	theft("disabled-ca-registers", "a CA that is disabled with its organisation cannot be registered again",
		"ledger/state/ca.go", "r.needsCountersignature(r.keys[id])", "len(r.bulkRevocations(id[:])) > 0"),
	theft("foreign-device-lost", "a foreign device can be published again after its operator's revocation",
		"ledger/state/foreign.go", "s.registry.bulkRevocations(k.Owner[:])", "nil"),
	theft("suspended-keeps-roaming", "a suspended operator can suspend its link",
		"ledger/state/call.go", `c.Command == "suspend"`, "false"),
	theft("no-repair-while-suspended", "the owner removes a thief's token keys before anybody trusts it again",
		"ledger/state/call.go", "allowed = o.Repairing", "allowed = false"),
	theft("thief-repairs", "only the new admins of a suspended organisation can register keys",
		"ledger/state/call.go", "ledger.OrgActive || o.Repairing", "ledger.OrgActive || true"),
	theft("release-outlives-key", "the release of a person ends with the key that made it",
		"ledger/state/roles.go", "if h.st.registry.needsCountersignature(", "if false && h.st.registry.needsCountersignature("),
	theft("rotation-ends-links", "a link from before a bulk revocation's index survives",
		"slicing/records.go", "if r.From <= created {", "if true {"),
	theft("revoked-keeps-anchors", "an organisation's bulk revocation ends its anchors",
		"slicing/records.go", "[][]byte{id, k.Owner[:]}", "[][]byte{id}"),
	theft("ended-keeps-roaming", "an ended operator stops roaming",
		"slicing/records.go", "if ended {", "if ended && false {"),
	{"peer-reports-retired-key", "what a thief has cosigned does not keep a member from signing with its new key",
		"ledger/commit/machine.go", []edit{{" || m.chain.retired(key)", ""}},
		"ledger/node", "TestRotationEvictsThiefOfNodeKeys"},
	{"retired-key-binds-member", "a dishonest peer cannot hold a thief's cosignature against a member",
		"ledger/node/rejoin.go", []edit{{"if row == nil || bytes.Equal(", "if row != nil || bytes.Equal("}},
		"ledger/node", "TestRotationEvictsThiefOfNodeKeys"},
	{"previous-key-shares-slots", "the thief of a member's previous TLS key cannot take its slots",
		"ledger/node/peerapi.go", []edit{{"inbound.Take(peer.SenderOf(", "inbound.Take(peer.Of("}},
		"ledger/node", "TestThiefOfTLSKeyTakesNoSlots"},
	{"previous-key-shares-connections", "the thief of a member's previous TLS key cannot take its connections",
		"ledger/peer/serve.go", []edit{{"m.from == peer && m.key == key", "m.from == peer"}},
		"ledger/peer", "TestRetiredKeyTakesNoConnections"},
}

func theft(name, promise, file, from, to string) bug {
	return bug{
		name:    name,
		promise: promise,
		file:    file,
		edits:   []edit{{from, to}},
		pkg:     "e2e/theft",
		run:     "TestThiefIsEvicted",
	}
}
