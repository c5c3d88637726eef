package main

// durableBugs are the bugs planted in internal/durable.
var durableBugs = []bug{
	{"skip-fsync", "a signature is durable before it is sent", "internal/durable/durablefs/durablefs.go",
		[]edit{{"	err = f.Sync()\n", ""}}, "ledger/cosign", "TestCrashInSign"},
	{"skip-directory-fsync", "a rename is durable when Replace returns", "internal/durable/durablefs/durablefs.go",
		[]edit{{"	err = d.Sync()\n", ""}}, "ledger/cosign",
		"TestCrashInSign"},
	{"directories-unsynced", "a tile is durable before the index refers to its entries",
		"internal/durable/durablefs/durablefs.go",
		[]edit{{"for _, dir := range dirs {", "for _, dir := range dirs[:0] {"}}, "ledger/node",
		"TestRestoreCrashEverywhere"},
}
