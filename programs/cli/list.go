package cli

import (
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
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// ReceiptBeside returns the path of the receipt next to a certificate's file.
func ReceiptBeside(it client.Item) string { return it.Name + ".tlog-proof" }

// ReceiptIn returns a function that gives the path of a certificate's receipt in dir. The file is named after the
// SHA-256 of the certificate.
func ReceiptIn(dir string) func(client.Item) string {
	return func(it client.Item) string {
		return filepath.Join(dir, fmt.Sprintf("%x.tlog-proof", sha256.Sum256(it.DER)))
	}
}

// A CertificateReader is input.ReadCertificate or input.ImportCertificate.
type CertificateReader func(path string) (der []byte, err error)

// fromFiles reads one certificate from each file. If skipped is not nil, a file that holds something else is reported
// there and skipped. A damaged certificate is always an error.
func fromFiles(read CertificateReader, files []string, skipped io.Writer) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		for _, f := range files {
			der, err := read(f)
			if skipped != nil && errors.Is(err, ca.ErrNotCertificate) {
				PrintLine(skipped, "quorate: skipped %s: not a certificate", f)
				continue
			}
			if !yield(client.Item{Name: f, DER: der}, err) || err != nil {
				return
			}
		}
	}
}

// fromDirectory reads the certificates in and below dir, and reports each file that it skips. It fails if there is
// none.
func fromDirectory(read CertificateReader, dir string, skipped io.Writer) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		files, err := certificateFiles(dir)
		if err != nil {
			yield(client.Item{}, input.Usage(err))
			return
		}
		empty := true
		for it, err := range fromFiles(read, files, skipped) {
			empty = false
			if !yield(it, err) {
				return
			}
		}
		if empty {
			yield(client.Item{},
				input.Usage(fmt.Errorf("no certificate in %s (.pem, .crt, .cer, .der, .p7b, .p7c)", dir)))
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

// Certificates reads the certificates that a command line names, one at a time. A name is a file, a directory with all
// that is below it, or "-" for a PEM stream on in. A file in a directory that holds something else, such as a private
// key, is skipped with a line on skipped. Such a file is an error if it is named directly.
func Certificates(names []string, in io.Reader, skipped io.Writer) iter.Seq2[client.Item, error] {
	return certificates(input.ReadCertificate, names, in, skipped)
}

func certificates(
	read CertificateReader, names []string, in io.Reader, skipped io.Writer,
) iter.Seq2[client.Item, error] {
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
				items = fromDirectory(read, name, skipped)
			default:
				items = fromFiles(read, []string{name}, nil)
			}
			for it, err := range items {
				if !yield(it, err) || err != nil {
					return
				}
			}
		}
	}
}

// Readable is like Certificates, but it reads all files once before it returns, so that a command can fail before it
// has sent anything. A stream is not read ahead.
func Readable(
	read CertificateReader, names []string, in io.Reader, skipped io.Writer,
) (iter.Seq2[client.Item, error], error) {
	if slices.Contains(names, "-") {
		return certificates(read, names, in, skipped), nil
	}
	for _, err := range certificates(read, names, in, skipped) {
		if err != nil {
			return nil, err
		}
	}
	return certificates(read, names, in, io.Discard), nil
}

// Batched calls do with batches of at most ledger.MaxOperations certificates. If a certificate cannot be read, Batched
// first processes those before it and then returns the error.
func Batched(items iter.Seq2[client.Item, error], do func([]client.Item) error) error {
	var batch []client.Item
	for it, err := range items {
		if err != nil {
			if len(batch) > 0 {
				err = errors.Join(do(batch), err)
			}
			return err
		}
		batch = append(batch, it)
		if len(batch) == ledger.MaxOperations {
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

// Distinct returns the certificates without duplicates. at[i] is the index of items[i] in ders.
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

// certificateFiles lists the files in and below dir that have the extension of a certificate, in lexical order. It
// follows links to files. It does not follow links to directories, which may form a cycle.
func certificateFiles(dir string) (files []string, err error) {
	root := dir + string(filepath.Separator) // The separator makes WalkDir follow a root that is a link.
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		extension := strings.ToLower(filepath.Ext(path))
		if !slices.Contains([]string{".pem", ".crt", ".cer", ".der", ".p7b", ".p7c"}, extension) {
			return nil
		}
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		if !info.Mode().IsRegular() {
			return nil
		}
		files = append(files, path)
		return nil
	})
	return files, err
}

// A Tally prints one result line for each certificate and counts the results.
type Tally struct {
	out    io.Writer
	json   bool // print JSON lines and no summary
	all    int
	counts map[string]int
	order  []string // the keys of counts, in order of first appearance
	exit   int
}

// NewTally returns a Tally that prints to out.
func NewTally(out io.Writer, asJSON bool) *Tally {
	return &Tally{out: out, json: asJSON, counts: map[string]int{}}
}

// Report prints the result for one certificate and counts it under word. exit is the exit code for that result.
func (t *Tally) Report(j *CertificateResult, word string, exit int) error {
	if t.counts[word] == 0 {
		t.order = append(t.order, word)
	}
	t.all++
	t.counts[word]++
	if t.exit != ExitNo && exit != ExitYes { // A definite no takes precedence over an indeterminate result.
		t.exit = exit
	}
	if t.json {
		return j.Print(t.out)
	}
	fmt.Fprintln(t.out, j.Line(word))
	return nil
}

// Verdict prints the result of verifying one certificate. If no node answered, the result is "unanswered". Verdict
// returns any other error that has no reason code.
func (t *Tally) Verdict(j *CertificateResult, err error) error {
	if err == nil {
		j.SetResult(reason.Accepted, "")
		return t.Report(j, "good", ExitYes)
	}
	if errors.Is(err, client.ErrNoNode) {
		j.SetResult(reason.NoEvidence, err.Error())
		return t.Report(j, "unanswered", ExitUnknown)
	}
	r, ok := errors.AsType[*reason.Error](err)
	if !ok {
		return fmt.Errorf("%s: %w", j.Name, err)
	}
	exit := ExitNo
	if code, _ := ExitCode(err); code == ExitUnknown || code == ExitNoNode { // for example, busy
		exit = ExitUnknown
	}
	j.SetResult(r.Code, r.Detail)
	return t.Report(j, r.Code.String(), exit)
}

// Missing prints the result for a certificate that was not found: the members' statements, or the error from the nodes.
func (t *Tally) Missing(j *CertificateResult, p client.LookupResult) error {
	if p.Err != nil && !p.Unknown() {
		return t.Verdict(j, p.Err)
	}
	j.Unknown(p)
	return t.Report(j, "unknown", ExitUnknown)
}

// End prints the counts. It returns the exit code as an error, or nil if all results were good.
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
