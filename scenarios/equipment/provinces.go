package equipment

import (
	"bytes"
	"fmt"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// In the story, the two operators play the provincial companies, and the regulator plays their headquarters.
const headquarters = "regulator"

// provinceGenesis is the genesis file of a province's channel. Its arguments are the channel, the company and
// headquarters.
const provinceGenesis = `{"channel": %q, "private": true, "organisations": [
	{"name": %q, "legal_name": "Province", "roles": ["member", "operator"],
		"admins": 1, "admins_needed": 1, "service_key": true},
	{"name": %q, "legal_name": "Headquarters", "roles": ["relying-party"],
		"admins": 1, "admins_needed": 1, "service_key": true}]}`

// A branch is one province with its private channel.
type branch struct {
	province, company, channelName string
	sites                          int

	channel *scenarios.Consortium
	stage   scenarios.Stage
	due     []Device
}

// open starts the province's channel, and imports its inventory.
func (b *branch) open(s *scenarios.Stage, main *scenarios.Consortium) {
	var err error
	b.channel, err = main.NewChannel(s.Ctx, b.channelName,
		fmt.Appendf(nil, provinceGenesis, b.channelName, b.company, headquarters))
	s.Check(err)
	b.stage = *s
	b.stage.World = b.channel
	_, b.due = prepareProvince(&b.stage, b.company, b.province,
		bytes.ReplaceAll(generate(b.sites), []byte(province), []byte(b.province)))
}

// assets counts the province's assets, with the service key that an organisation has in the channel of.
func (b *branch) assets(s *scenarios.Stage, of *branch, org string) (int, error) {
	keys, err := of.channel.Keys(org, "service.key")
	s.Check(err)
	c, err := client.New(client.Config{
		Nodes:   b.channel.Nodes,
		Channel: b.channelName,
		Reader:  keys[0],
		Now:     s.World.Now,
	})
	s.Check(err)
	var assets []Asset
	err = (&scenarios.Remote{Caller: client.Caller{Client: c}}).Query(s.Ctx, name, "records",
		scenarios.Args{"kind": "asset"}, &assets)
	return len(assets), err
}

// provinces gives two provinces a private channel each. It needs real nodes.
func provinces(s *scenarios.Stage, main *scenarios.Consortium) {
	york := &branch{province: province, company: "op-one", channelName: "new-york", sites: 2}
	ohio := &branch{province: "Ohio", company: "op-two", channelName: "ohio", sites: 1}
	york.open(s, main)
	ohio.open(s, main)
	s.Narrate("New York and Ohio move their records to private channels, which no member of the main channel runs.")
	for _, pair := range [][2]*branch{{york, ohio}, {ohio, york}} {
		own := pair[0]
		other := pair[1]
		n, err := own.assets(s, own, headquarters)
		s.Check(err)
		s.Equal("the assets", n, 3*own.sites)
		_, err = own.assets(s, other, other.company)
		code, _ := reason.CodeOf(err)
		s.Equal("the other province's query", code, reason.NotAReader)
		s.Narrate("Headquarters reads the %d assets of %s. %s is refused: %v", n, own.province, other.province, code)
	}

	terminal := york.stage.Devices(york.company, 1)[0]
	inspector := s.NewKey()
	york.stage.Appoint(york.company, name, "inspector", province, inspector)
	york.stage.Appoint(york.company, name, "terminal", "", terminal)
	york.stage.Submit(york.company, inspection(york.due[0], 40, inspector, terminal))
	s.Narrate("New York imports a terminal with a proof from the main channel, and the terminal signs an inspection.")

	york.stage.Revoke(terminal)
	err := york.stage.Refused(reason.NotASigner, york.company, inspection(york.due[1], 40, inspector, terminal))
	s.Narrate("Its vendor revokes it on the main channel. New York relays that, and the next inspection is refused: %v",
		err)
}
