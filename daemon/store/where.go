package store

import (
	"fmt"
	"strings"
)

// A Where collects the conditions of a search and their arguments. The zero value matches every row.
type Where struct {
	Args       []any
	conditions []string
}

// And adds a condition. Each question mark in it stands for the next of args.
func (w *Where) And(condition string, args ...any) {
	for _, arg := range args {
		w.Args = append(w.Args, arg)
		condition = strings.Replace(condition, "?", fmt.Sprintf("$%d", len(w.Args)), 1)
	}
	w.conditions = append(w.conditions, "("+condition+")")
}

// AndIf adds a condition with one argument, unless that is empty. Text that PostgreSQL cannot store matches nothing.
func (w *Where) AndIf(condition, arg string) {
	if arg != "" {
		w.And(condition, strings.ToValidUTF8(strings.ReplaceAll(arg, "\x00", "\uFFFD"), "\uFFFD"))
	}
}

// String returns the conditions, without the word WHERE.
func (w *Where) String() string {
	if len(w.conditions) == 0 {
		return "1 = 1"
	}
	return strings.Join(w.conditions, " AND ")
}
