// Package site checks that an app belongs to the site that it names. The ledger cannot fetch a URL, so any operator can
// register any origin there. Each operator therefore reads the site's own list of apps before it shows an app to a
// person. It repeats that check daily, and limits the checks that each other operator can cause.
package site

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/identity/apps"
)

// Path is where a site publishes its File, over HTTPS on port 443 and without a redirect.
const Path = "/.well-known/quorate-app"

// maxFile is the size limit of a File, in bytes.
const maxFile = 64 << 10

// A File is a site's list of its apps. It is published as JSON.
type File struct {
	Apps []Entry `json:"apps"`
	// Hosts are the further hosts whose apps may have this host as their sector, and so share its users.
	Hosts []string `json:"hosts,omitempty"`
}

// An Entry names an app. Its fields are those of apps.App.
type Entry struct {
	Operator string `json:"operator"`
	ID       string `json:"client_id"`
	Name     string `json:"name"`
	Kind     string `json:"kind"`
}

// A Publication is what one URL must list to prove an app. It may list other apps and hosts too.
type Publication struct {
	URL  string `json:"url"`
	File File   `json:"file"`
}

// Publications returns what proves an app: the file of its sector, and that of its origin's host if this is another.
func Publications(app *apps.App) []Publication {
	entries := []Entry{{app.Operator, app.ID, app.Name, app.Kind}}
	list := []Publication{{"https://" + app.Sector + Path, File{Apps: entries}}}
	_, authority, _ := strings.Cut(app.Origin, "://")
	if host, _, _ := strings.Cut(authority, ":"); host != app.Sector {
		list[0].File.Hosts = []string{host}
		list = append(list, Publication{"https://" + host + Path, File{Apps: entries}})
	}
	return list
}

// parse decodes a file. It requires the member "apps", so that a server's default response withdraws nothing.
func parse(data []byte) (*File, error) {
	var f File
	// Editors add byte order marks.
	if json.Unmarshal(bytes.TrimPrefix(data, []byte("\ufeff")), &f) != nil || f.Apps == nil {
		return nil, errors.New(`the response is not a JSON object with a list "apps"`)
	}
	return &f, nil
}

// lacks says what the file lacks of a publication, or returns "".
func (f *File) lacks(want File) string {
	entry := want.Apps[0]
	if !slices.Contains(f.Apps, entry) {
		if i := slices.IndexFunc(f.Apps, func(e Entry) bool { return e.ID == entry.ID }); i >= 0 {
			e := f.Apps[i]
			return fmt.Sprintf("lists the app with the operator %.64q, the name %.100q and the kind %.20q, but needs %q, %q and %q",
				e.Operator, e.Name, e.Kind, entry.Operator, entry.Name, entry.Kind)
		}
		return "does not list the client id " + entry.ID
	}
	if len(want.Hosts) > 0 && !slices.Contains(f.Hosts, want.Hosts[0]) {
		return fmt.Sprintf(`does not list %s under "hosts"`, want.Hosts[0])
	}
	return ""
}

// public reports whether a host can have a site on the internet. RFC 6761 reserves the last three labels.
func public(host string) bool {
	_, err := netip.ParseAddr(host)
	dot := strings.LastIndex(host, ".")
	return err != nil && dot > 0 && !slices.Contains([]string{"localhost", "example", "invalid"}, host[dot+1:])
}

// Readable reports whether operators would try to read all of these files. They read none from a host such as
// localhost, so only an exemption lets people sign in to an app there.
func Readable(list []Publication) bool {
	for _, p := range list {
		u, err := url.Parse(p.URL)
		if err != nil || !public(u.Host) {
			return false
		}
	}
	return true
}

// fetch returns the file at a URL. The client must not follow redirects.
func fetch(ctx context.Context, web *http.Client, address string) (*File, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	if !public(req.URL.Host) {
		return nil, errors.New("the host is not a public name")
	}
	resp, err := web.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, failed.Err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the status is %d, but must be 200 without a redirect", resp.StatusCode)
	}
	data, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxFile))
	if err != nil {
		return nil, fmt.Errorf("reading at most %d bytes: %w", maxFile, err)
	}
	return parse(data)
}

// inspect reads the files of an app. The problem is "" if they prove it. The app is withdrawn if a served file omits
// it.
func inspect(ctx context.Context, web *http.Client, app *apps.App) (problem string, withdrawn bool) {
	var problems []string
	for _, p := range Publications(app) {
		f, err := fetch(ctx, web, p.URL)
		if err != nil {
			problems = append(problems, fmt.Sprintf("%s cannot be read: %.300s", p.URL, err.Error()))
			continue
		}
		if lack := f.lacks(p.File); lack != "" {
			problems = append(problems, p.URL+" "+lack)
			withdrawn = true
		}
	}
	// A server chooses parts of an error, and the database stores only text.
	return strings.ReplaceAll(strings.ToValidUTF8(strings.Join(problems, "; "), "?"), "\x00", "?"), withdrawn
}
