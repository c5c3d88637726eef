package contract

import (
	"fmt"
	"math/big"
	"strconv"
	"strings"

	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// Limits of the source text, which bound the time to compile it.
const (
	maxSyntaxDepth = 200
	maxScopeDepth  = 8 // The resolver records a name in every function and comprehension around its use.
	maxIdentifier  = 64
	maxParameters  = 32
)

// A rewriter changes a syntax tree so that the program meters itself.
//
// Every function body, loop body and large branch starts with a call of $toll, which charges for the constant cost of
// its syntax. Every operation whose cost depends on its operands becomes a call of a built-in function that charges
// for them. The names of these functions start with a dollar sign, so a contract can neither call nor replace them.
type rewriter struct {
	cost        cost // of the block being rewritten
	nodes       int  // rewritten so far
	depth       int
	scopes      int // functions and comprehensions around the current node
	temporaries int
	firstUse    map[string]syntax.Position
}

type cost struct{ work, memory int }

// smallBranch is the cost up to which a branch is paid for by the enclosing block, whether it is taken or not.
const smallBranch = 12

func rejectf(pos syntax.Position, format string, args ...any) {
	panic(abort{fmt.Errorf("line %d: %s", pos.Line, clip(fmt.Sprintf(format, args...), contract.MaxMessage))})
}

func (r *rewriter) enter(n syntax.Node) {
	r.cost.work++
	r.nodes++
	r.depth++
	if r.depth > maxSyntaxDepth {
		rejectf(syntax.Start(n), "the code is nested more than %d levels deep", maxSyntaxDepth)
	}
}

func (r *rewriter) leave() { r.depth-- }

// measure returns the cost of what f rewrites, and keeps it out of the current block's cost.
func (r *rewriter) measure(f func()) cost {
	outer := r.cost
	r.cost = cost{}
	f()
	inner := r.cost
	r.cost = outer
	return inner
}

// scope is like measure, for the inside of a function or comprehension.
func (r *rewriter) scope(pos syntax.Position, f func()) cost {
	r.scopes++
	if r.scopes > maxScopeDepth {
		rejectf(pos, "functions and comprehensions are nested more than %d levels deep", maxScopeDepth)
	}
	defer func() { r.scopes-- }()
	return r.measure(f)
}

func (r *rewriter) add(c cost) { r.cost = cost{r.cost.work + c.work, r.cost.memory + c.memory} }

func callOf(name string, pos syntax.Position, args ...syntax.Expr) syntax.Expr {
	return &syntax.CallExpr{Fn: &syntax.Ident{NamePos: pos, Name: name}, Lparen: pos, Args: args, Rparen: pos}
}

func toll(pos syntax.Position, c cost) syntax.Expr {
	number := func(n int) syntax.Expr { return &syntax.Literal{Token: syntax.INT, TokenPos: pos, Value: int64(n)} }
	return callOf("$toll", pos, number(c.work), number(c.memory))
}

// docstring returns the string literal that starts a block, if any.
func docstring(body []syntax.Stmt) (string, bool) {
	if len(body) > 0 {
		if s, ok := body[0].(*syntax.ExprStmt); ok {
			if l, ok := s.X.(*syntax.Literal); ok && l.Token == syntax.STRING {
				return l.Value.(string), true
			}
		}
	}
	return "", false
}

func withToll(pos syntax.Position, c cost, body []syntax.Stmt) []syntax.Stmt {
	start := 0
	if _, ok := docstring(body); ok {
		start = 1
	}
	return append(append(body[:start:start], &syntax.ExprStmt{X: toll(pos, c)}), body[start:]...)
}

func (r *rewriter) block(body []syntax.Stmt) (out []syntax.Stmt) {
	for _, s := range body {
		out = append(out, r.statement(s)...)
	}
	return out
}

func (r *rewriter) branch(pos syntax.Position, body []syntax.Stmt) []syntax.Stmt {
	c := r.measure(func() { body = r.block(body) })
	if c.work > smallBranch {
		return withToll(pos, c, body)
	}
	r.add(c)
	return body
}

func (r *rewriter) statement(s syntax.Stmt) []syntax.Stmt {
	r.enter(s)
	defer r.leave()
	switch s := s.(type) {
	case *syntax.AssignStmt:
		if s.Op != syntax.EQ {
			return r.augmented(s)
		}
		r.target(s.LHS)
		s.RHS = r.expr(s.RHS)
	case *syntax.DefStmt:
		r.expr(s.Name)
		c := r.function(s.Def, s.Params, func() { s.Body = r.block(s.Body) })
		s.Body = withToll(s.Def, c, s.Body)
	case *syntax.ExprStmt:
		s.X = r.expr(s.X)
	case *syntax.IfStmt:
		s.Cond = r.expr(s.Cond)
		s.True = r.branch(s.If, s.True)
		s.False = r.branch(s.ElsePos, s.False)
	case *syntax.ForStmt:
		s.X = r.expr(s.X)
		r.add(cost{work: builtinWork})
		c := r.measure(func() {
			r.target(s.Vars)
			s.Body = r.block(s.Body)
		})
		s.Body = withToll(s.For, c, s.Body)
	case *syntax.WhileStmt:
		test := r.measure(func() { s.Cond = r.expr(s.Cond) })
		r.add(test)
		c := r.measure(func() {
			r.add(test)
			s.Body = r.block(s.Body)
		})
		s.Body = withToll(s.While, c, s.Body)
	case *syntax.ReturnStmt:
		s.Result = r.expr(s.Result)
	case *syntax.LoadStmt:
		for i := range s.From {
			r.expr(s.From[i])
			r.expr(s.To[i])
		}
	case *syntax.BranchStmt:
	default:
		rejectf(syntax.Start(s), "this statement is not available")
	}
	return []syntax.Stmt{s}
}

// function rewrites a function's parameters and body, charges for making the closure, and returns the cost of a call.
func (r *rewriter) function(pos syntax.Position, params []syntax.Expr, body func()) cost {
	if len(params) > maxParameters {
		rejectf(pos, "a function has at most %d parameters", maxParameters)
	}
	before := r.nodes
	for _, p := range params {
		switch p := p.(type) {
		case *syntax.BinaryExpr:
			r.expr(p.X)
			p.Y = r.expr(p.Y)
		case *syntax.UnaryExpr:
			if p.Op == syntax.STARSTAR {
				rejectf(p.OpPos, "** is not available; pass a dict")
			}
		default:
			r.expr(p)
		}
	}
	c := r.scope(pos, body)
	size := r.nodes - before // bounds the numbers of local and captured variables
	r.add(cost{memory: 2*objectSize + size*elementSize})
	c.work += builtinWork + len(params) + size/4
	return c
}

// target rewrites the left side of an assignment in place.
func (r *rewriter) target(e syntax.Expr) {
	r.enter(e)
	defer r.leave()
	switch e := e.(type) {
	case *syntax.Ident:
		r.expr(e)
	case *syntax.ParenExpr:
		r.target(e.X)
	case *syntax.TupleExpr:
		for _, x := range e.List {
			r.target(x)
		}
	case *syntax.ListExpr:
		for _, x := range e.List {
			r.target(x)
		}
	case *syntax.IndexExpr:
		r.add(cost{entryWork, entrySize})
		r.expr(e)
	default:
		rejectf(syntax.Start(e), "only a variable, x[key] or a list of these can be assigned to")
	}
}

// augmented rewrites "x op= y" as "x = op(x, y)". Temporary variables make sure that x's parts are evaluated once.
func (r *rewriter) augmented(s *syntax.AssignStmt) (out []syntax.Stmt) {
	assign := func(lhs, rhs syntax.Expr) {
		out = append(out, &syntax.AssignStmt{OpPos: s.OpPos, Op: syntax.EQ, LHS: lhs, RHS: rhs})
	}
	variable := func(name string) syntax.Expr { return &syntax.Ident{NamePos: s.OpPos, Name: name} }
	var place func() syntax.Expr
	r.target(s.LHS)
	switch lhs := s.LHS.(type) {
	case *syntax.Ident:
		place = func() syntax.Expr { return variable(lhs.Name) }
	case *syntax.IndexExpr:
		r.temporaries++
		x := "$x" + strconv.Itoa(r.temporaries)
		key := "$k" + strconv.Itoa(r.temporaries)
		assign(variable(x), lhs.X)
		assign(variable(key), lhs.Y)
		place = func() syntax.Expr {
			return &syntax.IndexExpr{X: variable(x), Lbrack: lhs.Lbrack, Y: variable(key), Rbrack: lhs.Rbrack}
		}
	default:
		rejectf(s.OpPos, "%s needs a variable or x[key] on its left", s.Op)
	}
	name := operatorName(s.OpPos, s.Op)
	if s.Op != syntax.PLUS_EQ && s.Op != syntax.PIPE_EQ {
		name = strings.TrimSuffix(name, "=")
	}
	assign(place(), callOf(name, s.OpPos, place(), r.expr(s.RHS)))
	return out
}

func operatorName(pos syntax.Position, op syntax.Token) string {
	if op == syntax.SLASH || op == syntax.SLASH_EQ {
		rejectf(pos, "there are no floats; use // for integer division")
	}
	return "$" + op.String()
}

func (r *rewriter) exprs(list []syntax.Expr) {
	r.add(cost{memory: objectSize + len(list)*elementSize})
	for i := range list {
		list[i] = r.expr(list[i])
	}
}

func (r *rewriter) expr(e syntax.Expr) syntax.Expr {
	if e == nil {
		return nil
	}
	r.enter(e)
	defer r.leave()
	// Work that depends on the operands' sizes becomes a call of a metered $ function. Unknown syntax is rejected.
	switch e := e.(type) {
	case *syntax.Ident:
		r.identifier(e)
	case *syntax.Literal:
		checkLiteral(e)
	case *syntax.ParenExpr:
		e.X = r.expr(e.X)
	case *syntax.ListExpr:
		r.exprs(e.List)
	case *syntax.TupleExpr:
		r.exprs(e.List)
	case *syntax.DictExpr:
		r.exprs(e.List)
		return callOf("$dict", e.Lbrace, &syntax.ListExpr{Lbrack: e.Lbrace, List: e.List, Rbrack: e.Rbrace})
	case *syntax.DictEntry:
		return &syntax.TupleExpr{List: []syntax.Expr{r.expr(e.Key), r.expr(e.Value)}}
	case *syntax.Comprehension:
		return r.comprehension(e)
	case *syntax.CondExpr:
		e.Cond = r.expr(e.Cond)
		e.True = r.expr(e.True)
		e.False = r.expr(e.False)
	case *syntax.LambdaExpr:
		c := r.function(e.Lambda, e.Params, func() { e.Body = r.expr(e.Body) })
		e.Body = &syntax.BinaryExpr{X: toll(e.Lambda, c), OpPos: e.Lambda, Op: syntax.AND, Y: e.Body}
	case *syntax.UnaryExpr:
		e.X = r.expr(e.X)
		if e.Op != syntax.NOT {
			return callOf("$unary"+e.Op.String(), e.OpPos, e.X)
		}
	case *syntax.BinaryExpr:
		e.X = r.expr(e.X)
		e.Y = r.expr(e.Y)
		if e.Op != syntax.AND && e.Op != syntax.OR {
			return callOf(operatorName(e.OpPos, e.Op), e.OpPos, e.X, e.Y)
		}
	case *syntax.IndexExpr:
		r.add(cost{work: elementWork})
		e.X = r.expr(e.X)
		e.Y = r.expr(e.Y)
		if l, ok := e.Y.(*syntax.Literal); !ok || len(l.Raw) > bytesPerWork {
			e.Y = callOf("$key", e.Lbrack, e.Y)
		}
	case *syntax.SliceExpr:
		return r.slice(e)
	case *syntax.DotExpr:
		r.identifier(e.Name)
		return callOf("$attribute", e.Dot, r.expr(e.X), &syntax.Literal{
			Token:    syntax.STRING,
			TokenPos: e.Dot,
			Value:    e.Name.Name,
		})
	case *syntax.CallExpr:
		r.call(e)
	default:
		rejectf(syntax.Start(e), "this expression is not available")
	}
	return e
}

func (r *rewriter) identifier(id *syntax.Ident) {
	if len(id.Name) > maxIdentifier || strings.ContainsFunc(id.Name, func(c rune) bool { return c > 'z' || c < '0' }) {
		rejectf(id.NamePos, "a name has at most %d ASCII letters, digits and underscores", maxIdentifier)
	}
	if _, ok := r.firstUse[id.Name]; !ok {
		r.firstUse[id.Name] = id.NamePos
	}
}

func checkLiteral(l *syntax.Literal) {
	switch v := l.Value.(type) {
	case float64:
		rejectf(l.TokenPos, "there are no floats; count in cents or another small unit")
	case *big.Int:
		if v.BitLen() > contract.MaxIntegerBits {
			rejectf(l.TokenPos, "an integer has at most %d bits", contract.MaxIntegerBits)
		}
	}
}

func (r *rewriter) slice(e *syntax.SliceExpr) syntax.Expr {
	args := []syntax.Expr{r.expr(e.X)}
	for _, bound := range []syntax.Expr{e.Lo, e.Hi, e.Step} {
		bound = r.expr(bound)
		if bound == nil {
			bound = &syntax.Ident{NamePos: e.Lbrack, Name: "$none"}
		}
		args = append(args, bound)
	}
	return callOf("$slice", e.Lbrack, args...)
}

func (r *rewriter) call(e *syntax.CallExpr) {
	e.Fn = r.expr(e.Fn)
	r.add(cost{memory: len(e.Args) * elementSize / 2}) // A function with *args can keep them.
	for i, arg := range e.Args {
		if named, ok := arg.(*syntax.BinaryExpr); ok && named.Op == syntax.EQ {
			r.add(cost{work: builtinWork})
			r.expr(named.X)
			named.Y = r.expr(named.Y)
			continue
		}
		star, ok := arg.(*syntax.UnaryExpr)
		switch {
		case ok && star.Op == syntax.STAR:
			star.X = callOf("$spread", star.OpPos, r.expr(star.X))
		case ok && star.Op == syntax.STARSTAR:
			rejectf(star.OpPos, "** is not available; pass a dict")
		default:
			e.Args[i] = r.expr(arg)
		}
	}
}

// comprehension adds a call of $toll after every for clause. A dict comprehension becomes a list of pairs.
func (r *rewriter) comprehension(e *syntax.Comprehension) syntax.Expr {
	if len(e.Clauses) > maxParameters {
		rejectf(e.Lbrack, "a comprehension has at most %d clauses", maxParameters)
	}
	first := e.Clauses[0].(*syntax.ForClause)
	first.X = r.expr(first.X)
	r.add(cost{builtinWork, objectSize})
	c := r.scope(e.Lbrack, func() {
		r.add(cost{memory: elementSize})
		e.Body = r.expr(e.Body)
		for _, clause := range e.Clauses {
			switch clause := clause.(type) {
			case *syntax.ForClause:
				r.target(clause.Vars)
				if clause != first {
					clause.X = r.expr(clause.X)
				}
			case *syntax.IfClause:
				clause.Cond = r.expr(clause.Cond)
			}
		}
	})
	var clauses []syntax.Node
	for _, clause := range e.Clauses {
		clauses = append(clauses, clause)
		if loop, ok := clause.(*syntax.ForClause); ok {
			clauses = append(clauses, &syntax.IfClause{If: loop.For, Cond: toll(loop.For, c)})
		}
	}
	e.Clauses = clauses
	if !e.Curly {
		return e
	}
	e.Curly = false
	return callOf("$dict", e.Lbrack, e)
}
