//go:build e2e

package clocks

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
)

// patience is for how long the owner keeps trying while nothing gets better. Some tasks run only once a minute.
const patience = 100 * time.Second

// check requires that the machines' daemons become ready, and that all probes pass. It may run the given kinds of
// repair. It returns the names of the machines on which a probe has passed.
func (w *world) check(when string, machines []*machine, repairs []string) []string {
	w.await(when, machines, repairs, ifDaemon("serves"))
	passed := w.await(when, machines, repairs, func(m *machine) string { return m.probes })
	w.await(when, machines, repairs, ifDaemon("ready has_the_time renewals"))
	w.logf("checked %d machines %s", len(machines), when)
	return passed
}

// ifDaemon selects the same probes for each machine that has a daemon.
func ifDaemon(probes string) func(*machine) string {
	return func(m *machine) string {
		if m.daemon == "" {
			return ""
		}
		return probes
	}
}

// A cell is the progress of one machine's probes.
type cell struct {
	machine *machine
	open    []string          // the probes that have not passed yet
	output  map[string]string // of each probe's last failure
	passed  int
}

// await runs probes until each has passed once. It works in rounds, because one machine may wait for another's repair.
// It returns the names of the machines on which a probe has passed.
func (w *world) await(when string, machines []*machine, repairs []string, probes func(*machine) string) []string {
	var cells []*cell
	for _, m := range machines {
		cells = append(cells, &cell{machine: m, open: strings.Fields(probes(m)), output: map[string]string{}})
	}
	unfinished := func(c *cell) bool { return len(c.open) > 0 }
	for progress := time.Now(); slices.ContainsFunc(cells, unfinished) && time.Since(progress) < patience; {
		if w.round(cells, repairs) {
			progress = time.Now()
		} else {
			time.Sleep(2 * time.Second)
		}
	}
	var passed []string
	for _, c := range cells {
		for _, probe := range c.open {
			w.t.Errorf("%s: %s FAILS %s:\n%s\nThe log ends with:\n%s",
				c.machine.name, probe, when, tail(c.output[probe]), tail(c.machine.log()))
		}
		if c.passed > 0 {
			passed = append(passed, c.machine.name)
		}
	}
	return passed
}

// round tries the open probes, on several machines at a time. It reports whether anything has got better.
func (w *world) round(cells []*cell, repairs []string) bool {
	var better atomic.Bool
	var wg sync.WaitGroup
	slots := make(chan struct{}, 8)
	for _, c := range cells {
		slots <- struct{}{}
		wg.Go(func() {
			if w.try(c, repairs) {
				better.Store(true)
			}
			<-slots
		})
	}
	wg.Wait()
	return better.Load()
}

// try runs each open probe of a cell once. It reports whether a probe has passed or a repair has succeeded.
func (w *world) try(c *cell, repairs []string) bool {
	var better bool
	var failed []string
	for _, probe := range c.open {
		output, err := w.run(c.machine, probe, 3*time.Minute)
		if err == nil {
			c.passed++
			better = true
			continue
		}
		if w.repair(c.machine, output, repairs) {
			better = true
		} else if c.output[probe] == "" && probe != "serves" && probe != "renewals" {
			w.logf("%s: %s does not pass at once:\n%s", c.machine.name, probe, tail(output))
		}
		c.output[probe] = output + err.Error()
		failed = append(failed, probe)
	}
	c.open = failed
	return better
}

// noNodeYet is part of a repair that was printed before any node had started.
const noNodeYet = "no node answers yet"

// repair does what an owner would do after a failure. It looks for one of the allowed commands in the failure's output,
// in /readyz and in the daemon's log, and runs it as printed. It reports whether that has succeeded.
func (w *world) repair(m *machine, output string, allowed []string) bool {
	if len(allowed) == 0 {
		return false
	}
	readiness, _ := w.run(m, "complaints", harness.Patience) // The daemon may not answer.
	log := m.log()
	// A command reaches to the end of its line, or of a quoted value in the log.
	printed := regexp.MustCompile(`(.*?)(quorate (?:` + strings.Join(allowed, "|") + `) [^"\\\n]*--[^"\\\n]*)`)
	matches := printed.FindAllStringSubmatch(log[m.oldLog:]+"\n"+readiness+"\n"+output, -1)
	tried := slices.Clone(m.repairs)
	for len(matches) > 0 {
		match := matches[len(matches)-1]
		matches = matches[:len(matches)-1]
		advice, command := match[1], match[2]
		// The public /readyz shows no paths, and a daemon cannot count the members before a node answers.
		incomplete := strings.Contains(command, " FILE") || strings.Contains(advice, noNodeYet)
		if incomplete || slices.Contains(tried, command) {
			continue
		}
		tried = append(tried, command)
		running := m.process != nil
		if strings.Contains(advice, "stop the") {
			w.stop(m)
		}
		out, err := w.run(m, w.confirm(command), harness.Patience)
		if running {
			w.supervise(m)
		}
		if err != nil {
			w.logf("%s: the printed repair fails: %s\n%s", m.name, command, tail(out))
			matches = append(matches, printed.FindAllStringSubmatch(out, -1)...) // It may need another one first.
			continue
		}
		w.logf("%s: ran %s", m.name, command)
		m.repairs = append(m.repairs, command)
		return true
	}
	if m.process != nil && strings.Contains(tail(log), noNodeYet) {
		w.supervise(m) // A daemon that has exited with this error prints the whole command at its next start.
	}
	return false
}

// supervise starts a daemon if it has exited. It never restarts one that runs, because that would hide a stale cache.
func (w *world) supervise(m *machine) {
	select {
	case <-m.exited:
		w.start(m)
	default:
	}
}

// confirm replaces each MEMBER=FINGERPRINT in a command with what another member reads out on its own machine.
func (w *world) confirm(command string) string {
	const placeholder = "MEMBER=FINGERPRINT"
	for _, m := range w.membersFor(command) {
		if !strings.Contains(command, placeholder) {
			break
		}
		fingerprint, _ := w.run(m, "fingerprint 2>/dev/null", harness.Patience) // Without one, the command fails.
		command = strings.Replace(command, placeholder, m.org+"="+strings.TrimSpace(fingerprint), 1)
	}
	return command
}

// membersFor returns the members of the ledger whose node a command names.
func (w *world) membersFor(command string) []*machine {
	for _, m := range w.machines {
		if m.sole && strings.Contains(command, fmt.Sprint(":", m.port)) {
			return []*machine{m}
		}
	}
	quorum, _ := w.split()
	return quorum
}
