package integration

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/reason"
)

func TestMatch(t *testing.T) {
	const bob, crook, stranger, idNumber = "+8613900000002", "+8613900000666", "+8613900000999", "110101199001011234"
	p := newPersonTest(t, operatorstest.Start(t, 1))
	at := func(o operatorstest.Operator) func(code int, want string, args ...string) {
		return func(code int, want string, args ...string) {
			t.Helper()
			got, output := cli.Execute(t.Context(), tree.New(), append(args, "--service", o.AdminFile())...)
			if got != code || !strings.Contains(strings.Join(strings.Fields(output), " "), want) {
				t.Fatalf("%q: exit code %d, want %d and %q in:\n%s", args, got, code, want, output)
			}
		}
	}
	one, two := at(p.OpOne), at(p.OpTwo)
	two(0, "", "person", "enrol", "--phone", bob, "--no-card", "--name", "Bob Li", "--claim", "id_number="+idNumber)
	two(0, "", "person", "credential", "issue", bob, "--wallet", p.file("wallet"), "--claim", "phone_number")
	one(1, "op-one has not joined", "person", "match", "query", bob)
	one(0, "has 0 tags", "person", "match", "join")
	one(1, "no other operator has joined", "person", "match", "query", bob)
	two(0, "has 2 tags", "person", "match", "join")
	two(0, "Added 1 number", "person", "match", "add", crook, "--reason", "fraud")
	two(0, crook+" fraud", "person", "match", "list")

	one(0, crook+" - blocklisted (fraud) op-two 2", "person", "match", "query", crook)
	one(0, bob+" op-two none", "person", "match", "query", bob, "--name", "Bob Li", "--id-number", idNumber)
	p.expect("writing", os.WriteFile(p.file("numbers"), []byte(stranger+"\n"+bob+",Mallory,1\n"), 0o600),
		reason.Accepted)
	one(0, `"kind": "identity-conflict"`, "person", "match", "query", "--file", p.file("numbers"), "--json")
	two(0, "op-one may send 7 elements", "person", "match", "quota", "7", "--operator", "op-one")
	one(3, "unknown - - The results are incomplete, because op-two did not answer: match-quota", "person", "match",
		"query", crook, stranger)

	var tags []byte
	p.expect("reading the list", p.OpTwo.Env.DB.QueryRow(`SELECT entries FROM match_lists`).Scan(&tags),
		reason.Accepted)
	two(0, "op-one 0 6 7", "person", "match", "rotate")
	two(0, "Removed 1 number", "person", "match", "remove", crook)
	one(0, crook+" - none", "person", "match", "query", crook)
	one(0, "op-two 7 0 10000", "person", "match", "publish")
	two(0, "does not exchange", "person", "match", "leave")
	var counts []string
	for c, err := range p.Client.Contracts().QueryAll(t.Context(), match.Contract, "counts", map[string]any{}) {
		p.expect("reading the counts", err, reason.Accepted)
		counts = append(counts, fmt.Sprint(c))
	}
	all := strings.Join(counts, " ")
	if !strings.Contains(all, "peer:op-two sent:7") || !strings.Contains(all, "answered:7") {
		t.Errorf("the ledger has the counts %s", all)
	}

	secrets := [][]byte{[]byte(idNumber)}
	for entry := range slices.Chunk(tags, 24) {
		secrets = append(secrets, entry[:16])
	}
	for _, number := range []string{bob, crook, stranger} {
		with, without := sha256.Sum256([]byte(number)), sha256.Sum256([]byte(number[1:]))
		secrets = append(secrets, []byte(number[3:]), with[:], without[:])
	}
	expectNotOnNodes(p, secrets)
}

// expectNotOnNodes checks that only the operators' own files contain any of the secrets, in binary, hexadecimal or
// base64.
func expectNotOnNodes(p *personTest, secrets [][]byte) {
	onNodes := func(needle []byte) []string {
		return slices.DeleteFunc(p.search(needle), func(path string) bool {
			return strings.HasPrefix(path, filepath.Join(p.Dir, "services"))
		})
	}
	if len(onNodes([]byte("member/op-two"))) == 0 {
		p.t.Fatal("the search does not find what the contract has stored")
	}
	for _, secret := range secrets {
		for _, form := range []string{
			string(secret),
			hex.EncodeToString(secret),
			base64.RawStdEncoding.EncodeToString(secret),
			base64.RawURLEncoding.EncodeToString(secret),
		} {
			if found := onNodes([]byte(form)); len(found) > 0 {
				p.t.Errorf("%q is in %s", form, found)
			}
		}
	}
}
