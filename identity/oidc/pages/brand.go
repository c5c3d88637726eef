package pages

import (
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
)

const maxLogo = 256 << 10 // bytes

// A Brand is how the pages present the operator. Every page links to the URLs that are set, which must be https.
type Brand struct {
	Name       string `json:"name,omitempty"`
	Logo       string `json:"logo,omitempty"` // the path of an SVG, PNG, JPEG or WebP file of at most 256 KiB
	HelpURL    string `json:"help_url,omitempty"`
	PrivacyURL string `json:"privacy_url,omitempty"`
	TermsURL   string `json:"terms_url,omitempty"`
}

type logo struct {
	mediaType string
	data      []byte
}

// load checks the brand and reads its logo.
func (b Brand) load() (l logo, err error) {
	for _, link := range []string{b.HelpURL, b.PrivacyURL, b.TermsURL} {
		if u, err := url.Parse(link); link != "" && (err != nil || u.Scheme != "https" || u.Host == "") {
			return l, fmt.Errorf("the brand's link %q is not an https URL", link)
		}
	}
	if b.Logo == "" {
		l.data, err = files.ReadFile("assets/icon.svg")
		return logo{"image/svg+xml", l.data}, err
	}
	l.mediaType = mime.TypeByExtension(filepath.Ext(b.Logo))
	if !strings.HasPrefix(l.mediaType, "image/") {
		return l, fmt.Errorf("the name of the logo %s must end in .svg, .png, .jpg or .webp", b.Logo)
	}
	l.data, err = input.ReadSmall(b.Logo, maxLogo)
	return l, err
}

// ServeLogo serves the operator's logo. The content security policy keeps a script in an SVG file from running.
func (p *Renderer) ServeLogo(w http.ResponseWriter, _ *http.Request) {
	h := w.Header()
	h.Set("Content-Type", p.logo.mediaType)
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; img-src data:; sandbox")
	h.Set("Cache-Control", "max-age=600")
	h.Set("X-Content-Type-Options", "nosniff")
	_, _ = w.Write(p.logo.data) // The client may be gone.
}
