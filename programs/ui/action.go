package ui

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// An Action is a command with a form for its flags. [Request.Form] adds it to a page.
type Action struct {
	// Command has the command's words after the program's name, and the flags that the admin cannot change. A flag and
	// its value are two items.
	Command []string
	// Arguments are the positional arguments that the admin cannot change. They precede those of the fields.
	Arguments []string
	// Files are the paths in [Request.Dir] that the command may read or write. The frame refuses the action unless each
	// is absent or a regular file. It looks when it shows the form, when the command starts and after each answer.
	Files   []string
	Fields  []Field
	Submit  string // the label of the button, in English
	Success string // the heading of the result, in English, if "Done" would mislead
	// Effect, if not empty, is a question that the admin confirms before the command starts. It is already translated.
	// A command for which cli.Asks is true asks by itself, after it has printed its review, and needs none. An action
	// with a key always asks in one of these ways. An Effect must not describe the contents of a file, which can change
	// until the command has opened it.
	Effect string
	Danger bool // the action cannot be undone
	// Edits says that the fields start with the subject's current values. The command then gets only the flags whose
	// fields have changed. An emptied field gives an empty value, and an unticked switch gives --NAME=false. A
	// list gives --NAME for each new item, and --remove-NAME for each one that is gone.
	Edits bool
	// Secret says that the result has a secret. The server then forgets the result and each file once it has sent them.
	Secret bool
	// Stdout, if not empty, is the name of a file to download, which gets the command's standard output.
	Stdout string
	// Done, if not nil, adds sections that show the result. It is called if the command has succeeded, or has printed
	// a negative result. Without it, the page shows what the command has printed.
	Done func(*Request, *Result) error
	// Then has the links that follow the result. They are already translated.
	Then []view.Cell
}

// A Kind says how a [Field] is filled in, and how it gets onto the command line.
type Kind string

// The kinds of field.
const (
	Text    Kind = ""        // one line
	Lines   Kind = "lines"   // the flag is repeated for each line
	Switch  Kind = "switch"  // a flag without a value; Value is "on" to tick it
	Choice  Kind = "choice"  // one of Options; an option with an empty value omits the flag
	Choices Kind = "choices" // the flag is repeated for each ticked option; Value has those to tick, one on each line
	Upload  Kind = "upload"  // a file from the browser; the command gets a copy, which is offered back if it changes
	Content Kind = "content" // lines of text, which the command gets as the file File
	// Output is the file or directory File, which the command creates and the admin downloads. With a label, the admin
	// chooses whether the command gets the flag, as for a Switch.
	Output Kind = "output"
	// Kept is a file of an earlier result, for a form that Done adds. Value is its path, and the command gets a copy as
	// File. It has no label.
	Kept Kind = "kept"
)

// A Field is one flag or positional argument of an action. An empty value omits it.
type Field struct {
	Name       string // of the flag, without dashes
	Positional bool   // it is an argument, and Name only identifies the field
	Kind       Kind
	Label      string // in English
	Help       string // in English; it may be empty
	Value      string // the initial value
	Example    string // the placeholder
	File       string
	Options    []view.Option // their labels are already translated
	Required   bool
	// Tidy, if not nil, turns a value as people write it into the form that the command takes.
	Tidy func(string) string
	// Keep, if not empty, is an extension such as ".batch". Once the command has a result, the frame copies the upload
	// into [Request.Dir] with that extension. It appends a number if another file has the name.
	Keep     string
	Advanced bool // it is folded away at first
	// Reasons are the refusals that appear beside this field. So do errors that [reason.InField] gives its name.
	Reasons []reason.Code

	signs bool
}

// KeyField returns a required field with which the admin chooses one key. For a repeatable flag, set its Kind to
// [Choices].
func KeyField(flag, label string, keys []Key) Field {
	f := Field{Name: flag, Kind: Choice, Label: label, Required: true, signs: true}
	for _, k := range keys {
		f.Options = append(f.Options, view.Option{Value: k.Path, Label: k.Label()})
	}
	if len(keys) == 1 {
		f.Value = keys[0].Path
	} else {
		f.Options = slices.Insert(f.Options, 0, view.Option{})
	}
	return f
}

// KeptFile returns the argument of a command that continues with the file of an earlier one.
func KeptFile(path string) Field {
	return Field{Name: "file", Positional: true, Kind: Kept, File: filepath.Base(path), Value: path}
}

// A Result is what an action's command has produced.
type Result struct {
	Code   int    // the exit code
	Output string // the start of standard output and standard error
	// Dir has the uploads and the files that the command has written. Done may read it. The admin can download each new
	// or changed file in it, and each directory as a ZIP archive.
	Dir    string
	Values map[string][]string // what the admin has entered, by the names of the fields
	// Review is the state of the offer that the command has read, as a *signing.Report, or nil.
	Review any
	// Partly is a translated heading, which Done sets if only a part of the work is done. The page then reports
	// neither success nor failure, and does not offer the form again.
	Partly string

	value any
}

