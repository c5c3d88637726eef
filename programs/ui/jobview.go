package ui

import (
	"archive/zip"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// pollTimeout is how long a request for a job's state waits for a change.
const pollTimeout = 20 * time.Second

// A jobView is the state of a job as the browser shows it. The request's sections are those of the action's Done.
type jobView struct {
	*Request
	Path, State, Command string
	Version              int
	Output               string
	Truncated            bool
	Done, Total          int
	Question, QuestionID string
	Error, Field         string
	Partly               string
	Action               Action
	Signs                bool
	Forgotten            bool
	Downloads            []view.Cell
}

// A jobPart is a section's part that the script fills with the state of a job.
type jobPart struct{ Job string }

// jobPage lets the admin return to a command that they have left.
func (s *Server) jobPage(r *Request) error {
	j, ok := s.jobs.get(r.PathValue("id"))
	if !ok {
		return reason.New(reason.NotFound, "")
	}
	r.Title = j.form.Title
	r.Add("", "").Part = jobPart{j.path()}
	return nil
}

func (s *Server) withJob(serve func(http.ResponseWriter, *http.Request, *job)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if j, ok := s.jobs.get(r.PathValue("id")); ok {
			serve(w, r, j)
			return
		}
		s.refuseForm(w, r, &fieldError{text: "This form is too old. Load the page again."})
	}
}

func (s *Server) serveAnswer(w http.ResponseWriter, r *http.Request, j *job) {
	j.answer(r.URL.Query().Get("question"), r.URL.Query().Get("answer") == "yes")
	s.serveState(w, r, j)
}

func (s *Server) serveStop(w http.ResponseWriter, r *http.Request, j *job) {
	j.stop()
	s.serveState(w, r, j)
}

// serveState answers with the state of a job, once its version differs from the parameter "seen".
func (s *Server) serveState(w http.ResponseWriter, req *http.Request, j *job) {
	seen, err := strconv.Atoi(req.URL.Query().Get("seen"))
	if err != nil {
		seen = -1
	}
	waiting, stopWaiting := context.WithTimeout(req.Context(), pollTimeout)
	defer stopWaiting()
	j.await(waiting, seen)
	if req.Context().Err() != nil {
		return // A secret must stay until a browser can show it.
	}
	ctx, cancel := context.WithTimeout(req.Context(), pageTimeout)
	defer cancel()
	v := &jobView{Request: s.newRequest(req.WithContext(ctx))}
	if result := j.describe(v); result != nil && j.form.Done != nil {
		err := j.form.Done(v.Request, result)
		err = errors.Join(err, v.err) // Done may have added a form, which records its error in v.
		if err != nil {
			v.Sections = nil
			v.Error = explain(err)
		}
		if result.Partly != "" {
			v.State = partial
			v.Partly = result.Partly
		}
	}
	s.render(w, http.StatusOK, "job", v)
}

// describe fills in a view. It returns the result if the command has one to show.
func (j *job) describe(v *jobView) (result *Result) {
	j.mu.Lock()
	defer j.mu.Unlock()
	clean := func(text string) string {
		return view.Clean(strings.ReplaceAll(text, j.dir+string(os.PathSeparator), ""))
	}
	v.Path = j.path()
	v.State = j.state
	v.Command = j.command
	v.Version = j.version
	v.Action = j.form.Action
	v.Output = clean(j.output.String())
	v.Truncated = j.truncated
	v.Forgotten = j.shown
	v.Done = j.done
	v.Total = j.total
	v.Signs = slices.ContainsFunc(j.form.Fields, func(f Field) bool { return f.signs })
	switch j.state {
	case running:
		if j.form.Secret {
			v.Output = ""
		}
		return nil
	case asking:
		v.QuestionID = j.question.id
		v.Question = j.form.Effect
		if j.question.format != "" {
			v.Question = clean(v.T(j.question.format, j.question.args...))
		}
		return nil
	case failed:
		v.Field = j.form.blame(j.err)
		v.Error = clean(explain(j.err))
		if _, own := errors.AsType[*fieldError](j.err); own {
			v.Error = v.T(v.Error)
		}
	case done, negative:
		if !j.shown {
			result = &Result{Output: v.Output, Dir: j.dir, Values: j.values, Review: j.review, value: j.value}
		}
		if result != nil && j.err != nil {
			result.Code, _ = cli.ExitCode(j.err)
		}
	}
	outputs := j.outputs()
	for _, name := range slices.Sorted(maps.Keys(outputs)) {
		link := view.Cell{Text: v.T("Download %s", view.Clean(name)), Class: Download + " " + Primary}
		v.Downloads = append(v.Downloads, link.To(j.path()+"/files/"+url.PathEscape(name)))
	}
	if j.form.Secret && result != nil {
		j.output = strings.Builder{}
		j.value = nil
		j.shown = true
	}
	return result
}

// serveFile sends a file that the command has written, or a directory as a ZIP archive.
func (s *Server) serveFile(w http.ResponseWriter, r *http.Request, j *job) {
	name := r.PathValue("name")
	info := j.outputs()[name]
	path := filepath.Join(j.dir, name)
	if info == nil || j.busy() {
		http.NotFound(w, r)
		return
	}
	var err error
	if info.IsDir() {
		attach(w, name+".zip")
		err = writeZIP(w, path)
	} else {
		attach(w, name)
		err = copyFile(w, path)
	}
	if err != nil {
		s.abort(name, err)
		return
	}
	if j.form.Secret {
		if err := os.RemoveAll(path); err != nil {
			s.abort(name, err)
		}
	}
}

// writeZIP writes a directory as a ZIP archive. After an error, it leaves the archive without its index, so that
// nobody takes a part for the whole.
func writeZIP(w io.Writer, dir string) error {
	archive := zip.NewWriter(w)
	if err := archive.AddFS(os.DirFS(dir)); err != nil {
		return err
	}
	return archive.Close()
}

// abort ends a download that has failed, so that the browser does not save a part of the file.
func (s *Server) abort(name string, err error) {
	s.cfg.Logger.Warn("cannot send a file", "name", name, "error", err)
	panic(http.ErrAbortHandler)
}

func copyFile(w io.Writer, path string) error {
	file, err := Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = io.Copy(w, file)
	return err
}
