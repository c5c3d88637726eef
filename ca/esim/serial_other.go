//go:build !unix || aix || solaris

package esim

import "errors"

func openModem(string) (transport, error) {
	return nil, errors.New("a modem works only on a Unix system; put the card into a PC/SC reader")
}
