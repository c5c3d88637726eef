// Package factory has the pages for a factory's lots and devices.
package factory

import "github.com/quorate-pki/quorate/programs/ui"

// Areas returns the package's pages.
func Areas() []ui.Area { return nil }
