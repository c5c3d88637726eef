package ui

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxJobs   = 32      // that the server remembers, besides those that run
	maxOutput = 1 << 20 // bytes that are kept of what a command prints
	// questionTimeout is how long a command waits for an answer. It may hold a key meanwhile.
	questionTimeout = 10 * time.Minute
)

// The states of a job.
const (
	running   = "running"
	asking    = "asking"
	done      = "done"      // the exit code is 0
	negative  = "negative"  // the command has printed its result, and the exit code is not 0
	partial   = "partial"   // how the page shows a result with Result.Partly
	failed    = "failed"    // the command has ended with an error
	cancelled = "cancelled" // the admin has said no
)

// A job is one run of an action's command. It is the command's terminal.
type job struct {
	id, command, dir string
	form             *form
	values           map[string][]string
	inputs           map[string]fs.FileInfo // the files in dir at the start
	stop             context.CancelFunc

	mu          sync.Mutex
	state       string
	version     int           // grows with each change
	changed     chan struct{} // closed at the next change
	output      strings.Builder
	truncated   bool
	done, total int // the progress
	question    *question
	value       any   // the command's result
	review      any   // see cli.ShareReview
	err         error // with which it has ended
	shown       bool  // a secret result was sent, and is forgotten
}

// A question waits for the admin's answer.
type question struct {
	id     string // an answer names it, so that it cannot confirm a later question
	format string // in English; empty for the action's Effect
	args   []any
	answer chan bool
}

// start runs a form's command in the background.
func (s *Server) start(f *form, values map[string][]string, dir string) *job {
	ctx, stop := context.WithCancel(s.ctx)
	j := &job{id: rand.Text(), command: f.line(values), dir: dir, form: f, values: values, inputs: filesIn(dir),
		stop: stop, state: running, changed: make(chan struct{})}
	s.jobs.add(j.id, j, maxJobs, func(old *job) bool { return !old.busy() && os.RemoveAll(old.dir) == nil })
	s.running.Go(func() {
		defer stop()
		err := s.run(ctx, j)
		s.access.forget()
		j.finish(err)
	})
	return j
}

var errDeclined = errors.New("the admin has declined")

// run runs the command of a job. A bug in one command must not end the others, such as the submission of a lot.
func (s *Server) run(ctx context.Context, j *job) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			s.cfg.Logger.Error("a command has crashed", "cause", cause, "stack", string(debug.Stack()))
			err = reason.New(reason.Internal, "the command has crashed, and the terminal shows why")
		}
	}()
	if j.form.Effect != "" && !j.ask(ctx, "", nil) {
		return errDeclined
	}
	if err := j.form.checkFiles(s.cfg.Dir); err != nil {
		return err
	}
	out := io.Writer(j)
	if name := j.form.Stdout; name != "" {
		file, err := os.OpenFile(filepath.Join(j.dir, fileName(name)), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		defer file.Close() // The command has checked each write.
		out = file
	}
	var stopped error // why the command got the answer no
	host := cli.Host{
		Out: out,
		Err: j,
		Ask: func(format string, args ...any) bool {
			stopped = errDeclined
			if j.ask(ctx, format, args) {
				stopped = j.form.checkFiles(s.cfg.Dir)
			}
			return stopped == nil
		},
		Result: func(value any) { j.update(func() { j.value = value }) },
		Review: func(review any) { j.update(func() { j.review = review }) },
	}
	err = host.Run(ctx, s.cfg.Root(), j.form.arguments(j.values, j.dir))
	if stopped != nil {
		return stopped
	}
	if _, printed := errors.AsType[cli.Exit](err); err != nil && !printed {
		return err
	}
	// A command that has printed a negative result has still run to its end, so its uploads are kept too.
	if err := j.keepUploads(s.cfg.Dir); err != nil {
		return err
	}
	return err
}

// update changes the job, and wakes those who wait for a change.
func (j *job) update(change func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	change()
	j.wake()
}

