//go:build e2e

package scripts

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/programs/installation"
)

// folders DIR [SETTING...] prepares the member folders of a stopped consortium to run as separate processes. See the
// README in testdata/script.
func scriptFolders(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: folders DIR [SETTING...]")
	}
	folders, err := filepath.Glob(ts.MkAbs(args[0] + "/members/ca-?"))
	ts.Check(err)
	address := func(name string) string {
		scriptPorts(ts, false, []string{strings.ToUpper(name)})
		return "127.0.0.1:" + ts.Getenv("PORT_"+strings.ToUpper(name))
	}
	peers := map[string]string{}
	for _, folder := range folders {
		peers[filepath.Base(folder)] = address("PEER_" + folder[len(folder)-1:])
	}
	for _, folder := range folders {
		path, letter := filepath.Join(folder, installation.ConfigName), folder[len(folder)-1:]
		f, err := installation.ReadFile(path)
		ts.Check(err)
		f.Monitor, f.Log = "unix:monitor.sock", "warn"
		f.Node.Listen, f.Node.ListenPeers, f.Node.Peers = address(letter), peers[f.Node.Member], peers
		ts.Check(json.Unmarshal([]byte("{"+strings.Join(args[1:], ",")+"}"), f.Node))
		ts.Check(f.Write(path))
		ts.Check(os.Symlink(folder, ts.MkAbs(letter)))
	}
}

// intact DIR [BINARY] runs `quorate node check` for each member folder of a stopped consortium. No node's data may
// differ from its log, and logs of equal size must have the same root.
func scriptIntact(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 || len(args) > 2 {
		ts.Fatalf("usage: intact DIR [BINARY]")
	}
	configs, _ := filepath.Glob(ts.MkAbs(args[0] + "/members/*/" + installation.ConfigName))
	if len(configs) == 0 {
		ts.Fatalf("%s has no member folders", args[0])
	}
	roots := map[uint64]string{}
	for _, config := range configs {
		ts.Check(ts.Exec(append(args, "quorate")[1], "node", "check", "--json", "--config", config))
		var log struct {
			Size uint64
			Root string
		}
		ts.Check(json.Unmarshal([]byte(ts.ReadFile("stdout")), &log))
		if other, ok := roots[log.Size]; ok && other != log.Root {
			ts.Fatalf("%s has a different root at size %d than another node", config, log.Size)
		}
		roots[log.Size] = log.Root
	}
}
