package policies

import (
	"slices"
	"strings"

	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/reason"
)

// checker keeps a rule within a small subset of Starlark. It accepts only the constructs that it knows, so it also
// rejects any syntax that a newer Starlark version adds.
type checker struct {
	title     string
	bound     map[string]bool // every name that the rule binds anywhere
	functions map[string]int  // parameter counts of the functions defined so far
	declared  map[string]bool // all functions that the rule defines, including later ones
	inside    bool            // whether a function body is being checked
	depth     int
}

func newChecker() *checker {
	return &checker{bound: map[string]bool{}, functions: map[string]int{}, declared: map[string]bool{}}
}

// enter enforces maxNesting.
func (c *checker) enter(n syntax.Node) error {
	if c.depth++; c.depth > maxNesting {
		start, _ := n.Span()
		return at(start, "nested more than %d deep", maxNesting)
	}
	return nil
}

func (c *checker) leave() { c.depth-- }

// file checks the top level of a rule, which may contain a docstring, constants and functions.
func (c *checker) file(f *syntax.File) error {
	if err := c.bindings(f.Stmts); err != nil {
		return err
	}
	for i, s := range f.Stmts {
		switch s := s.(type) {
		case *syntax.ExprStmt:
			doc, ok := s.X.(*syntax.Literal)
			if i != 0 || !ok || doc.Token != syntax.STRING {
				return at(syntax.Start(s), "only a docstring, constants and functions are allowed at the top level")
			}
			c.title, _, _ = strings.Cut(strings.TrimSpace(doc.Value.(string)), "\n")
		case *syntax.AssignStmt:
			if _, ok := s.LHS.(*syntax.Ident); !ok || s.Op != syntax.EQ {
				return at(s.OpPos, "a constant must be assigned once, to a single name")
			}
			if err := c.expr(s.RHS); err != nil {
				return err
			}
		case *syntax.DefStmt:
			if err := c.function(s); err != nil {
				return err
			}
		default:
			return at(syntax.Start(s), "only a docstring, constants and functions are allowed at the top level")
		}
	}
	if n, ok := c.functions[entry]; !ok || n != 1 {
		return reason.New(reason.RuleNotCompiled, "a rule must define a function %s with one parameter, the certificate", entry)
	}
	return nil
}

// bindings collects the names that a rule binds. It rejects shadowing of a built-in name, so that reviewers can rely on
// its usual meaning.
func (c *checker) bindings(stmts []syntax.Stmt) (err error) {
	bind := func(e syntax.Expr) {
		names := []syntax.Expr{e}
		if t, ok := e.(*syntax.TupleExpr); ok {
			names = t.List
		}
		for _, n := range names {
			id, ok := n.(*syntax.Ident)
			switch {
			case err != nil:
			case !ok:
				err = at(syntax.Start(n), "only names can be assigned to, because values are immutable")
			case strings.Trim(id.Name, nameCharacters) != "" || len(id.Name) > 64:
				err = at(id.NamePos, "a name must have at most 64 characters from a-z A-Z 0-9 _")
			case c.reserved(id.Name):
				err = at(id.NamePos, "%s is a built-in name; choose another name", id.Name)
			default:
				c.bound[id.Name] = true
			}
		}
	}
	for _, s := range stmts {
		walk(s, func(n syntax.Node) {
			switch n := n.(type) {
			case *syntax.AssignStmt:
				bind(n.LHS)
			case *syntax.ForStmt:
				bind(n.Vars)
			case *syntax.ForClause:
				bind(n.Vars)
			case *syntax.DefStmt:
				bind(n.Name)
				c.declared[n.Name.Name] = true
				for _, p := range n.Params {
					bind(p)
				}
			}
		})
	}
	return err
}

// reserved reports whether name is predeclared by this package or by Starlark.
func (c *checker) reserved(name string) bool {
	return name == "DAY" || name == "within" || slices.Contains(universe, name)
}

// universe lists Starlark's predeclared names. A rule cannot bind any of them, and can reach none of Starlark's own
// definitions except None, True and False. A test compares the list with the library's.
var universe = strings.Fields(`None True False abs all any bool bytes chr dict dir enumerate fail float getattr hasattr hash int len
	list max min ord print range repr reversed set sorted str tuple type zip`)

const nameCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"

// walk calls visit for each node of a tree. Unlike syntax.Walk, it does not pass nil at the end of a node.
func walk(n syntax.Node, visit func(syntax.Node)) {
	syntax.Walk(n, func(n syntax.Node) bool {
		if n != nil {
			visit(n)
		}
		return true
	})
}

func (c *checker) function(d *syntax.DefStmt) error {
	if c.inside {
		return at(d.Def, "nested functions are not allowed")
	}
	if _, twice := c.functions[d.Name.Name]; twice {
		return at(d.Def, "%s is defined twice", d.Name.Name)
	}
	c.inside = true
	if err := c.stmts(d.Body); err != nil {
		return err
	}
	c.inside = false
	c.functions[d.Name.Name] = len(d.Params) // Register the function only now, so that it cannot call itself.
	return nil
}

func (c *checker) stmts(stmts []syntax.Stmt) error {
	for _, s := range stmts {
		if err := c.stmt(s); err != nil {
			return err
		}
	}
	return nil
}

func (c *checker) stmt(s syntax.Stmt) error {
	if err := c.enter(s); err != nil {
		return err
	}
	defer c.leave()
	switch s := s.(type) {
	case *syntax.ReturnStmt:
		return c.exprs(s.Result)
	case *syntax.BranchStmt: // pass, break, continue
		return nil
	case *syntax.IfStmt:
		return c.branches(s)
	case *syntax.ForStmt:
		if err := c.expr(s.X); err != nil {
			return err
		}
		return c.stmts(s.Body)
	case *syntax.AssignStmt:
		return c.assign(s)
	case *syntax.ExprStmt:
		if doc, ok := s.X.(*syntax.Literal); ok && doc.Token == syntax.STRING {
			return nil // a docstring
		}
		return at(syntax.Start(s), "the value of this expression is not used")
	case *syntax.DefStmt:
		return c.function(s)
	}
	return at(syntax.Start(s), "this statement is not allowed in rules")
}

// branches checks an if statement. The parser nests elif branches, but they do not count towards the nesting limit.
func (c *checker) branches(s *syntax.IfStmt) error {
	for {
		if err := c.expr(s.Cond); err != nil {
			return err
		}
		if err := c.stmts(s.True); err != nil {
			return err
		}
		next, ok := syntax.Stmt(nil), len(s.False) == 1
		if ok {
			next = s.False[0]
		}
		elif, isIf := next.(*syntax.IfStmt)
		if !ok || !isIf {
			return c.stmts(s.False)
		}
		s = elif
	}
}

// assign checks an assignment. The method bindings has checked its left side.
func (c *checker) assign(s *syntax.AssignStmt) error {
	switch s.Op {
	case syntax.EQ, syntax.PLUS_EQ, syntax.MINUS_EQ, syntax.STAR_EQ, syntax.SLASHSLASH_EQ, syntax.PERCENT_EQ:
		return c.expr(s.RHS)
	}
	return at(s.OpPos, "the operator %s is not allowed in rules", s.Op)
}
