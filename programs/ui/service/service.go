// Package service has the pages for an operator's service.
package service

import "github.com/quorate-pki/quorate/programs/ui"

// Areas returns the package's pages.
func Areas() []ui.Area { return nil }
