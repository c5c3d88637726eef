package archtest

import (
	"go/ast"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

const maxColumns = 120 // a tab counts as four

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
