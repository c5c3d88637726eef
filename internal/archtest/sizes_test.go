package archtest

import (
	"go/ast"
	"path"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	maxColumns = 120 // a tab counts as four
	maxMethods = 80
)

// TestLineLength checks the width of every line of Go, apart from a URL that is alone in a comment and test data. Test
// data is a string of several lines in a test, such as a script or a peer's configuration.
func TestLineLength(t *testing.T) {
	enterRoot(t)
	url := regexp.MustCompile(`^\s*// https?://\S+$`)
	for _, s := range sources(t) {
		for i, line := range strings.Split(s.text, "\n") {
			columns := utf8.RuneCountInString(line) + 3*strings.Count(line, "\t")
			if columns > maxColumns && !url.MatchString(line) && !(s.isTest() && inLongString(s, i+1)) {
				t.Errorf("%s:%d has %d columns; wrap it at %d", s.name, i+1, columns, maxColumns)
			}
		}
	}
}

// inLongString reports whether a line has a part of a string that spans several lines.
func inLongString(s source, line int) bool {
	for node := range ast.Preorder(s.syntax) {
		if _, ok := node.(*ast.BasicLit); ok {
			first, last := s.lines.Line(node.Pos()), s.lines.Line(node.End())
			if first < last && first <= line && line <= last {
				return true
			}
		}
	}
	return false
}

// TestMethodCount limits the methods of each type, including those that it gains by embedding this module's types.
func TestMethodCount(t *testing.T) {
	enterRoot(t)
	all := methodSets{declared: map[string][]string{}, embedded: map[string][]string{}}
	for _, s := range sources(t) {
		all.read(s)
	}
	for name := range all.embedded {
		methods := map[string]bool{}
		all.collect(name, methods, map[string]bool{})
		if len(methods) > maxMethods {
			t.Errorf("%s has %d methods; split it into parts of at most %d", name, len(methods), maxMethods)
		}
	}
}

// methodSets has the methods that each type declares and the types that it embeds, by names such as
// "ledger/node.Member".
type methodSets struct {
	declared, embedded map[string][]string
}

func (m methodSets) read(s source) {
	for node := range ast.Preorder(s.syntax) {
		switch n := node.(type) {
		case *ast.FuncDecl:
			if n.Recv != nil {
				name := typeName(s, n.Recv.List[0].Type)
				m.declared[name] = append(m.declared[name], n.Name.Name)
			}
		case *ast.TypeSpec:
			name := typeName(s, n.Name)
			m.embedded[name] = nil
			if fields, ok := n.Type.(*ast.StructType); ok {
				for _, field := range fields.Fields.List {
					if field.Names == nil {
						m.embedded[name] = append(m.embedded[name], typeName(s, field.Type))
					}
				}
			}
		}
	}
}

// collect adds the methods that a type's own package can call on it. It skips the types in seen.
func (m methodSets) collect(name string, methods, seen map[string]bool) {
	if seen[name] {
		return
	}
	seen[name] = true
	for _, method := range m.declared[name] {
		methods[method] = true
	}
	pkg, _, _ := strings.Cut(name, ".")
	for _, inner := range m.embedded[name] {
		promoted := map[string]bool{}
		m.collect(inner, promoted, seen)
		for method := range promoted {
			if ast.IsExported(method) || strings.HasPrefix(inner, pkg+".") {
				methods[method] = true
			}
		}
	}
}

// typeName returns the package and the name of a receiver or an embedded type.
func typeName(s source, typ ast.Expr) string {
	for node := range ast.Preorder(typ) {
		switch n := node.(type) {
		case *ast.SelectorExpr:
			return s.imports()[n.X.(*ast.Ident).Name] + "." + n.Sel.Name
		case *ast.Ident:
			if strings.HasSuffix(s.syntax.Name.Name, "_test") {
				return path.Dir(s.name) + "_test." + n.Name
			}
			return path.Dir(s.name) + "." + n.Name
		}
	}
	return ""
}
