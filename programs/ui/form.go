package ui

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/programs/cli"
)

const (
	maxForms  = 256     // that the server remembers
	maxValues = 1 << 20 // bytes of all that is typed into a form
	maxUpload = 4 << 30 // bytes of a request with files
)

// A form is an action as a page has shown it. The server keeps it, so the browser supplies only the fields' values.
type form struct {
	Action
	view.Translator
	ID, Program, Title string
}

// Form adds a section with the form of an action. It translates the title, which may be empty.
func (r *Request) Form(title string, a Action) *view.Section {
	s := r.Add(title, "")
	root := r.s.cfg.Root()
	cmd, _, err := root.Find(a.Command)
	if err != nil || cmd.HasSubCommands() {
		r.err = fmt.Errorf("there is no command %q", a.Command)
		return s
	}
	for _, f := range a.Fields {
		if !f.Positional && cmd.Flags().Lookup(f.Name) == nil {
			r.err = fmt.Errorf("%s has no flag --%s", cmd.CommandPath(), f.Name)
		}
		if f.signs && a.Effect == "" && !cli.Asks(cmd) {
			a.Effect = r.T("This command signs with your key.")
		}
	}
	r.err = errors.Join(r.err, a.checkFiles(r.s.cfg.Dir))
	a.Command = r.s.inherit(root, a.Command)
	f := &form{Action: a, Translator: r.Translator, ID: rand.Text(), Program: root.Name(), Title: r.Title}
	r.s.forms.add(f.ID, f, maxForms, func(*form) bool { return true })
	s.Part = f
	return s
}

// Job is empty. It tells the template that this part is not a job's.
func (*form) Job() string { return "" }

// A shownField is a field as the template needs it.
type shownField struct {
	Field
	ID, Label, Help string
}

// Ticked reports whether an option of the field is chosen at first.
func (f shownField) Ticked(option string) bool {
	return slices.Contains(strings.Split(f.Value, "\n"), option)
}

// Shown returns the visible fields that are advanced, or those that are not.
func (f *form) Shown(advanced bool) (fields []shownField) {
	for i, field := range f.Fields {
		if field.Advanced == advanced && field.Label != "" {
			fields = append(fields, shownField{field, fmt.Sprintf("%s-%d", f.ID, i), f.T(field.Label), f.T(field.Help)})
		}
	}
	return fields
}

// FirstLine returns the command line for the initial values.
func (f *form) FirstLine() string {
	values := map[string][]string{}
	for _, field := range f.Fields {
		values[field.Name] = []string{field.Value}
		if field.Kind == Choices {
			values[field.Name] = strings.Split(field.Value, "\n")
		}
	}
	return f.line(values)
}

func (f *form) line(values map[string][]string) string {
	line := commandLine(f.Program, f.arguments(values, ""))
	if f.Stdout != "" {
		line += " > " + fileName(f.Stdout)
	}
	return line
}

// preview returns the command line for what the admin has typed so far.
func (s *Server) preview(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxValues)
	f, ok := s.forms.get(r.PathValue("id"))
	if !ok || r.ParseForm() != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, f.line(r.PostForm)) // The browser may be gone.
}

// submit starts the command of a form, and answers with its state.
func (s *Server) submit(w http.ResponseWriter, req *http.Request) {
	f, ok := s.forms.get(req.PathValue("id"))
	if !ok {
		s.refuseForm(w, req, &fieldError{text: "This form is too old. Load the page again."})
		return
	}
	dir, err := os.MkdirTemp(s.dir, "")
	if err != nil {
		s.refuseForm(w, req, err)
		return
	}
	req.Body = http.MaxBytesReader(w, req.Body, maxUpload)
	values, err := f.receive(req, dir)
	if err != nil {
		s.refuseForm(w, req, errors.Join(err, os.RemoveAll(dir)))
		return
	}
	s.serveState(w, req, s.start(f, values, dir))
}

// refuseForm answers as if the command had failed.
func (s *Server) refuseForm(w http.ResponseWriter, req *http.Request, err error) {
	v := &jobView{Request: s.newRequest(req), State: failed, Error: view.Clean(err.Error())}
	if fault, ok := errors.AsType[*fieldError](err); ok {
		v.Field = fault.field
		v.Error = v.T(fault.text)
	}
	s.render(w, http.StatusOK, "job", v)
}

// receive reads and checks what the admin has entered, and writes the command's input files into dir.
func (f *form) receive(r *http.Request, dir string) (map[string][]string, error) {
	values, err := f.readParts(r, dir)
	if err != nil {
		return nil, err
	}
	for _, field := range f.Fields {
		entered := field.entered(values)
		if err := field.check(entered); err != nil {
			return nil, err
		}
		if field.Kind == Kept {
			if err := keep(field.Value, filepath.Join(dir, field.File)); err != nil {
				return nil, err
			}
		}
		if field.Kind == Content && len(entered) > 0 {
			text := strings.ReplaceAll(entered[0], "\r\n", "\n") + "\n"
			if err := save(filepath.Join(dir, field.File), strings.NewReader(text)); err != nil {
				return nil, err
			}
		}
	}
	return values, nil
}

// readParts reads a multipart form. It saves each upload in dir, and takes its name as the field's value.
func (f *form) readParts(r *http.Request, dir string) (map[string][]string, error) {
	parts, err := r.MultipartReader()
	if err != nil {
		return nil, fmt.Errorf("receiving the form: %w", err)
	}
	values := map[string][]string{}
	room := int64(maxValues)
	for {
		part, err := parts.NextPart()
		if err == io.EOF {
			return values, nil
		}
		if err != nil {
			return nil, fmt.Errorf("receiving the form: %w", err)
		}
		var value []byte
		name := part.FormName()
		switch i := slices.IndexFunc(f.Fields, func(f Field) bool { return f.Name == name }); {
		case i < 0:
			return nil, fmt.Errorf("the form has no field %.40q", name)
		case f.Fields[i].Kind != Upload:
			value, err = io.ReadAll(io.LimitReader(part, room))
		case part.FileName() != "":
			value = []byte(fileName(part.FileName()))
			err = save(filepath.Join(dir, string(value)), part)
		}
		if err != nil {
			return nil, fmt.Errorf("receiving the form: %w", err)
		}
		room -= int64(len(value)) + 1
		if room <= 0 {
			return nil, &fieldError{name, "This is too long."}
		}
		values[name] = append(values[name], string(value))
	}
}

// keep copies a file of an earlier result, which the server may have forgotten.
func keep(from, to string) error {
	file, err := os.Open(from)
	if err != nil {
		return &fieldError{text: "This form is too old. Load the page again."}
	}
	defer file.Close()
	return save(to, file)
}

// save creates a file that only its owner can read.
func save(path string, content io.Reader) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Close())
}
