package cli

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

// ReceiptBeside is where submit writes an item's receipt: beside its file.
func ReceiptBeside(it client.Item) string { return it.Name + ".tlog-proof" }

// ReceiptIn is where submit --out writes it: by the SHA-256 of the certificate.
func ReceiptIn(dir string) func(client.Item) string {
	return func(it client.Item) string {
		return filepath.Join(dir, fmt.Sprintf("%x.tlog-proof", sha256.Sum256(it.DER)))
	}
}

func fromFiles(files []string) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		for _, f := range files {
			der, err := input.ReadCertificate(f)
			if !yield(client.Item{Name: f, DER: der}, err) || err != nil {
				return
			}
		}
	}
}

func fromStream(in io.Reader) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		n := 0
		for der, err := range ca.Stream(in) {
			n++
			if err != nil {
				err = input.Usage(err)
			}
			if !yield(client.Item{Name: fmt.Sprintf("certificate %d", n), DER: der}, err) || err != nil {
				return
			}
		}
		if n == 0 {
			yield(client.Item{}, input.Usage(errors.New("no certificate in the input")))
		}
	}
}

// Certificates reads what a command line names, one certificate at a time: files, directories with all below them, and
// "-" for a PEM stream.
func Certificates(names []string, in io.Reader) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		for _, name := range names {
			var items iter.Seq2[client.Item, error]
			switch info, err := os.Stat(name); {
			case name == "-":
				items = fromStream(in)
			case err != nil:
				yield(client.Item{}, input.Usage(err))
				return
			case info.IsDir():
				files, err := certificateFiles(name)
				if err != nil {
					yield(client.Item{}, input.Usage(err))
					return
				}
				items = fromFiles(files)
			default:
				items = fromFiles([]string{name})
			}
			for it, err := range items {
				if !yield(it, err) || err != nil {
					return
				}
			}
		}
	}
}

// Readable is certificates where something is written for each: a file that is none is told before anything is sent,
// however many there are before it. A stream is sent as it comes.
func Readable(names []string, in io.Reader) (iter.Seq2[client.Item, error], error) {
	items := Certificates(names, in)
	if slices.Contains(names, "-") {
		return items, nil
	}
	for _, err := range items {
		if err != nil {
			return nil, err
		}
	}
	return items, nil
}

// Batched hands certificates on as they come, at most ledger.MaxOperations at a time, those before one that cannot be
// read, too.
func Batched(items iter.Seq2[client.Item, error], do func([]client.Item) error) error {
	var batch []client.Item
	for it, err := range items {
		if err != nil {
			if len(batch) > 0 {
				err = errors.Join(do(batch), err)
			}
			return err
		}
		if batch = append(batch, it); len(batch) == ledger.MaxOperations {
			if err := do(batch); err != nil {
				return err
			}
			batch = batch[:0]
		}
	}
	if len(batch) == 0 {
		return nil
	}
	return do(batch)
}

// Distinct are the certificates without those that come again, and where each item's is among them.
func Distinct(items []client.Item) (ders [][]byte, at []int) {
	seen := map[string]int{}
	for _, it := range items {
		if _, ok := seen[string(it.DER)]; !ok {
			seen[string(it.DER)] = len(ders)
			ders = append(ders, it.DER)
		}
		at = append(at, seen[string(it.DER)])
	}
	return ders, at
}

// certificateFiles are the files of a directory, and below it, that may be a certificate by their names, in order. One
// that holds only another kind of PEM, such as the key beside a certificate, is passed over; one that is spoiled is
// not. A link to a file counts as the file; one to a directory is not followed, for it may lead in a circle.
func certificateFiles(dir string) (files []string, err error) {
	root := dir + string(filepath.Separator) // else one that is itself a link would not be looked into
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !slices.Contains([]string{".pem", ".crt", ".cer", ".der"}, strings.ToLower(filepath.Ext(path))) {
			return err
		}
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			return err
		}
		data, err := input.ReadSmall(path, input.MaxProofFile)
		if err != nil {
			return err
		}
		if bytes.Contains(data, []byte("-----BEGIN ")) && !bytes.Contains(data, []byte("-----BEGIN CERTIFICATE-----")) {
			return nil
		}
		files = append(files, path)
		return nil
	})
	if err == nil && len(files) == 0 {
		err = fmt.Errorf("no certificate in %s (.pem, .crt, .cer, .der)", dir)
	}
	return files, err
}

// Tally tells how certificates stand, a line each, and counts.
type Tally struct {
	out    io.Writer
	json   bool // without the counts
	all    int
	counts map[string]int
	order  []string // of counts, as they came
	exit   int
}

func NewTally(out io.Writer, asJSON bool) *Tally {
	return &Tally{out: out, json: asJSON, counts: map[string]int{}}
}

// Say tells of one certificate. word is what it is counted as.
func (t *Tally) Say(j *Judgement, word string, exit int) error {
	if t.counts[word] == 0 {
		t.order = append(t.order, word)
	}
	t.all++
	t.counts[word]++
	if t.exit != ExitNo && exit != ExitYes { // a certain no is worse than what is not known
		t.exit = exit
	}
	if t.json {
		return j.Print(t.out)
	}
	fmt.Fprintln(t.out, j.Line(word))
	return nil
}

// Verdict tells the verdict on one certificate. That no node answered about it is none, and the list goes on; another
// error without a reason is returned.
func (t *Tally) Verdict(j *Judgement, err error) error {
	if err == nil {
		j.Rule(reason.Accepted, "")
		return t.Say(j, "good", ExitYes)
	}
	if errors.Is(err, client.ErrNoNode) {
		j.Rule(reason.NoEvidence, err.Error())
		return t.Say(j, "unanswered", ExitUnknown)
	}
	r, ok := errors.AsType[*reason.Error](err)
	if !ok {
		return fmt.Errorf("%s: %w", j.Name, err)
	}
	exit := ExitNo
	if code, _ := ExitCode(err); code == ExitUnknown || code == ExitNoNode { // such as busy
		exit = ExitUnknown
	}
	j.Rule(r.Code, r.Detail)
	return t.Say(j, r.Code.String(), exit)
}

// Missing tells of a certificate that was not found: what members say of it, or why they say nothing.
func (t *Tally) Missing(j *Judgement, p client.Place) error {
	if p.Err != nil && !p.Unknown() {
		return t.Verdict(j, p.Err)
	}
	j.Unknown(p)
	return t.Say(j, "unknown", ExitUnknown)
}

// End tells the counts, and is the exit code.
func (t *Tally) End() error {
	var parts []string
	for _, word := range t.order {
		parts = append(parts, fmt.Sprintf("%d %s", t.counts[word], word))
	}
	fmt.Fprintf(TextOut(t.out, t.json), "%d certificates: %s\n", t.all, strings.Join(parts, ", "))
	if t.exit != ExitYes {
		return Exit(t.exit)
	}
	return nil
}
