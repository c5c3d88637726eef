// Package voting has the pages for proposals, and for files that several parties sign.
package voting

import "github.com/quorate-pki/quorate/programs/ui"

// Areas returns the package's pages.
func Areas() []ui.Area { return nil }
