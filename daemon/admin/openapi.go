package admin

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
)

// OpenAPIPath is the route that returns the API's description, in OpenAPI 3.0.
const OpenAPIPath = "/admin/openapi.json"

type object = map[string]any

// describe returns the OpenAPI description of the routes.
func (api *API) describe() object {
	content := func(mediaType string, t reflect.Type) object {
		if t == reflect.TypeFor[Stream]() {
			return object{mediaStream: object{"schema": object{"type": "string", "format": "binary"}}}
		}
		return object{mediaType: object{"schema": schemaOf(t, nil)}}
	}
	paths := map[string]object{}
	for _, op := range api.operations {
		method, path, _ := strings.Cut(op.Pattern, " ")
		described := object{"operationId": op.Action, "summary": op.Summary, "tags": []Role{op.Role},
			"description": fmt.Sprintf("Required role: %s.", op.Role),
			"responses": object{
				"200":     object{"description": "The result.", "content": content("application/json", op.out)},
				"default": object{"$ref": "#/components/responses/problem"}}}
		if method != http.MethodGet {
			described["requestBody"] = object{"content": content("application/json", op.in)}
		}
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(method)] = described
	}
	return object{
		"openapi":  "3.0.3",
		"info":     object{"title": cmp.Or(api.cfg.Title, "Admin API of quorate serve"), "version": "1"},
		"paths":    paths,
		"servers":  []object{{"url": "/"}},
		"security": []object{{"token": []string{}}},
		"components": object{
			"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}},
			"responses": object{"problem": object{"description": "A refusal or a failure, with its reason code.",
				"content": content(problem.ContentType, reflect.TypeFor[problem.Details]())}}},
	}
}

// schemaOf returns the schema of the JSON that encoding/json writes for a type. outer has the structs that contain it.
func schemaOf(t reflect.Type, outer []reflect.Type) object {
	kind := t.Kind()
	pointer := reflect.PointerTo(t)
	switch {
	case kind == reflect.Pointer:
		schema := schemaOf(t.Elem(), outer)
		if schema["type"] != nil { // OpenAPI 3.0.3 allows nullable only with a type.
			schema["nullable"] = true
		}
		return schema
	case t == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case kind == reflect.Interface || pointer.Implements(reflect.TypeFor[json.Marshaler]()) ||
		slices.Contains(outer, t):
		return object{} // any value
	case kind == reflect.String || pointer.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return object{"type": "string"}
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return object{"type": "string", "format": "byte", "nullable": true}
	case kind == reflect.Slice || kind == reflect.Array:
		return object{"type": "array", "items": schemaOf(t.Elem(), outer), "nullable": kind == reflect.Slice}
	case kind == reflect.Map:
		return object{"type": "object", "additionalProperties": schemaOf(t.Elem(), outer), "nullable": true}
	case kind == reflect.Struct:
		return object{"type": "object", "properties": propertiesOf(t, append(outer, t))}
	case kind == reflect.Bool:
		return object{"type": "boolean"}
	case kind == reflect.Float32 || kind == reflect.Float64:
		return object{"type": "number"}
	}
	return object{"type": "integer", "format": "int64"}
}

func propertiesOf(t reflect.Type, outer []reflect.Type) object {
	properties := object{}
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous && name == "" {
			embedded, _ := schemaOf(field.Type, outer)["properties"].(object)
			for name, schema := range embedded {
				if properties[name] == nil { // The struct's own field wins.
					properties[name] = schema
				}
			}
		} else if field.IsExported() && name != "-" {
			properties[cmp.Or(name, field.Name)] = schemaOf(field.Type, outer)
		}
	}
	return properties
}
