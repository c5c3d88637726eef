//go:build !pcsc

package esim

import "errors"

func openReader(string) (transport, error) {
	return nil, errors.New("this binary has no PC/SC support; build it with CGO_ENABLED=1 and -tags pcsc")
}
