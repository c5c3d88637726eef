package authority

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"text/template"
	"text/template/parse"
	"time"

	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/reason"
)

const (
	// MaxText is the largest size in bytes of a template's text, of its output and of any value that it computes.
	MaxText = 16 << 10

	maxSteps    = 10000 // of one execution; a step is one write, or stepBytes of a loop's text
	stepBytes   = 16
	maxArgument = 256 // bytes of a function's string arguments, except the last
	maxValidity = 25 * year
)

// A Definition is a template as an operator writes it.
type Definition struct {
	Name string   `json:"name"` // 1 to 63 lower-case letters, digits and hyphens
	Kind Template `json:"kind"` // decides who can use the template, and which names they request
	// Text is a Go template that produces a certificate in the JSON format of go.step.sm/crypto/x509util.
	Text string `json:"text,omitempty"`
	// Validity is the lifetime of the certificates in seconds. Zero means that of the kind.
	Validity int64 `json:"validity_seconds,omitempty"`
	// Keys are the accepted key types: p256, p384, ed25519, rsa2048, rsa3072 and rsa4096. An RSA size is a minimum.
	// Empty means those of the kind.
	Keys []string `json:"keys,omitempty"`
}

// A Program is a parsed template. It cannot read files or the environment, and its time and memory are bounded. It is
// safe for concurrent use, with any Authority.
type Program struct {
	Definition
	file   string
	parsed *template.Template
	lines  map[*byte]int // the line on which each piece of literal text starts
}

// Compile parses a template. Errors of the template name the file and the line. They have the code
// reason.TemplateInvalid.
func (a *Authority) Compile(def Definition, file string) (*Program, error) {
	if err := def.check(); err != nil {
		return nil, reason.New(reason.TemplateInvalid, "%s: %v", file, err)
	}
	p := &Program{Definition: def, file: file, lines: map[*byte]int{}}
	var err error
	p.parsed, err = template.New(file).Option("missingkey=error").Funcs(functions(a.cfg.Now)).Parse(def.Text)
	if err != nil {
		return nil, invalid(err)
	}
	if len(p.parsed.Templates()) > 1 {
		return nil, p.refuseDefine(max(strings.Index(def.Text, "define"), strings.Index(def.Text, "block"), 0))
	}
	return p, p.prepare(p.parsed.Root)
}

func (def Definition) check() error {
	for _, key := range def.Keys {
		if _, ok := keyTypes()[key]; !ok {
			return fmt.Errorf("the key type %q is not one of %q", key, slices.Sorted(maps.Keys(keyTypes())))
		}
	}
	switch {
	case def.Name == "" || len(def.Name) > maxLabel || !consistsOf(def.Name, strings.ToLower(upper)+digits+"-"):
		return fmt.Errorf("the name %q is not 1 to %d lower-case letters, digits and hyphens", def.Name, maxLabel)
	case def.Kind.Profile() == 0:
		return fmt.Errorf("the kind %q is not one of %q", def.Kind, Templates())
	case def.Validity < 0 || def.Validity > int64(maxValidity/time.Second):
		return errors.New("the validity must be positive and at most 25 years")
	case strings.TrimSpace(def.Text) == "" || len(def.Text) > MaxText:
		return fmt.Errorf("the text must have 1 to %d bytes", MaxText)
	}
	return nil
}

// invalid converts an error of text/template, which begins with the file and the line.
func invalid(err error) error {
	return reason.New(reason.TemplateInvalid, "%s", strings.TrimPrefix(err.Error(), "template: "))
}

func (p *Program) lineAt(offset int) int { return 1 + strings.Count(p.Text[:offset], "\n") }

func (p *Program) refuseDefine(offset int) error {
	return reason.New(reason.TemplateInvalid, "%s:%d: a template cannot define or call other templates",
		p.file, p.lineAt(offset))
}

// prepare refuses calls of templates, which could recurse, and records the lines of the text. It also makes each round
// of a loop write empty text in proportion to the loop's size, so that output can count steps.
func (p *Program) prepare(list *parse.ListNode) error {
	if list == nil {
		return nil
	}
	for _, node := range list.Nodes {
		switch n := node.(type) {
		case *parse.TemplateNode:
			return p.refuseDefine(int(n.Pos))
		case *parse.TextNode:
			if len(n.Text) > 0 {
				p.lines[&n.Text[0]] = p.lineAt(int(n.Pos))
			}
		case *parse.IfNode:
			if err := p.prepareBranches(&n.BranchNode); err != nil {
				return err
			}
		case *parse.WithNode:
			if err := p.prepareBranches(&n.BranchNode); err != nil {
				return err
			}
		case *parse.RangeNode:
			steps := slices.Repeat([]parse.Node{&parse.TextNode{NodeType: parse.NodeText}},
				1+len(n.List.String())/stepBytes)
			if err := p.prepareBranches(&n.BranchNode); err != nil {
				return err
			}
			n.List.Nodes = append(steps, n.List.Nodes...)
		}
	}
	return nil
}

