package subjects

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
)

const calls = "Phone,minutes\n+861,5\n+862,7\n+861,5\n"

func table(secret string) *Table { return testkit.Must(Read([]byte(calls), "Phone", []byte(secret))) }

func TestEachRecordIsCheckedAgainstTheDigest(t *testing.T) {
	ours := table("secret")
	found := ours.Find("+861")
	if len(found) != 2 || bytes.Equal(found[0].Salt, found[1].Salt) || ours.Find("+863") != nil {
		t.Fatalf("got %+v, want two records with their own salts", found)
	}
	for _, r := range found {
		testkit.Check(t, r.Verify(ours.Digest(), 3))
		if r.Verify(table("another secret").Digest(), 3) == nil {
			t.Error("the digest does not depend on the secret")
		}
	}
	for name, alter := range map[string]func(*Record){
		"value":  func(r *Record) { r.Fields["minutes"] = "6" },
		"column": func(r *Record) { delete(r.Fields, "minutes") },
		"index":  func(r *Record) { r.Index++ },
		"salt":   func(r *Record) { r.Salt[0]++ },
		"path":   func(r *Record) { r.Path = r.Path[1:] },
	} {
		r := table("secret").Find("+861")[0]
		if alter(&r); r.Verify(ours.Digest(), 3) == nil {
			t.Errorf("a record with another %s was accepted", name)
		}
	}
}

func FuzzRecord(f *testing.F) {
	ours := table("secret")
	f.Add(testkit.Must(json.Marshal(ours.Find("+862")[0])))
	f.Fuzz(func(t *testing.T, data []byte) {
		var r Record
		if json.Unmarshal(data, &r) == nil && r.Verify(ours.Digest(), 3) == nil && ours.Find(r.Fields["phone"]) == nil {
			t.Errorf("%+v was accepted", r)
		}
	})
}
