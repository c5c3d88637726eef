//go:build e2e && linux && (amd64 || arm64)

// Package folder guards the sixth promise: a backup that succeeded can be restored, and an interrupted command can be
// finished. It runs each command that changes a folder on each layout of disks, with a disk that fills up, with a kill,
// and as root. This file is the model, and rows_test.go has the commands.
package folder

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// A fault interrupts a command.
type fault string

const (
	full   fault = "full"
	killed fault = "killed"
)

// gate has the cells that the gate runs, for each of its rows.
var gate = map[string][]string{
	"init":                    {"mounts"},
	"backup":                  {"links", "full"},
	"restore":                 {"root", "killed"},
	"unite_without_directory": {"binds"},
}

func TestTable(t *testing.T) {
	testtier.Peer(t, "openssl")
	seed := ledgertest.Seed(t)
	site := newSite(t)
	w := newWorld(t, site, "")
	setUpHost(w)
	empty := w.save()
	setUpOperator(w)
	founded := w.save()
	for i, r := range rows {
		if !testtier.Soaking() && gate[r.name] == nil {
			continue
		}
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			from := founded
			if r.fresh {
				from = empty
			}
			testRow(newWorld(t, site, from), r, rand.New(rand.NewPCG(seed, uint64(i))))
		})
	}
}

// testRow prepares a row in w, and runs each cell on a copy.
func testRow(w *world, r row, random *rand.Rand) {
	t := w.t
	if r.prepare != nil {
		r.prepare(w)
	}
	prepared := w.save()
	open := func(t *testing.T, l layout) *cell {
		c := &cell{world: newWorld(t, w.site, prepared), row: r}
		c.arrange(l)
		if r.begin != nil {
			r.begin(c.world)
		}
		c.start(r.running...)
		c.before = c.files()
		return c
	}
	wanted := func(column string) bool { return testtier.Soaking() || slices.Contains(gate[r.name], column) }

	for _, l := range layouts {
		if wanted(string(l)) {
			t.Run(string(l), func(t *testing.T) { open(t, l).finishes() })
		}
	}
	if r.refusal != "" {
		return
	}
	if wanted("root") {
		t.Run("root", func(t *testing.T) { open(t, links).asRoot() })
	}
	for _, f := range []fault{full, killed} {
		if !wanted(string(f)) || f == killed && r.neverKilled {
			continue
		}
		l := layouts[1+random.IntN(len(layouts)-1)]
		order := rand.New(rand.NewPCG(random.Uint64(), 0)) // It does not depend on which other cells run.
		t.Run(string(f), func(t *testing.T) {
			t.Logf("The layout is %s.", l)
			tried, struck := 0, 0
			for _, point := range choose(open(t, l).points(), r, f, order) {
				t.Run(strings.ReplaceAll(point, "/", ":"), func(t *testing.T) {
					tried++
					open(t, l).survives(f, point, func() { struck++ })
				})
			}
			// A few points belong to background tasks, which a run may not reach.
			if struck < (tried-1)/2 {
				t.Errorf("the command reached only %d of %d points", struck, tried)
			}
		})
	}
}

// A cell is one run of a row's command.
type cell struct {
	*world
	row
	before map[string]file
}

// finishes checks that the command succeeds, or refuses as its row says.
func (c *cell) finishes() {
	var caller uint32 = owner
	if c.byRoot {
		caller = root
	}
	out, err := c.execute(caller, nil)
	if c.refusal != "" {
		if err == nil || !strings.Contains(out, c.refusal) {
			c.t.Errorf("the command must fail and name %s: %v\n%s", c.refusal, err, brief(out))
		}
		c.checkUnchanged()
		return
	}
	if err != nil {
		c.t.Fatalf("the command fails: %v\n%s", err, brief(out))
	}
	c.checkResult()
}

