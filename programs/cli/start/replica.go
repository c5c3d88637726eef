package start

import (
	"cmp"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/joining"
)

// createReplica runs "quorate join --replica". It saves no context, because a replica answers only some of what
// commands ask.
func (j *joinFlags) createReplica() (*cli.Summary, error) {
	err := j.onlyFlags("replica confirmed channel host port pkcs11", "a replica applies for nothing, so leave out --%s")
	if err != nil {
		return nil, err
	}
	required := map[string]string{"node": strings.Join(j.Nodes, ""), "confirmed": strings.Join(j.confirmed, "")}
	if err := cli.Needs(required); err != nil {
		return nil, err
	}
	cfg, err := j.config()
	if err != nil {
		return nil, input.Usage(err)
	}
	at := installation.Addresses{Host: cmp.Or(j.seat.Host, "localhost"), Port: j.seat.Port}
	file, err := joining.CreateReplica(j.Cmd.Context(), cfg, at)
	if err != nil {
		return nil, err
	}
	config := j.path(installation.ConfigName)
	s := cli.Summarise(map[string]any{"config": config, "listen": file.Node.Listen},
		"Created %s for a replica, which will listen on %s. Start it:", j.dir, file.Node.Listen)
	return s.Add("").Add("  quorate serve --config %s", quote(config)), nil
}
