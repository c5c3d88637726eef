//go:build pcsc

package esim

import (
	"errors"
	"fmt"
	"strings"

	"github.com/ebfe/scard"
)

type reader struct {
	context *scard.Context
	card    *scard.Card
}

// openReader connects to the first card in a reader whose name contains the text. The connection is exclusive, because
// another program's command would discard a response that is waiting for GET RESPONSE.
func openReader(text string) (transport, error) {
	context, err := scard.EstablishContext()
	if err != nil {
		return nil, fmt.Errorf("reaching the PC/SC service: %w", err)
	}
	names, err := context.ListReaders()
	if err != nil {
		return nil, errors.Join(err, context.Release())
	}
	err = fmt.Errorf("no reader's name contains %q; the readers are %q", text, names)
	for _, name := range names {
		if !strings.Contains(name, text) {
			continue
		}
		card, failure := context.Connect(name, scard.ShareExclusive, scard.ProtocolAny)
		if failure == nil {
			return &reader{context, card}, nil
		}
		err = fmt.Errorf("reader %q: %w", name, failure)
	}
	return nil, errors.Join(err, context.Release())
}

func (r *reader) Transmit(apdu []byte) ([]byte, error) { return r.card.Transmit(apdu) }

func (r *reader) Close() error {
	return errors.Join(r.card.Disconnect(scard.LeaveCard), r.context.Release())
}
