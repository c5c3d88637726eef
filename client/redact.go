package client

import "strings"

// RedactURL returns a node's URL without its user name and password, for output, logs and errors. It also works on a
// URL that does not parse, for example because its password has a slash.
func RedactURL(node string) string {
	at := strings.LastIndexByte(node, '@')
	if at < 0 {
		return node
	}
	if scheme, _, ok := strings.Cut(node[:at], "://"); ok {
		return scheme + "://" + node[at+1:]
	}
	return node[at+1:]
}
