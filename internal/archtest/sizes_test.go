package archtest

import (
	"go/ast"
	"go/token"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	maxColumns = 120 // a tab counts as four
	maxMethods = 80
)

// TestLineLength checks the width of every line of Go. It counts neither the text of string literals nor a URL that is
// alone in a comment.
func TestLineLength(t *testing.T) {
	enterRoot(t)
	url := regexp.MustCompile(`^\s*// https?://\S+$`)
	for _, s := range sources(t) {
		for i, line := range strings.Split(withoutStrings(s), "\n") {
			columns := utf8.RuneCountInString(line) + 3*strings.Count(line, "\t")
			if columns > maxColumns && !url.MatchString(line) {
				t.Errorf("%s:%d has %d columns; wrap it at %d", s.name, i+1, columns, maxColumns)
			}
		}
	}
}

// withoutStrings returns the text of a file in which only the line breaks of each string literal remain.
func withoutStrings(s source) string {
	var text strings.Builder
	done := 0
	for node := range ast.Preorder(s.syntax) {
		if literal := stringLiteral(node); literal != nil && s.lines.Offset(literal.Pos()) >= done {
			text.WriteString(s.text[done:s.lines.Offset(literal.Pos())])
			text.WriteString(strings.Repeat("\n", strings.Count(literal.Value, "\n")))
			done = s.lines.Offset(literal.End())
		}
	}
	return text.String() + s.text[done:]
}

func stringLiteral(node ast.Node) *ast.BasicLit {
	if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
		return literal
	}
	return nil
}

// TestMessagesAreWhole checks that the product splits a string only where its text has a line break, so that grep finds
// every message.
func TestMessagesAreWhole(t *testing.T) {
	enterRoot(t)
	for _, s := range sources(t) {
		for node := range ast.Preorder(s.syntax) {
			sum, ok := node.(*ast.BinaryExpr)
			if !ok || sum.Op != token.ADD || s.isTest() {
				continue
			}
			left, right := stringLiteral(sum.X), stringLiteral(sum.Y)
			if inner, ok := sum.X.(*ast.BinaryExpr); ok {
				left = stringLiteral(inner.Y)
			}
			if left == nil || right == nil || s.lines.Line(left.End()) == s.lines.Line(right.Pos()) {
				continue
			}
			before, _ := strconv.Unquote(left.Value)
			after, _ := strconv.Unquote(right.Value)
			if !strings.HasSuffix(before, "\n") && !strings.HasPrefix(after, "\n") {
				t.Errorf("%s:%d splits a string; write it on one line", s.name, s.lines.Line(left.End()))
			}
		}
	}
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
