package pages

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTranslationsAreComplete(t *testing.T) {
	english, err := readTexts("en")
	if err != nil {
		t.Fatal(err)
	}
	for _, language := range Languages()[1:] {
		translated, err := readTexts(language)
		if err != nil || len(translated) != len(english) {
			t.Fatalf("%s has %d of %d texts: %v", language, len(translated), len(english), err)
		}
		for name, text := range english {
			if translated[name] == "" || strings.Count(translated[name], "%") != strings.Count(text, "%") {
				t.Errorf("%s: %s is missing or has other arguments", language, name)
			}
		}
	}
}

func TestRender(t *testing.T) {
	renderer, err := New(Brand{Name: "op-one"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ query, header, want string }{
		{"", "", "Phone number"},
		{"", "fr, zh-CN;q=0.8, en;q=0.5", "手机号码"},
		{"?lang=en", "zh-CN", "Phone number"},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/"+c.query, nil)
		r.Header.Set("Accept-Language", c.header)
		renderer.Render(w, r, http.StatusOK, SignIn{Login: Login{AppName: "<b>Shop"}, ByPhone: true})
		if body := w.Body.String(); !strings.Contains(body, c.want) || !strings.Contains(body, "&lt;b&gt;Shop") {
			t.Errorf("%+v: got\n%s", c, body)
		}
		if policy := w.Header().Get("Content-Security-Policy"); !strings.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("the content security policy is %q", policy)
		}
	}
}

func TestBrand(t *testing.T) {
	logo := filepath.Join(t.TempDir(), "logo.png")
	if err := os.WriteFile(logo, []byte("image"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, brand := range []Brand{{HelpURL: "javascript:alert(1)"}, {Logo: logo + ".png"}, {Logo: "pages.go"}} {
		if _, err := New(brand); err == nil {
			t.Errorf("accepted %+v", brand)
		}
	}
	renderer, err := New(Brand{Logo: logo})
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	if renderer.ServeLogo(w, nil); w.Body.String() != "image" || w.Header().Get("Content-Type") != "image/png" {
		t.Errorf("the logo is %q, with the headers %v", w.Body, w.Header())
	}
}

// The operator's name becomes part of the templates' source, where it must be neither markup nor an action.
func TestOperatorNameIsText(t *testing.T) {
	renderer, err := New(Brand{Name: `<b>{{print 6}}`})
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	renderer.Render(w, httptest.NewRequest("GET", "/", nil), 200, Logout{})
	if n := strings.Count(w.Body.String(), "&lt;b&gt;&#123;&#123;print 6}}"); n != 3 {
		t.Errorf("the page has the escaped name %d times, want 3:\n%s", n, w.Body)
	}
}
