package main

// folderBugs leave a folder unusable after a command, or let its owner use root.
var folderBugs = []bug{
	{"root-in-any-folder", "root changes nothing in another user's folder", "programs/cli/rootuser.go",
		[]edit{{`config == ""`, "true"}}, "e2e/folder", "TestTable/secret_add/root"},
	{"root-checks-only-links", "root writes no output below another user's directory", "internal/durable/root.go",
		[]edit{{"(fs.ModeDir|fs.ModeSymlink)", "fs.ModeSymlink"}},
		"programs/cli/start", "TestRootWritesNothingInAUsersDirectory"},
	{"root-stays-root", "root writes a node's new keys as the folder's owner", "programs/cli/permission_unix.go",
		[]edit{{"if info == nil {", "if true {"}}, "e2e/folder", "TestTable/^rotate/root"},
	{"offline-keys-on-node-disk", "init keeps offline keys off the node's disk", "programs/installation/create.go",
		[]edit{{`OfflineDir+"/keys"`, `NodeDir+"/all"`}}, "e2e/folder", "TestTable/init_vendor/mounts"},
	{"half-created-folder-stays", "a killed init can be repeated", "programs/installation/stage.go",
		[]edit{{"if !waiting {", "if true || !waiting {"}}, "e2e/folder", "TestTable/init_vendor/killed"},
	{"node-sees-half-a-key", "a killed rotation leaves the node able to start", "programs/member/rotation.go",
		[]edit{{`prefix, suffix = ".", ".tmp"`, `prefix, suffix = "", ".tmp"`}},
		"e2e/folder", "TestTable/^rotate/killed/log.key"},
	{"empty-key-stays", "a command can be repeated after it has left an empty key", "programs/cli/passphrase.go",
		[]edit{{"input.RemoveEmpty(name)", `input.RemoveEmpty("")`}}, "e2e/folder", "TestTable/issuer_request/killed"},
}