// prepareBranches prepares the body and the else branch of an if, a with or a range.
func (p *Program) prepareBranches(n *parse.BranchNode) error {
	if err := p.prepare(n.List); err != nil {
		return err
	}
	return p.prepare(n.ElseList)
}

// An output collects what a Program writes, and stops it at its limits.
type output struct {
	program *Program
	text    []byte
	marks   []mark
	steps   int
}

// A mark says that the output from an offset on comes from a line of the template.
type mark struct{ offset, line int }

func (o *output) Write(b []byte) (int, error) {
	o.steps++
	if o.steps > maxSteps || len(o.text)+len(b) > MaxText {
		return 0, o.errorAt(len(o.text), reason.TemplateInvalid,
			"the template runs too long or writes more than %d bytes", MaxText)
	}
	if len(b) > 0 && o.program.lines[&b[0]] != 0 {
		o.marks = append(o.marks, mark{len(o.text), o.program.lines[&b[0]]})
	}
	o.text = append(o.text, b...)
	return len(b), nil
}

// errorAt returns an error that names the line which produced an offset of the output.
func (o *output) errorAt(offset int, code reason.Code, format string, args ...any) error {
	from := mark{line: 1}
	for _, m := range o.marks {
		if m.offset <= offset {
			from = m
		}
	}
	line := from.line + bytes.Count(o.text[from.offset:min(offset, len(o.text))], []byte("\n"))
	return reason.New(code, "%s:%d: %s", o.program.file, line, fmt.Sprintf(format, args...))
}

// A refusal is the message of the function "fail".
type refusal string

func (r refusal) Error() string { return string(r) }

func (p *Program) execute(data any) (*output, error) {
	out := &output{program: p}
	err := p.parsed.Execute(out, data)
	if message, ok := errors.AsType[refusal](err); ok {
		return nil, reason.New(reason.TemplateNotAllowed, "template %q refuses the request: %s", p.Name, message)
	}
	if _, coded := reason.CodeOf(err); err != nil && !coded {
		err = invalid(err)
	}
	return out, err
}

// A moment is a time. Unlike time.Time, it has no methods with which a template could compute without bound.
type moment struct{ at time.Time }

func (m moment) String() string               { return m.at.UTC().Format(time.RFC3339) }
func (m moment) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// functions returns the functions that templates may call. They are those of step-ca that have no side effects and
// whose cost follows from the size of their arguments.
func functions(now func() time.Time) template.FuncMap {
	wide := regexp.MustCompile(`%[^a-zA-Z]*(\*|\d{3})`)
	funcs := template.FuncMap{
		"print": fmt.Sprint, "println": fmt.Sprintln,
		"html": template.HTMLEscaper, "js": template.JSEscaper, "urlquery": template.URLQueryEscaper,
		"printf": func(format string, args ...any) (string, error) {
			if wide.MatchString(format) {
				return "", errors.New("a width or precision must be a number below 100")
			}
			return fmt.Sprintf(format, args...), nil
		},
		"fail": func(message string) (string, error) { return "", refusal(message) },
		"hasKey": func(m map[string]string, key string) bool {
			_, ok := m[key]
			return ok
		},
		"typeIs": func(name string, v any) bool {
			key, ok := v.(keyData)
			return ok && key.goType == name || !ok && fmt.Sprintf("%T", v) == name
		},
		"now":        func() moment { return moment{now()} },
		"formatTime": moment.String,
		"dateModify": func(by string, m moment) (moment, error) {
			d, err := time.ParseDuration(by)
			if err != nil {
				return moment{}, err
			}
			return moment{m.at.Add(d)}, nil
		},
	}
	library := x509util.GetFuncMap()
	for name := range strings.FieldsSeq(
		`toJson quote default empty coalesce ternary lower upper title trim trimPrefix trimSuffix
		trunc substr replace contains hasPrefix hasSuffix splitList join list append concat
		first last has sha256sum atoi add`) {
		funcs[name] = library[name]
	}
	for name, f := range funcs {
		funcs[name] = bounded(reflect.ValueOf(f))
	}
	return funcs
}

// bounded wraps a function so that it fails on large arguments and results. text/template turns the panic into an
// error.
func bounded(f reflect.Value) any {
	call := f.Call
	if f.Type().IsVariadic() {
		call = f.CallSlice
	}
	return reflect.MakeFunc(f.Type(), func(args []reflect.Value) []reflect.Value {
		for i, arg := range args {
			if i < len(args)-1 && arg.Kind() == reflect.String && arg.Len() > maxArgument {
				panic(fmt.Errorf("an argument has more than %d bytes", maxArgument))
			}
		}
		results := call(args)
		text, isText := results[0].Interface().(string)
		if !isText {
			encoded, _ := json.Marshal(results[0].Interface()) // A template has only values that JSON can encode.
			text = string(encoded)
		}
		if len(text) > MaxText {
			panic(fmt.Errorf("the result has more than %d bytes", MaxText))
		}
		return results
	}).Interface()
}
