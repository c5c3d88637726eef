package main

// gatewayBugs are the bugs planted in the gateway's handling of strongSwan.
var gatewayBugs = []bug{
	{"event-while-subscribing", "a tunnel that opens while the gateway connects to charon does not hang it",
		"gateway/vici.go", []edit{{"if !c.subscribed.Load() {", "if false {"}},
		"gateway", "TestVICI"},
	{"long-list-loses-items", "the gateway sees every tunnel of a busy charon", "gateway/vici.go",
		[]edit{{"make(chan struct{}, viciBacklog)", "make(chan struct{}, 1<<20)"}},
		"gateway", "TestVICI"},
	{"unseen-tunnel-is-new", "a revoked certificate keeps no tunnel that it had while the gateway was down",
		"gateway/sahistory.go", []edit{{"h.sas[keyOf(section)].after", "h.flushed"}},
		"gateway", "TestSAHistory"},
	{"rekey-loses-history", "a renewed cell does not lose its tunnel at each rekeying", "gateway/sahistory.go",
		[]edit{{"h.sas[keyOf(old)].after", "flush{}"}},
		"e2e/gateways", "TestBusyCharon"},
	{"list-with-children", "a peer cannot hide its tunnel behind many CHILD SAs", "gateway/strongswan.go",
		[]edit{{`map[string]string{"child": noName}`, "nil"}},
		"e2e/gateways", "TestThiefOutgrowsList"},
	{"unknown-connection-is-ready", "a gateway that watches a misspelt connection is not ready", "gateway/gateway.go",
		[]edit{{`g.Check("strongswan", w.checkConnections)`, ""}},
		"e2e/gateways", "TestThiefOutgrowsList"},
	{"log-blocks", "a daemon goes on while nobody reads its log", "daemon/logwriter.go",
		[]edit{{"time.After(logPatience)", "time.After(time.Hour)"}},
		"daemon", "TestUnreadLog"},
}
