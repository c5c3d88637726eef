package circulation

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/circulation/watermark"
)

func randomKey() []byte {
	key := make([]byte, 32)
	rand.Read(key)
	return key
}

// watermarkFile returns the path of a dataset's watermark key. Each dataset has its own, so an arbiter who gets one can
// forge no copy of another.
func watermarkFile(store, dataset string) string {
	return filepath.Join(store, filepath.Base(dataset)+".watermark")
}

// prepareWatermark checks that a publication can be marked, and returns the SHA-256 of its key. It generates the key
// unless the store has one. Nothing replaces a key, because the ledger may already have its hash.
func prepareWatermark(store string, p Publication) ([]byte, error) {
	file, err := os.Open(p.File)
	if err != nil {
		return nil, input.Usage(err)
	}
	defer file.Close()
	if err := (watermark.Scheme{Columns: p.Marks}).Check(file); err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", p.File, err))
	}
	key, err := os.ReadFile(watermarkFile(store, p.ID))
	if errors.Is(err, fs.ErrNotExist) {
		key = randomKey()
		err = durable.WriteFile(watermarkFile(store, p.ID), key, 0o600)
	}
	sum := sha256.Sum256(key)
	return sum[:], err
}

// openWatermark returns the scheme of a listing, with the key in a file.
func openWatermark(d Dataset, keyFile string) (watermark.Scheme, error) {
	if len(d.Marks) == 0 {
		return watermark.Scheme{}, fmt.Errorf("the dataset %q has no watermark", d.ID)
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return watermark.Scheme{}, err
	}
	if sum := sha256.Sum256(key); !bytes.Equal(sum[:], d.MarkKey) {
		return watermark.Scheme{}, fmt.Errorf("%s is not the watermark key of the dataset %q", keyFile, d.ID)
	}
	return watermark.Scheme{Key: key, Columns: d.Marks}, nil
}

// markCopy writes a recipient's copy of the published file, and returns the copy's SHA-256.
func markCopy(w io.Writer, s watermark.Scheme, published io.Reader, recipient string) ([]byte, error) {
	hash := sha256.New()
	err := s.Mark(io.MultiWriter(w, hash), published, recipient)
	return hash.Sum(nil), err
}

// A Delivery is a release of a marked copy.
type Delivery struct {
	Number    int64         `json:"number"`
	Time      int64         `json:"time"` // in Unix seconds
	Recipient string        `json:"recipient"`
	Basis     string        `json:"basis"`
	Reference string        `json:"reference"`
	Copy      scenarios.Hex `json:"copy"` // the SHA-256 that the gateway recorded
	// Genuine reports whether the published file and the key give a copy with that digest.
	Genuine bool `json:"genuine"`
	// Score compares the leak with the recipient's fingerprint. It is nil without a leak.
	Score *watermark.Score `json:"score,omitempty"`
}

// Trace returns all releases of a marked dataset from verified values. It derives each recipient's copy from the
// published file and the key in keyFile. If leak is not nil, it also scores each release against that CSV file.
func Trace(
	ctx context.Context, l scenarios.Ledger, dataset, keyFile string, published io.ReaderAt, leak io.Reader,
) ([]Delivery, error) {
	d, err := getDataset(ctx, l, dataset)
	if err != nil {
		return nil, err
	}
	scheme, err := openWatermark(d, keyFile)
	if err != nil {
		return nil, input.Usage(err)
	}
	original := func() io.Reader { return io.NewSectionReader(published, 0, 1<<62) }
	if _, sum, err := measure(original()); err != nil {
		return nil, input.Usage(fmt.Errorf("the published file: %w", err))
	} else if !bytes.Equal(sum, d.Digest) {
		return nil, input.Usage(fmt.Errorf("the file has the digest %x, but %q was published with %x",
			sum, d.ID, []byte(d.Digest)))
	}
	var evidence *watermark.Evidence
	if leak != nil {
		if evidence, err = scheme.Detect(original(), leak); err != nil {
			return nil, input.Usage(err)
		}
	}
	deliveries, err := getDeliveries(ctx, l, d.ID)
	if err != nil {
		return nil, err
	}
	derived := map[string][]byte{}
	for i, r := range deliveries {
		if derived[r.Recipient] == nil {
			if derived[r.Recipient], err = markCopy(io.Discard, scheme, original(), r.Recipient); err != nil {
				return nil, err
			}
		}
		deliveries[i].Genuine = bytes.Equal(r.Copy, derived[r.Recipient])
		if evidence != nil {
			deliveries[i].Score = new(evidence.Score(r.Recipient))
		}
	}
	return deliveries, nil
}

