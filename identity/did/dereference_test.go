package did_test

import (
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/reason"
)

const operatorDID = "did:quorate:c:org:op"

// endpointsOf dereferences the query of a DID URL in a document with three services, and returns the endpoints.
func endpointsOf(query string) (string, error) {
	doc := &did.Document{ID: operatorDID, Service: []did.Service{
		{ID: operatorDID + "#files", Type: "Files", Endpoint: "https://op.example/files/v1"},
		{ID: operatorDID + "#tenant", Type: "Files", Endpoint: "https://op.example/shared/?tenant=a"},
		{ID: operatorDID + "#home", Type: "Site", Endpoint: "https://op.example"}}}
	u, err := did.ParseURL(operatorDID + "?" + query)
	if err != nil {
		return "", err
	}
	content, err := doc.Dereference(u)
	if err != nil {
		return "", err
	}
	var endpoints []string
	for _, s := range content.(*did.Document).Service {
		endpoints = append(endpoints, s.Endpoint)
	}
	return strings.Join(endpoints, " "), nil
}

func TestDereferenceServices(t *testing.T) {
	for query, want := range map[string]string{
		"service=files":                      "https://op.example/files/v1",
		"service=%23files":                   "https://op.example/files/v1",
		"service=" + operatorDID + "%23home": "https://op.example",
		"serviceType=Files": "https://op.example/files/v1 " +
			"https://op.example/shared/?tenant=a",
		"service=files#a%20b":                              "https://op.example/files/v1#a%20b",
		"service=files&relativeRef=a/b/":                   "https://op.example/files/v1/a/b/",
		"service=files&relativeRef=%2Fa%2520b%3Fv%3D2#top": "https://op.example/files/v1/a%20b?v=2#top",
		"service=tenant&relativeRef=%3Fv%3D2":              "https://op.example/shared/?tenant=a&v=2",
		"service=home&relativeRef=.evil.example":           "https://op.example/.evil.example",
		"service=home&relativeRef=@evil.example":           "https://op.example/@evil.example",
		"service=other":                                    reason.DIDNotFound.String(),
		"service=home&serviceType=Files":                   reason.DIDNotFound.String(),
		"service=":                                         reason.InvalidDIDOptions.String(),
		"relativeRef=a":                                    reason.InvalidDIDOptions.String(),
	} {
		got, err := endpointsOf(query)
		if code, refused := reason.CodeOf(err); refused {
			got = code.String()
		}
		if got != want {
			t.Errorf("%s: got %q, %v; want %q", query, got, err, want)
		}
	}
}

func TestRelativeRefCannotLeaveTheEndpoint(t *testing.T) {
	for _, ref := range []string{
		"https://evil.example", "//evil.example", "///evil.example", `/\evil.example`, "/%2fevil.example",
		"javascript:alert(1)", "..", "a/../../b", "%2e%2E/b", "%252e%252e/b", "..;/b", "a%5cb", ".%09./b",
		"a\r\nSet-Cookie:x", "a#b", "%",
	} {
		got, err := endpointsOf("service=files&relativeRef=" + url.QueryEscape(ref))
		if code, _ := reason.CodeOf(err); code != reason.InvalidDIDURL {
			t.Errorf("%q: got %q, %v", ref, got, err)
		}
	}
}

func FuzzRelativeRef(f *testing.F) {
	f.Add("/a%20b/./c?d=e", "top")
	f.Fuzz(func(t *testing.T, ref, fragment string) {
		got, err := endpointsOf("service=files&relativeRef=" + url.QueryEscape(ref) + "#" + fragment)
		if err != nil {
			return
		}
		u, err := url.Parse(got)
		if err != nil || u.Scheme != "https" || u.Host != "op.example" ||
			!strings.HasPrefix(path.Clean(u.Path)+"/", "/files/v1/") {
			t.Errorf("%q leads to %q: %v", ref, got, err)
		}
	})
}
