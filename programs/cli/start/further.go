package start

import (
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/programs/installation"
)

// addFurtherFlags adds the flags that "init" and "join" have for a further channel.
func addFurtherFlags(f *pflag.FlagSet, to *installation.Further) {
	f.StringSliceVar(&to.MainNodes, "main-node", nil,
		"for a further channel: URL of a node of the main channel; may be repeated")
	f.StringVar(&to.MainPolicy, "main-policy", "", "for a further channel: your own trust policy of the main channel")
	f.StringVar(&to.TLS.Certificate, "tls-cert", "",
		"for a private channel: PEM certificate for --host, with which the node serves readers on other machines")
	f.StringVar(&to.TLS.Key, "tls-key", "", "key of --tls-cert, as a file or a KMS URI")
}

// contextName returns the name of a folder's context. An organisation usually has one for its main channel already, so
// the name of a further channel is appended.
func contextName(organisation, channel string) string {
	if channel == "main" {
		return organisation
	}
	return organisation + "-" + channel
}
