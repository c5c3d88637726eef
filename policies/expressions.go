package policies

import (
	"go.starlark.net/syntax"
)

// exprs checks expressions. It skips nil, which stands for an omitted part.
func (c *checker) exprs(list ...syntax.Expr) error {
	for _, e := range list {
		if e == nil {
			continue
		}
		if err := c.expr(e); err != nil {
			return err
		}
	}
	return nil
}

func (c *checker) expr(e syntax.Expr) error {
	if err := c.enter(e); err != nil {
		return err
	}
	defer c.leave()
	switch e := e.(type) {
	case *syntax.Literal:
		return literal(e)
	case *syntax.Ident:
		return c.use(e)
	case *syntax.ParenExpr:
		return c.expr(e.X)
	case *syntax.UnaryExpr:
		if e.Op != syntax.NOT && e.Op != syntax.MINUS {
			return at(e.OpPos, "the unary operator %s is not allowed in rules", e.Op)
		}
		return c.expr(e.X)
	case *syntax.BinaryExpr:
		return c.binary(e)
	case *syntax.CondExpr:
		return c.exprs(e.Cond, e.True, e.False)
	case *syntax.CallExpr:
		return c.call(e)
	case *syntax.DotExpr:
		if !fact(e.Name.Name) {
			return at(e.Name.NamePos, "a certificate has no field %s", e.Name.Name)
		}
		return c.expr(e.X)
	case *syntax.IndexExpr:
		return c.exprs(e.X, e.Y)
	case *syntax.SliceExpr:
		if e.Step != nil {
			return at(e.Lbrack, "a slice cannot have a step")
		}
		return c.exprs(e.X, e.Lo, e.Hi)
	case *syntax.ListExpr:
		return c.exprs(e.List...)
	case *syntax.TupleExpr:
		return c.exprs(e.List...)
	case *syntax.DictExpr:
		return c.dict(e)
	case *syntax.Comprehension:
		return c.comprehension(e)
	}
	return at(syntax.Start(e), "this expression is not allowed in rules")
}

func literal(e *syntax.Literal) error {
	switch v := e.Value.(type) {
	case int64:
		return nil
	case string:
		if e.Token == syntax.STRING {
			return checkString(e.TokenPos, v)
		}
	}
	return at(e.TokenPos, "a literal must be a string or an integer below 2^63")
}

func checkString(pos syntax.Position, s string) error {
	for _, r := range s {
		if r == '\uFFFD' || r != '\n' && hidden(r) {
			return at(pos, "the character U+%04X is not allowed in a string", r)
		}
	}
	return nil
}

// use checks that a name refers to a variable or a constant. Functions cannot be used as values.
func (c *checker) use(e *syntax.Ident) error {
	switch {
	case e.Name == "True" || e.Name == "False" || e.Name == "None" || e.Name == "DAY":
		return nil
	case c.declared[e.Name]:
		return at(e.NamePos, "the function %s cannot be used as a value", e.Name)
	case !c.bound[e.Name]:
		return at(e.NamePos, "%s is not defined", e.Name)
	}
	return nil
}

func (c *checker) binary(e *syntax.BinaryExpr) error {
	switch e.Op {
	case syntax.AND, syntax.OR, syntax.PLUS, syntax.MINUS, syntax.STAR, syntax.SLASHSLASH, syntax.PERCENT,
		syntax.EQL, syntax.NEQ, syntax.LT, syntax.LE, syntax.GT, syntax.GE, syntax.IN, syntax.NOT_IN:
		return c.exprs(e.X, e.Y)
	}
	return at(e.OpPos, "the operator %s is not allowed in rules", e.Op)
}

// arity returns the least and the greatest number of arguments of a built-in function or method. The name of a method
// begins with a dot. The result is false if rules cannot call it.
func arity(name string) (least, most int, ok bool) {
	switch name {
	case ".lower", ".upper", ".isdigit", ".keys", ".values", ".items":
		return 0, 0, true
	case "len", "any", "all", "min", "max", "sorted", "str",
		".startswith", ".endswith", ".removeprefix", ".removesuffix", ".find", ".count", ".split", ".join":
		return 1, 1, true
	case ".get":
		return 1, 2, true
	case "within":
		return 2, 2, true
	}
	return 0, 0, false
}

// call checks a call of a built-in function, a method, or a function that the rule has defined earlier.
func (c *checker) call(e *syntax.CallExpr) error {
	for _, a := range e.Args {
		switch a := a.(type) {
		case *syntax.UnaryExpr:
			if a.Op == syntax.STAR || a.Op == syntax.STARSTAR {
				return at(a.OpPos, "* and ** arguments are not allowed")
			}
		case *syntax.BinaryExpr:
			if a.Op == syntax.EQ {
				return at(a.OpPos, "named arguments are not allowed")
			}
		}
	}
	var name, prefix string
	var receiver syntax.Expr
	switch fn := e.Fn.(type) {
	case *syntax.Ident:
		name = fn.Name
	case *syntax.DotExpr:
		name, prefix, receiver = fn.Name.Name, ".", fn.X
	default:
		return at(e.Lparen, "only functions and methods can be called, and only by name")
	}
	params, own := c.functions[prefix+name]
	least, most, builtin := arity(prefix + name)
	switch n := len(e.Args); {
	case own && n != params:
		return at(e.Lparen, "%s takes %d arguments, not %d", name, params, n)
	case own:
	case !builtin && receiver != nil:
		return at(e.Lparen, "there is no method %s", name)
	case !builtin:
		return at(e.Lparen, "there is no function %s, or it is defined below", name)
	case n < least || n > most:
		return at(e.Lparen, "%s cannot be called with %d arguments", name, n)
	}
	if err := c.exprs(receiver); err != nil {
		return err
	}
	return c.exprs(e.Args...)
}

// dict checks a dict literal. Its keys must be distinct literals, so that a reviewer sees which entry applies.
func (c *checker) dict(e *syntax.DictExpr) error {
	keys := map[any]bool{}
	for _, x := range e.List {
		entry := x.(*syntax.DictEntry)
		key, ok := constant(entry.Key)
		if !ok {
			return at(entry.Colon, "dict keys must be literals")
		}
		if err := c.exprs(entry.Key, entry.Value); err != nil {
			return err
		}
		if keys[key] {
			return at(entry.Colon, "the dict has this key twice")
		}
		keys[key] = true
	}
	return nil
}

// constant returns the value of a literal, True, False or None.
func constant(e syntax.Expr) (value any, ok bool) {
	switch e := e.(type) {
	case *syntax.ParenExpr:
		return constant(e.X)
	case *syntax.Literal:
		return e.Value, true
	case *syntax.Ident:
		if e.Name == "None" {
			return nil, true
		}
		return e.Name == "True", e.Name == "True" || e.Name == "False"
	}
	return nil, false
}

func (c *checker) comprehension(e *syntax.Comprehension) error {
	if e.Curly {
		return at(e.Lbrack, "dict comprehensions are not allowed")
	}
	parts := []syntax.Expr{e.Body}
	for _, clause := range e.Clauses {
		switch clause := clause.(type) {
		case *syntax.ForClause:
			parts = append(parts, clause.X)
		case *syntax.IfClause:
			parts = append(parts, clause.Cond)
		}
	}
	return c.exprs(parts...)
}