// survives checks that the command can be finished after a fault at a point. It calls struck when the fault happens.
func (c *cell) survives(f fault, point string, struck func()) {
	out, err := c.execute(owner, func(reached string) bool {
		if reached != point {
			return true
		}
		struck()
		if f == full {
			c.fill()
		}
		return f != killed
	})
	c.free()
	c.t.Logf("The first run: %v\n%s", err, brief(out))
	if err == nil {
		// A command that has done its main work may print another one for the rest.
		if rest := regexp.MustCompile(`Warning: .*; run (quorate .*)`).FindStringSubmatch(out); rest != nil {
			c.must(rest[1])
		}
		c.checkResult()
		return
	}
	crashed := strings.Contains(out, "panic: ") // The store of a node ends the process if one of its writes fails.
	if f == full && c.atomic && !crashed {
		c.checkUnchanged()
	}
	c.stop(corp) // A full disk may have stopped its node.
	c.start(c.running...)
	out, err = c.execute(owner, nil)
	c.t.Logf("The second run: %v\n%s", err, brief(out))
	if err != nil && (c.done == "" || !regexp.MustCompile(c.done).MatchString(out)) {
		c.t.Fatal("the command cannot be finished")
	}
	c.checkResult()
}

// asRoot checks that root either acts as the owner, or changes nothing and prints a command that works.
func (c *cell) asRoot() {
	out, err := c.execute(root, nil)
	// The cell has only one home directory, in which root may have written its own files.
	testkit.Check(c.t, c.command(root, fmt.Sprint("find . -xdev -user 0 -exec chown -h ", owner, " {} +")).Run())
	if err != nil {
		printed := regexp.MustCompile(`sudo -u \S+ (quorate .*)`).FindStringSubmatch(out)
		if printed == nil {
			c.t.Fatalf("the command fails, and does not print what the owner must run: %v\n%s", err, brief(out))
		}
		if c.daemons[corp] == nil {
			c.checkUnchanged()
		}
		if c.name != "serve" { // checkResult runs that command.
			c.must(printed[1])
		}
	}
	c.checkResult()
}

// execute runs the row's command. If proceed is not nil, it gets each point, and returns false to kill the command.
func (c *cell) execute(user uint32, proceed func(point string) bool) (string, error) {
	script := c.run
	if strings.HasPrefix(script, "quorate ") {
		script = "exec " + script
	}
	var out strings.Builder
	cmd := c.command(user, script)
	cmd.Stdout, cmd.Stderr = &out, &out
	var byRoot []string
	passed := trail{}
	err := harness.Intercept(c.t, cmd, func(change harness.Change) bool {
		name, inFolder := c.nameOf(change.Path)
		if !inFolder && change.Kind != "post" {
			return true
		}
		if inFolder && change.Root {
			byRoot = append(byRoot, name)
		}
		if change.Kind == "write" {
			c.checkDisk(name)
		}
		point := passed.add(change.Kind, name)
		return point == "" || proceed == nil || proceed(point)
	})
	if len(byRoot) > 0 {
		c.t.Fatalf("root changes %s, which the owner can replace with a link", byRoot[0])
	}
	return out.String(), err
}

var offlineKey = regexp.MustCompile(`^(root|governance|admin|line)(-\d+)?\.key`)

// checkDisk checks that an offline key does not touch another disk than the chosen one, even for a moment.
func (c *cell) checkDisk(name string) {
	if len(c.chosen) > 0 && offlineKey.MatchString(filepath.Base(name)) && !strings.HasPrefix(name, "offline/") {
		c.t.Errorf("the command writes %s, which is not on the disk for offline keys", name)
	}
}

// checkUnchanged checks that the folder is as it was.
func (c *cell) checkUnchanged() {
	if names := differences(c.before, c.files()); len(names) > 0 {
		c.t.Errorf("the command has failed, but has changed %d files, such as %q", len(names), names[:min(len(names), 4)])
	}
}

// checkResult checks what must be true after every command, and then what the guides say about this one.
func (c *cell) checkResult() {
	c.stop(corp)
	for name, chosen := range c.chosen {
		if now, err := os.Stat(c.path(name)); err != nil || !os.SameFile(chosen, now) {
			c.t.Errorf("%s is no longer on the disk that the owner chose", name)
		}
	}
	for name, f := range c.files() {
		if f.user != owner {
			c.t.Fatalf("%s belongs to the user %d", name, f.user)
		}
		if f.key != "" && f.mode != 0o600 {
			c.t.Errorf("the key %s has the mode %04o", name, f.mode)
		}
		if strings.Contains(c.before[name].key, "ENCRYPTED") && !strings.Contains(f.key, "ENCRYPTED") {
			c.t.Errorf("the key %s has lost its passphrase", name)
		}
	}
	c.check(c.world)
}