func getDeliveries(ctx context.Context, l scenarios.Ledger, dataset string) ([]Delivery, error) {
	count, err := CountReleases(ctx, l, dataset)
	if err != nil {
		return nil, fmt.Errorf("counting the releases of %q: %w", dataset, err)
	}
	deliveries := make([]Delivery, count)
	for i := range deliveries {
		if err := l.Get(ctx, Contract, Release{Dataset: dataset, Number: i + 1}.Key(), &deliveries[i]); err != nil {
			return nil, fmt.Errorf("reading release %d of %q: %w", i+1, dataset, err)
		}
	}
	return deliveries, nil
}

// describe returns a delivery on two lines, or on three with a score.
func (r Delivery) describe() string {
	text := fmt.Sprintf("Release %d to %s at %s, under the %s %q\n", r.Number, r.Recipient,
		time.Unix(r.Time, 0).UTC().Format(time.RFC3339), r.Basis, r.Reference)
	verdict := "derives"
	if !r.Genuine {
		verdict = "DOES NOT derive"
	}
	text += fmt.Sprintf("  The copy %x %s from the published file.\n", []byte(r.Copy), verdict)
	if r.Score == nil {
		return text
	}
	if !r.Score.Conclusive() {
		return text + fmt.Sprintf("  No verdict: %d leaked rows were found in the table. They carry %d bits, and a match needs %d.\n", r.Score.Rows, r.Score.Recovered, watermark.MinBits)
	}
	verdict = "does not match"
	if r.Score.Match {
		verdict = "MATCHES"
	}
	return text + fmt.Sprintf(
		"  The leak %s: %d of %d recovered bits agree. Chance is as far from half with probability %.2g.\n",
		verdict, r.Score.Agreeing, r.Score.Recovered, r.Score.Chance)
}

func newTrace(cli scenarios.CLI) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "trace ID FILE [LEAK] --key WATERMARK_KEY",
		Short: "Trace a leaked part of a table to its delivery",
		Long: `List the releases of a marked dataset, and show which of them match LEAK, a CSV file with a header.
FILE is the published file. The command derives each recipient's copy from it, and fails if a release recorded another
digest. The provider can forge any copy, so a match is a lead and not a proof.`,
		Example: "  quorate-scenarios circulation trace air air.csv leak.csv --key store/air.watermark",
		Args:    cobra.RangeArgs(2, 3),
	}
	key := cmd.Flags().String("key", "", "the key file ID.watermark from the provider's store")
	return cli.Reading(cmd, func(s *scenarios.Session, args []string) error {
		if *key == "" {
			return input.Usage(errors.New("--key is missing"))
		}
		published, err := os.Open(args[1])
		if err != nil {
			return input.Usage(err)
		}
		defer published.Close()
		var leak io.Reader
		if len(args) == 3 {
			file, err := os.Open(args[2])
			if err != nil {
				return input.Usage(err)
			}
			defer file.Close()
			leak = file
		}
		deliveries, err := Trace(s.Cmd.Context(), s.Ledger, args[0], *key, published, leak)
		if err != nil {
			return err
		}
		var text strings.Builder
		for _, r := range deliveries {
			text.WriteString(r.describe())
		}
		if err := s.Print(deliveries, "%sReleases: %d", &text, len(deliveries)); err != nil {
			return err
		}
		for _, r := range deliveries {
			if !r.Genuine {
				return reason.New(scenarios.Refusal(altered),
					"release %d recorded a copy that does not derive from the published file", r.Number)
			}
		}
		return nil
	})
}
