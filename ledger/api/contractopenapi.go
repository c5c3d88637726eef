package api

import (
	"net/http"
	"strconv"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
)

// object is a JSON object of an OpenAPI description.
type object = map[string]any

func (a *api) contractOpenAPI(w http.ResponseWriter, r *http.Request) error {
	c, d, err := a.declared(r)
	if err != nil {
		return err
	}
	return writeJSON(w, contractDescription(a.cfg.Channel, c, d))
}

// contractDescription returns the OpenAPI 3.1 description of one contract's routes.
func contractDescription(channel string, c *record.Contract, d *contract.Declaration) object {
	text := object{"type": "string"}
	integer := object{"type": "integer"}
	anything := object{}
	entries := object{"type": "array", "items": object{"type": "object"}}
	key := urlParameter("key", text, true)
	from := urlParameter("from", integer, false)
	paths := object{
		"/value": object{
			"get": describeRoute("value", "The current value of a key, with its proofs.",
				recordSchema(object{
					"key":          text,
					"value":        anything,
					"log_index":    integer,
					"receipt":      text,
					"status_proof": text,
				}), key),
		},
		"/history": object{
			"get": describeRoute("history", "The writes to a key, or the calls with a business id.",
				recordSchema(object{"entries": entries, "next": integer}),
				urlParameter("key", text, false), urlParameter("business", text, false), from,
				urlParameter("limit", integer, false)),
		},
		"/events": object{
			"get": describeRoute("events", "The calls that emitted events. Accept: text/event-stream selects a stream.",
				recordSchema(object{"calls": entries, "next": integer}), from, urlParameter("wait", integer, false)),
		},
	}
	for _, f := range d.Commands {
		command := commandSchema(f)
		prepare := describeRoute("prepare_"+f.Name, "Returns the bytes to sign for a call of "+f.Name+".", command)
		call := describeRoute("call_"+f.Name, f.Doc, recordSchema(object{
			"transaction": text,
			"log_index":   integer,
			"work":        integer,
			"result":      anything,
		}))
		prepare["requestBody"] = object{"required": true, "content": mediaSchema("application/json", command)}
		call["requestBody"] = prepare["requestBody"]
		paths["/commands/"+f.Name+"/prepare"] = object{"post": prepare}
		paths["/commands/"+f.Name] = object{"post": call}
	}
	for _, f := range d.Queries {
		result := recordSchema(object{"result": anything, "next": text})
		paths["/queries/"+f.Name] = object{"get": describeRoute("query_"+f.Name, f.Doc, result, queryParameters(f)...)}
	}
	return object{
		"openapi": "3.1.0",
		"info":    object{"title": c.Name, "version": strconv.FormatUint(c.Version, 10), "description": d.Doc},
		"servers": []object{{"url": "/v1/" + channel + "/contracts/" + c.Name}},
		"paths":   paths,
	}
}

// commandSchema describes a Command for one function.
func commandSchema(f contract.Function) object {
	text := object{"type": "string"}
	binary := object{"type": "string", "contentEncoding": "base64"}
	schema := recordSchema(object{
		"arguments":    typeSchema(contract.Type{Kind: "record", Fields: f.Arguments}),
		"business":     text,
		"call_file":    text,
		"key":          text,
		"algorithm":    object{"enum": []string{"ES256", "ES384", "EdDSA"}},
		"work":         object{"type": "integer"},
		"nonce":        binary,
		"expires":      object{"type": "string", "format": "date-time"},
		"to_be_signed": binary,
		"signature":    binary,
	})
	schema["required"] = []string{"key"}
	return schema
}

func queryParameters(f contract.Function) (parameters []object) {
	for _, field := range f.Arguments {
		p := urlParameter(field.Name, typeSchema(field.Type), !field.Optional)
		if kind := field.Type.Kind; kind == "list" || kind == "record" || kind == "any" {
			p["content"] = mediaSchema("application/json", typeSchema(field.Type))
			delete(p, "schema")
		}
		parameters = append(parameters, p)
	}
	if f.Paged {
		parameters = append(parameters, urlParameter("page.after", object{"type": "string"}, false),
			urlParameter("page.limit", object{
				"type":    "integer",
				"minimum": 1,
				"maximum": maxPage,
				"default": defaultPage,
			}, false))
	}
	return parameters
}

// typeSchema returns the JSON Schema of a declared type.
func typeSchema(t contract.Type) object {
	switch t.Kind {
	case "int":
		return object{"type": "integer"}
	case "bool":
		return object{"type": "boolean"}
	case "string":
		return object{"type": "string"}
	case "bytes":
		return object{"type": "string", "pattern": "^([0-9a-fA-F]{2})*$"}
	case "list":
		if t.Elem == nil {
			return object{"type": "array"}
		}
		return object{"type": "array", "items": typeSchema(*t.Elem)}
	case "record":
		properties := object{}
		required := []string{}
		for _, f := range t.Fields {
			properties[f.Name] = typeSchema(f.Type)
			if !f.Optional {
				required = append(required, f.Name)
			}
		}
		return object{"type": "object", "properties": properties, "required": required, "additionalProperties": false}
	}
	return object{}
}

func describeRoute(id, description string, answer object, parameters ...object) object {
	refusal := recordSchema(object{
		"code":   object{"type": "integer"},
		"reason": object{"type": "string"},
		"detail": object{"type": "string"},
	})
	return object{
		"operationId": id,
		"description": description,
		"parameters":  append([]object{}, parameters...),
		"responses": object{
			"200": object{"description": "Success", "content": mediaSchema("application/json", answer)},
			"default": object{
				"description": "A refusal (RFC 9457)",
				"content":     mediaSchema(problem.ContentType, refusal),
			},
		},
	}
}

func urlParameter(name string, schema object, required bool) object {
	return object{"name": name, "in": "query", "required": required, "schema": schema}
}

func recordSchema(properties object) object {
	return object{"type": "object", "properties": properties}
}

func mediaSchema(media string, schema object) object { return object{media: object{"schema": schema}} }
