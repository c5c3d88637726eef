package console

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/quorate-pki/quorate/ledger"
)

// paths builds the URL paths that the pages of one channel link to.
type paths struct {
	base    string // the path of the overview, without the final slash
	channel string
}

func (p paths) contract(name string) string {
	return p.base + "/contracts/" + url.PathEscape(name)
}

func (p paths) certificate(device ledger.Hash, at uint64) string {
	return p.device(device) + "?certificate=" + strconv.FormatUint(at, 10)
}

func (p paths) receipt(at uint64) string {
	return fmt.Sprintf("/v1/%s/receipts/%d", p.channel, at)
}

// devices returns the path of the device list with filters, given as names and values.
func (p paths) devices(filters ...string) string {
	values := url.Values{}
	for pair := range slices.Chunk(filters, 2) {
		values.Set(pair[0], pair[1])
	}
	return p.base + "/devices?" + values.Encode()
}

func (p paths) device(hash ledger.Hash) string { return p.base + "/devices/" + hexOf(hash) }

func (p paths) proposal(entry uint64) string {
	return p.base + "/proposals/" + strconv.FormatUint(entry, 10)
}
