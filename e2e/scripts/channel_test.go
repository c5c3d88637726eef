//go:build e2e

package scripts

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/crypto/ssh"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/member"
)

// founds DIR FLAG... runs `quorate init` on free ports. It sets $PORT_DIR, in capitals, to the port of the node's API,
// and $PEER_DIR to its peer address.
func scriptFounds(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) < 1 {
		ts.Fatalf("usage: founds DIR FLAG...")
	}
	port, err := freeport.Range(installation.PortCount)
	ts.Check(err)
	ts.Setenv("PORT_"+strings.ToUpper(args[0]), strconv.Itoa(port))
	ts.Setenv("PEER_"+strings.ToUpper(args[0]), "127.0.0.1:"+strconv.Itoa(port+1))
	// The saved context must not become the default of the script's other commands.
	command := []string{"QUORATE_CONFIG=" + ts.MkAbs(args[0]+".contexts/config.json"),
		"quorate", "init", "--host", "127.0.0.1", "--port", strconv.Itoa(port)}
	program("env")(ts, neg, append(command, args...))
}

// openssh KEY FILE writes the private key in the file KEY in OpenSSH's format.
func scriptOpenSSH(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: openssh KEY FILE")
	}
	key, err := ca.ReadSigner(ts.MkAbs(args[0]))
	ts.Check(err)
	block, err := ssh.MarshalPrivateKey(key, "")
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(args[1]), pem.EncodeToMemory(block), 0o600))
}

// hides SECRET,... PATH... checks that no file at or below the paths has a secret in its name or contents. A secret is
// a literal string or a certificate's file, which is searched for in several encodings. With "!", every secret must be
// found, which shows that the search works.
func scriptHides(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) < 2 {
		ts.Fatalf("usage: hides SECRET,... PATH...")
	}
	forms, always := map[string][]byte{}, map[string]bool{}
	for _, s := range strings.Split(args[0], ",") {
		if filepath.Ext(s) == ".der" {
			forms[s], always[s] = []byte(ts.ReadFile(s)), true
			continue
		}
		if filepath.Ext(s) != ".pem" {
			forms[s], always[s] = []byte(s), true
			continue
		}
		der, err := ca.ReadCertificate(ts.MkAbs(s))
		ts.Check(err)
		cert, err := profile.Parse(der)
		ts.Check(err)
		spki, sum := ledger.Sum(cert.SPKI), ledger.Sum(der)
		for name, form := range map[string][]byte{
			"DER":           der,
			"key":           cert.SPKI,
			"key id":        spki[:],
			"fingerprint":   sum[:],
			"TBS":           cert.TBS,
			"serial number": cert.Serial,
			"device serial": []byte(cert.DeviceSerial),
			"DNS name":      []byte(cert.DNSNames[0]),
			"key bits":      cert.KeyBits,
		} {
			forms[s+": "+name] = form
			forms[s+": "+name+" in hex"] = []byte(hex.EncodeToString(form))
			forms[s+": "+name+" in base64"] = []byte(base64.StdEncoding.EncodeToString(form))
			always[s+": "+name] = true
		}
	}
	found := map[string]string{}
	search := func(path string, data []byte) {
		for name, form := range forms {
			if bytes.Contains(data, form) {
				found[name] = path
			}
		}
	}
	for _, root := range args[1:] {
		ts.Check(filepath.WalkDir(ts.MkAbs(root), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			search(path, []byte(path[len(ts.MkAbs(".")):]))
			data, err := os.ReadFile(path)
			search(path, data)
			return err
		}))
	}
	for name := range forms {
		switch path, seen := found[name]; {
		case seen && !neg:
			ts.Fatalf("found %s in %s", name, path)
		case !seen && neg && always[name]:
			ts.Fatalf("did not find %s", name)
		}
	}
}

// asks KEY ADDRESS MEMBER GENESIS connects to MEMBER's peer address with the TLS key in the file KEY. It requests the
// checkpoint of the channel that GENESIS starts. MEMBER must answer, or with "!" must not.
func scriptAsks(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 4 {
		ts.Fatalf("usage: asks KEY ADDRESS MEMBER GENESIS")
	}
	name, address, target := args[0], args[1], args[2]
	of, err := member.ReadGenesis(ts.MkAbs(args[3]))
	ts.Check(err)
	key, err := ca.ReadSigner(ts.MkAbs(name))
	ts.Check(err)
	n, err := peer.New(peer.Config{Members: of.Set, Self: "client", Key: key,
		Addresses: map[string]string{target: address}, Now: time.Now, Log: slog.New(slog.DiscardHandler)})
	ts.Check(err)
	defer n.Close()
	resp, err := n.Client().Get("http://" + target + "/peer/1/checkpoint")
	if err != nil {
		if !neg {
			ts.Fatalf("%v", err)
		}
		return
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	ts.Check(err)
	if !strings.HasPrefix(string(body), of.Set.Origin(0)+"\n") {
		ts.Fatalf("%s answers %q", target, body)
	}
	if neg {
		ts.Fatalf("%s answered %s, which is not a member of the channel", target, name)
	}
}
