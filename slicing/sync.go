package slicing

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A Report lists anchors and links. It is the content of slices.json.
type Report struct {
	Anchors []AnchorReport `json:"anchors"`
	Links   []LinkReport   `json:"links"`
}

// An AnchorReport describes an anchor.
type AnchorReport struct {
	Party
	Subject  string    `json:"subject"`
	SHA256   string    `json:"sha256"`
	NotAfter time.Time `json:"not_after"`
}

// A LinkReport describes a link.
type LinkReport struct {
	*Link
	State State `json:"state"`
}

// Report describes the view at a time.
func (v *View) Report(now time.Time) Report {
	r := Report{Anchors: []AnchorReport{}, Links: []LinkReport{}}
	for _, a := range v.Anchors {
		if a.valid(now) {
			r.Anchors = append(r.Anchors, AnchorReport{a.party(), a.Chain[0].Subject.String(),
				hex.EncodeToString(a.Hash[:]), a.Chain[0].NotAfter})
		}
	}
	for _, l := range v.Links {
		r.Links = append(r.Links, LinkReport{l, l.State(now)})
	}
	return r
}

// Bundles returns the CA certificates, in PEM, of each partner from which Decide would allow an N32-c handshake.
// It never merges two partners' certificates, because software trusts every CA in a file for every name.
func (v *View) Bundles(now time.Time) map[PLMN][]byte {
	bundles := map[PLMN][]byte{}
	if v.Fresh(now) != nil {
		return bundles
	}
	for _, a := range v.Anchors {
		if !a.valid(now) || v.authorise([]Party{a.party()}, "", &Request{Kind: Handshake}, now).Verdict != Allow {
			continue
		}
		for _, c := range a.Chain {
			block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
			if !bytes.Contains(bundles[a.PLMN], block) {
				bundles[a.PLMN] = append(bundles[a.PLMN], block...)
			}
		}
	}
	return bundles
}

// ReportFile is the name of the file in which Sync keeps the Report.
const ReportFile = "slices.json"

// hookPause is the time after which a failed hook runs again.
const hookPause = 5 * time.Second

// A Sync keeps the file PLMN.pem in a directory for each linked partner, and removes the files of all other PLMNs.
type Sync struct {
	Dir string
	// Hook runs after the first Apply and after each change of the files. It may be nil.
	Hook func(context.Context) error

	written map[string][]byte // nil until the directory is known to be right
	pending bool              // the hook has yet to succeed
	failed  time.Time
}

// Apply makes the directory match a view and runs the hook. After an error, a later call finishes the work.
// It reports whether it wrote the files.
func (s *Sync) Apply(ctx context.Context, v *View, now time.Time) (wrote bool, err error) {
	report, err := json.MarshalIndent(v.Report(now), "", "  ")
	if err != nil {
		return false, err
	}
	files := map[string][]byte{ReportFile: append(report, '\n')}
	for plmn, bundle := range v.Bundles(now) {
		files[string(plmn)+".pem"] = bundle
	}
	wrote = !maps.EqualFunc(files, s.written, bytes.Equal)
	if wrote {
		if err := s.write(files); err != nil {
			s.written = nil
			return false, err
		}
		s.written = files
		s.pending = s.Hook != nil
		s.failed = time.Time{}
	}
	if s.pending && now.Sub(s.failed) >= hookPause {
		if err := s.Hook(ctx); err != nil {
			s.failed = now
			return wrote, fmt.Errorf("the hook failed: %w", err)
		}
		s.pending = false
	}
	return wrote, nil
}

// HookErr returns an error while the hook has not succeeded since the files last changed.
func (s *Sync) HookErr() error {
	if s.pending {
		return errors.New("the hook has not succeeded since the files changed")
	}
	return nil
}

// write removes files before it writes any, so that a full disk cannot keep a partner trusted. For the same reason, it
// goes on with the other files after a failure.
func (s *Sync) write(files map[string][]byte) error {
	if err := os.MkdirAll(s.Dir, 0o755); err != nil {
		return err
	}
	entries, err := os.ReadDir(s.Dir)
	for _, entry := range entries {
		plmn, isPEM := strings.CutSuffix(entry.Name(), ".pem")
		if _, bad := ParsePLMN(plmn); isPEM && bad == nil && files[entry.Name()] == nil {
			err = errors.Join(err, os.Remove(filepath.Join(s.Dir, entry.Name())))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		mode := os.FileMode(0o644)
		if name == ReportFile {
			mode = 0o600 // it has the terms
		}
		if !bytes.Equal(files[name], s.written[name]) {
			err = errors.Join(err, writeFile(filepath.Join(s.Dir, name), files[name], mode))
		}
	}
	return err
}