// wake announces a change. The caller holds j.mu.
func (j *job) wake() {
	j.version++
	close(j.changed)
	j.changed = make(chan struct{})
}

// Write receives what the command prints.
func (j *job) Write(p []byte) (int, error) {
	j.update(func() {
		room := maxOutput - j.output.Len()
		j.output.Write(p[:min(len(p), room)])
		j.truncated = j.truncated || len(p) > room
	})
	return len(p), nil
}

// Progress implements cli.ProgressWriter. It does not redraw an open question.
func (j *job) Progress(done, total int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.done = done
	j.total = total
	if j.state == running {
		j.wake()
	}
}

// ask waits for the admin's answer. It refuses for them if the page cannot show all that the command has printed.
func (j *job) ask(ctx context.Context, format string, args []any) (yes bool) {
	q := &question{rand.Text(), format, args, make(chan bool, 1)}
	tooLong := false
	j.update(func() {
		tooLong = j.truncated
		if !tooLong {
			j.state = asking
			j.question = q
		}
	})
	if tooLong {
		return false
	}
	select {
	case yes = <-q.answer:
	case <-time.After(questionTimeout):
	case <-ctx.Done():
	}
	j.update(func() {
		j.state = running
		j.question = nil
	})
	return yes
}

// answer answers the open question, if it has the id.
func (j *job) answer(id string, yes bool) {
	j.update(func() {
		if q := j.question; q != nil && q.id == id {
			j.state = running
			j.question = nil
			q.answer <- yes
		}
	})
}

func (j *job) finish(err error) {
	j.update(func() {
		_, printed := errors.AsType[cli.Exit](err)
		j.err = err
		switch {
		case err == nil, errors.Is(err, cli.Exit(cli.ExitYes)):
			j.state = done
			j.err = nil
		case printed:
			j.state = negative
		case errors.Is(err, errDeclined) && j.truncated:
			j.state = failed
			j.err = &fieldError{text: "The review is too long for a page. Run the command instead."}
		case errors.Is(err, errDeclined):
			j.state = cancelled
		case errors.Is(err, context.Canceled):
			j.state = failed
			j.err = &fieldError{text: "The command was stopped. What it has finished stays done."}
		default:
			j.state = failed
		}
	})
}

func (j *job) currentState() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.state
}

// busy reports whether the command has not ended.
func (j *job) busy() bool {
	state := j.currentState()
	return state == running || state == asking
}

// await returns once the job has stopped running, or has a version other than seen and a moment has passed.
func (j *job) await(ctx context.Context, seen int) {
	const moment = 400 * time.Millisecond // A short command needs no second request, and a long one not many.
	patience := time.After(moment)
	patient := true
	for {
		j.mu.Lock()
		state := j.state
		version := j.version
		changed := j.changed
		j.mu.Unlock()
		if state != running && (state != asking || version != seen) || version != seen && !patient {
			return
		}
		select {
		case <-changed:
		case <-patience:
			patient = false
		case <-ctx.Done():
			return
		}
	}
}

func (j *job) path() string { return "/jobs/" + j.id }

// filesIn returns the files and directories in a directory, by their names.
func filesIn(dir string) map[string]fs.FileInfo {
	infos := map[string]fs.FileInfo{}
	entries, _ := os.ReadDir(dir) // Without the directory, there are none.
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			infos[entry.Name()] = info
		}
	}
	return infos
}

// outputs returns the files and directories that the command has created or changed.
func (j *job) outputs() map[string]fs.FileInfo {
	infos := filesIn(j.dir)
	for name, now := range infos {
		before := j.inputs[name]
		unchanged := before != nil && os.SameFile(before, now) && before.Size() == now.Size()
		if unchanged || strings.HasPrefix(name, ".") || !now.IsDir() && now.Size() == 0 {
			delete(infos, name)
		}
	}
	return infos
}
