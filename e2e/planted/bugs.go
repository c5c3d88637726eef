package main

import "slices"

// bugs lists every planted bug. The packages that order, sign and store the log have most of them.
var bugs = slices.Concat(
	commitBugs, cosignBugs, orderBugs, queueBugs, nodeBugs, clockBugs,
	unitingBugs,
	wallClockBugs,
	backupBugs,
	folderBugs,
	ownCABugs,
	durableBugs, stateBugs, frozenBugs, recallBugs, revocationBugs,
	cardBugs, gatewayBugs, loginBugs, silenceBugs, policyBugs,
	answerBugs, historyBugs, theftBugs,
)