// Decode decodes the value that the command would print with --json. It works for a command of cli.Command.
func (r *Result) Decode(into any) error {
	if r.value == nil {
		return errors.New("the command has no structured result")
	}
	data, err := json.Marshal(r.value)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// A fieldError is a fault in what the admin has entered. Its text is English, and has a translation.
type fieldError struct{ field, text string }

func (e *fieldError) Error() string { return e.text }

// check returns an error unless the field accepts the values.
func (f *Field) check(values []string) error {
	offered := func(value string) bool {
		return slices.ContainsFunc(f.Options, func(o view.Option) bool { return o.Value == value })
	}
	if f.Required && len(values) == 0 {
		return &fieldError{f.Name, "This is required."}
	}
	for _, value := range values {
		switch {
		case len(values) > 1 && f.Kind != Lines && f.Kind != Choices,
			(f.Kind == Choice || f.Kind == Choices) && !offered(value):
			return &fieldError{f.Name, "This is not one of the choices."}
		case f.Kind != Content && strings.ContainsFunc(value, unicode.IsControl):
			return &fieldError{f.Name, "This has a control character."}
		}
	}
	return nil
}

// entered returns the values of a field that are not empty.
func (f *Field) entered(form map[string][]string) (values []string) {
	if f.Kind == Kept || f.Kind == Output && f.Label == "" {
		return []string{"on"}
	}
	for _, value := range form[f.Name] {
		items := []string{value}
		if f.Kind == Lines {
			items = strings.Split(value, "\n")
		}
		for _, item := range items {
			if f.Tidy != nil {
				item = f.Tidy(item)
			}
			item = strings.TrimSpace(item)
			if item != "" {
				values = append(values, item)
			}
		}
	}
	return values
}

// without returns the values that are not among others.
func without(values, others []string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(value string) bool { return slices.Contains(others, value) })
}

// arguments returns the command line for what the admin has entered. Its files are in dir, which is empty for the line
// that the page shows. There, a missing value appears as the field's name in capitals.
func (a *Action) arguments(form map[string][]string, dir string) []string {
	flags := slices.Clone(a.Command)
	positional := slices.Clone(a.Arguments)
	for _, f := range a.Fields {
		values := f.entered(form)
		initial := f.entered(map[string][]string{f.Name: strings.Split(f.Value, "\n")})
		switch {
		case len(values) == 0 && f.Required:
			values = []string{strings.ToUpper(f.Name)}
		case !a.Edits:
		case f.Kind == Lines || f.Kind == Choices:
			for _, gone := range without(initial, values) {
				flags = append(flags, "--remove-"+f.Name, gone)
			}
			values = without(values, initial)
		case slices.Equal(initial, values):
			continue
		case len(values) == 0 && f.Kind == Switch:
			flags = append(flags, "--"+f.Name+"=false")
		case len(values) == 0:
			values = []string{""}
		}
		for _, value := range values {
			switch f.Kind {
			case Upload:
				value = filepath.Join(dir, fileName(value))
			case Content, Output, Kept:
				value = filepath.Join(dir, f.File)
			}
			switch {
			case f.Positional:
				positional = append(positional, value)
			case f.Kind == Switch:
				flags = append(flags, "--"+f.Name)
			default:
				flags = append(flags, "--"+f.Name, value)
			}
		}
	}
	return join(flags, positional)
}

// blame returns the name of the field that an error is about, or "".
func (a *Action) blame(err error) string {
	if fault, ok := errors.AsType[*fieldError](err); ok {
		return fault.field
	}
	code, coded := reason.CodeOf(err)
	for _, f := range a.Fields {
		if coded && slices.Contains(f.Reasons, code) {
			return f.Name
		}
	}
	return reason.FieldOf(err)
}

// explain returns an error's text for a page. It begins with the sentence of the reason code, and ends with the code.
func explain(err error) string {
	e, coded := errors.AsType[*reason.Error](err)
	if !coded {
		return view.Clean(cli.Message(err))
	}
	detail := strings.Trim(strings.Replace(err.Error(), e.Error(), e.Detail, 1), ": ")
	return view.Clean(reason.Of(e.Code).Sentence + "\n" + strings.TrimSpace(detail+" ("+e.Code.String()+")"))
}

// join returns a command line in which no argument can pass for a flag.
func join(command, arguments []string) []string {
	if slices.ContainsFunc(arguments, func(a string) bool { return strings.HasPrefix(a, "-") }) {
		return slices.Concat(command, []string{"--"}, arguments)
	}
	return slices.Concat(command, arguments)
}

// inherit returns a command with those flags of the outer command that it has too.
func (s *Server) inherit(root *cobra.Command, command []string) []string {
	cmd, _, err := root.Find(command)
	if err != nil {
		return command
	}
	for _, flag := range s.cfg.Inherited {
		if cmd.Flags().Lookup(flag[0]) != nil {
			command = append(slices.Clip(command), "--"+flag[0], flag[1])
		}
	}
	return command
}

var (
	plainWord  = regexp.MustCompile(`^[\w@%+=:,./-]+$`)
	notInNames = regexp.MustCompile(`^[.-]|[^\w.-]`)
)

// commandLine returns a command for a POSIX shell. It leaves out the password in a node's URL.
func commandLine(program string, args []string) string {
	words := []string{program}
	for i, arg := range args {
		if i > 0 && args[i-1] == "--node" {
			arg = client.RedactURL(arg)
		}
		if !plainWord.MatchString(arg) {
			arg = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
		words = append(words, arg)
	}
	return view.Clean(strings.Join(words, " "))
}

// fileName returns a name that is safe in a directory, on a command line and in a header.
func fileName(name string) string {
	return notInNames.ReplaceAllString(name[max(0, len(name)-100):], "_")
}
