package console

import (
	"net/url"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

const (
	callRows = 20
	// argumentPrefix keeps the arguments of a query apart from the console's own parameters.
	argumentPrefix = "arg."
)

func (r *request) contractBadge(c *record.Contract) view.Cell {
	if c.Paused {
		return r.Status("paused")
	}
	return r.Status("active")
}

func contractsPage(r *request) error {
	r.Title = r.T("Contracts")
	r.Lead = r.T("Contracts are programs that the members have approved, and that every member runs.")
	s := r.Table("", "", "Name", "Status", "Version", "Description")
	listRecords(r, s, record.KindContract, "after", func(_ []byte, c *record.Contract) []view.Cell {
		var summary string
		if d, err := r.c.Contracts.Declaration(r.ctx, c.Name); err == nil { // The contract's own page shows an error.
			summary, _, _ = strings.Cut(d.Doc, "\n\n")
		}
		return []view.Cell{
			view.Mono(c.Name).To(r.path.contract(c.Name)), r.contractBadge(c), view.Number(c.Version),
			view.Text(paragraph(summary)),
		}
	})
	return nil
}

// paragraph removes the line breaks from a docstring.
func paragraph(doc string) string { return view.Clean(strings.Join(strings.Fields(doc), " ")) }

// readContract returns the contract in the URL's path.
func (r *request) readContract() (*record.Contract, *contract.Declaration, error) {
	c, err := record.ReadContract(r.read.get, r.http.PathValue("contract"))
	if err != nil {
		return nil, nil, err
	}
	if c == nil {
		return nil, nil, ledger.ErrNotFound
	}
	d, err := r.c.Contracts.Declaration(r.ctx, c.Name)
	return c, d, err
}

func contractPage(r *request) error {
	c, d, err := r.readContract()
	if err != nil {
		return err
	}
	r.Kind = r.T("Contract")
	r.Title = c.Name
	r.Badge = r.contractBadge(c)
	r.Lead = paragraph(d.Doc)
	s := r.Add("Deployment", "")
	r.Fact(s, "Version", view.Number(c.Version))
	r.Fact(s, "Log index", r.entryLink(c.LogIndex))
	if parameters, err := contract.EncodedToJSON(c.Parameters); err == nil && string(parameters) != "{}" {
		r.Fact(s, "Parameters", view.Mono(string(parameters)))
	}
	r.Fact(s, "SHA-256", view.Mono(hexOf(c.Code)))
	for i, q := range d.Queries {
		class := "half"
		if i%2 == 0 && i == len(d.Queries)-1 {
			class = ""
		}
		r.queryForm(c.Name, &q, class)
	}
	commands := r.Table("Commands", "", "Command", "Arguments", "Description")
	for _, f := range d.Commands {
		var arguments []string
		for _, a := range f.Arguments {
			arguments = append(arguments, a.Name+": "+a.Type.String())
		}
		commands.Row(view.Mono(f.Name), view.Mono(strings.Join(arguments, "\n")), view.Text(paragraph(f.Doc)))
	}
	r.callTable(c.Name)
	source, err := record.ReadSource(r.read.get, c.Parts)
	if err != nil {
		return err
	}
	r.Add("Source", "numbered").Code = view.Lines(string(source))
	return nil
}

func (r *request) callTable(name string) {
	entries, err := r.c.Index.Entries(r.ctx, index.CallsOf(name), r.before(), callRows+1)
	r.ok(err)
	s := r.Table("Recent calls", "", "Command", "Arguments", "Submitted by", "Business id", "Block time", "Log index")
	if len(entries) > callRows {
		entries = entries[:callRows]
		r.more(s, "before", strconv.FormatUint(entries[callRows-1], 10))
	}
	for _, at := range entries {
		if call := r.read.entry(at).Call; call != nil {
			link := r.entryLink(at)
			s.Row(view.Mono(call.Command).To(link.Link), view.Mono(r.arguments(call)),
				view.Text(call.Submitter), view.Mono(call.Business),
				view.Timestamp(call.Time), link)
		}
	}
}

// queryForm adds the form of a query, with one field for each declared argument.
func (r *request) queryForm(name string, q *contract.Function, class string) {
	s := r.Add("", class)
	s.Title = r.T("Query %s", q.Name)
	s.Note = paragraph(q.Doc)
	s.Form = &view.Form{Action: r.path.contract(name) + "/queries/" + url.PathEscape(q.Name), Submit: r.T("Run")}
	for _, a := range q.Arguments {
		f := view.Field{Name: argumentPrefix + a.Name, Label: a.Name, Type: "text", Placeholder: a.Type.String(),
			Value: r.http.Form.Get(argumentPrefix + a.Name), Required: !a.Optional && !acceptsEmpty(a.Type)}
		if a.Optional {
			f.Label = r.T("%s (optional)", a.Name)
		}
		if a.Type.Kind == "bool" {
			f.Options = []view.Option{{}, {Value: "true", Label: "true"}, {Value: "false", Label: "false"}}
		}
		s.Form.Fields = append(s.Form.Fields, f)
	}
}

// acceptsEmpty reports whether an empty field is a value of a type.
func acceptsEmpty(t contract.Type) bool {
	return t.Kind == "string" || t.Kind == "bytes" || t.Kind == "list"
}

// queryPage runs a query and shows its result, or the contract's error, below its form.
func queryPage(r *request) error {
	c, d, err := r.readContract()
	if err != nil {
		return err
	}
	q := d.Query(r.http.PathValue("query"))
	if q == nil {
		return ledger.ErrNotFound
	}
	r.Kind = r.T("Contract")
	r.Title = c.Name
	r.queryForm(c.Name, q, "")
	r.Sections[0].Links = []view.Cell{view.Text(r.T("Back to the contract")).To(r.path.contract(c.Name))}
	result, next, err := r.runQuery(c.Name, q)
	if err != nil && r.ctx.Err() != nil {
		return r.ctx.Err()
	}
	if _, refused := reason.CodeOf(err); refused {
		r.Problem = view.Clean(err.Error())
		return nil
	}
	if err != nil {
		return err
	}
	encoded, err := contract.EncodedToJSON(result)
	if err != nil {
		return err
	}
	s := r.Add("Result", "")
	s.Note = r.T("This node ran the query. The result has no proof.")
	s.Code = view.Lines(r.formatJSON(r.decodeJSON(encoded), "  "))
	if next != "" {
		r.more(s, "after", next)
	}
	return nil
}

func (r *request) runQuery(name string, q *contract.Function) (result []byte, next string, err error) {
	var words []string
	for _, a := range q.Arguments {
		if value := r.http.Form.Get(argumentPrefix + a.Name); value != "" || !a.Optional && acceptsEmpty(a.Type) {
			words = append(words, a.Name+"="+value)
		}
	}
	arguments, err := contract.ParseWords(words, q.Arguments)
	if err != nil {
		return nil, "", reason.New(reason.BadArguments, "%v", err)
	}
	encoded, err := contract.EncodeValue(arguments)
	if err != nil {
		return nil, "", reason.New(reason.BadArguments, "%v", err)
	}
	if len(encoded) > contract.MaxArguments {
		return nil, "", reason.New(reason.TooLarge, "the arguments are larger than %d bytes", contract.MaxArguments)
	}
	return r.c.Contracts.Query(r.ctx, contract.Query{Contract: name, Name: q.Name, Arguments: encoded,
		Page: contract.Page{After: r.http.Form.Get("after"), Limit: pageRows}})
}
