package contract

import (
	"fmt"
	"strconv"
	"strings"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger/contract"
)

const (
	startWork        = 50 // for setting up a call
	argumentByteWork = 3  // for decoding and checking arguments

	// maxPageScan is the number of keys after which a page ends even if it is not full.
	maxPageScan = 10_000
)

// A program is a loaded contract. Nothing in it changes after loading.
type program struct {
	declaration contract.Declaration
	functions   map[string]*starlark.Function // the commands and queries
	globals     starlark.StringDict
	print       func(line syntax.Position, text string) // only in tests
}

func (p *program) Declaration() *contract.Declaration { return &p.declaration }

func (p *program) Call(h contract.CommandHost, command string, args []byte) (result []byte, err error) {
	f := p.declaration.Command(command)
	if f == nil {
		return nil, fmt.Errorf("%w: %+.40q", contract.ErrUnknownFunction, command)
	}
	m := newMachine(0, maxCallMemory)
	m.host = h
	m.command = h
	m.print = p.print
	err = m.run(func() {
		data := m.encode(p.invoke(m, f, args))
		if len(data) > contract.MaxResult {
			m.failf("a command's result has at most %d bytes", contract.MaxResult)
		}
		result = data
	})
	return result, err
}

func (p *program) Query(h contract.QueryHost, query string, args []byte, page contract.Page) ([]byte, string, error) {
	f := p.declaration.Query(query)
	if f == nil {
		return nil, "", fmt.Errorf("%w: %+.40q", contract.ErrUnknownFunction, query)
	}
	m := newMachine(0, maxQueryMemory)
	m.host = h
	m.query = h
	m.print = p.print
	var result []byte
	var next string
	err := m.run(func() {
		v := p.invoke(m, f, args)
		if o, ok := v.(*object); ok && o.kind == pageKind && !f.Paged {
			m.failf("%s returns state.page, so it must be declared with paged_query", f.Name)
		}
		if f.Paged {
			v, next = m.page(v, page.After, max(page.Limit, 1))
		}
		result = m.encode(v)
	})
	if err != nil {
		return nil, "", err
	}
	return result, next, nil
}

// invoke checks the arguments and calls a declared function. An absent optional argument takes its default, or None.
func (p *program) invoke(m *machine, f *contract.Function, args []byte) starlark.Value {
	m.charge(startWork + argumentByteWork*len(args))
	record, err := contract.DecodeFields(args, f.Arguments)
	if err != nil {
		panic(abort{err})
	}
	fn := p.functions[f.Name]
	named := make([]starlark.Tuple, 0, len(f.Arguments))
	for i, field := range f.Arguments {
		if v := record[field.Name]; v != nil || fn.ParamDefault(i) == nil {
			named = append(named, starlark.Tuple{starlark.String(field.Name), m.adopt(v)})
		}
	}
	return m.must(starlark.Call(&m.thread, fn, nil, named))
}

var errCursor = fmt.Errorf("%w: the cursor does not belong to this query", contract.ErrBadArguments)

// page returns one page of a paged query's result and the next cursor. The cursor of a list is an offset.
func (m *machine) page(v starlark.Value, after string, limit int) (starlark.Value, string) {
	if o, ok := v.(*object); ok && o.kind == pageKind {
		return m.pageOfKeys(m.str(o.get("prefix")), o.get("item"), after, limit)
	}
	list, ok := v.(*starlark.List)
	if !ok {
		m.failf("a paged query returns state.page(...) or a list, not %s", v.Type())
	}
	offset, err := strconv.ParseUint(after, 10, 31)
	if err != nil && after != "" {
		panic(abort{errCursor})
	}
	start := min(int(offset), list.Len())
	if limit >= list.Len()-start {
		return list.Slice(start, list.Len(), 1), ""
	}
	return list.Slice(start, start+limit, 1), strconv.Itoa(start + limit)
}

// pageOfKeys returns the items for the keys after a cursor. The cursor is the last key that was examined.
func (m *machine) pageOfKeys(prefix string, item starlark.Value, after string, limit int) (starlark.Value, string) {
	if after != "" && (!strings.HasPrefix(after, prefix) || !validKey(after)) {
		panic(abort{errCursor})
	}
	var items []starlark.Value
	next := ""
	scanned := 0
	size := 0
	m.scan(arguments{m: m}, prefix, after, maxPageScan+1, func(stored storedValue) bool {
		if len(items) == limit || scanned == maxPageScan || size > contract.MaxEncoded/4 {
			next = after
			return false
		}
		v := m.decode(stored.data)
		if item != starlark.None {
			v = m.call(item, m.adopt(stored.key), v)
		}
		if v != starlark.None {
			items = append(items, v)
		}
		after = stored.key
		scanned++
		size += len(stored.data)
		return true
	})
	return starlark.NewList(items), next
}
