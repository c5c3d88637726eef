//go:build !(linux || darwin || freebsd)

package daemon

import "errors"

func diskSpace(string) (available, total float64, err error) { return 0, 0, errors.ErrUnsupported }
