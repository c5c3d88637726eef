package describe

import "github.com/quorate-pki/quorate/ledger"

// A State is what the operations on one record have set. The zero value is that of a record that does not exist.
type State struct {
	Settings map[string]string // by label
	Keys     []Key
	Text     string
	Source   []ledger.Hash
	// Unverified reports that a node has supplied the state. That node could hide a change by reporting the new value
	// as the old one, so a comparison must also show the values that seem to stay.
	Unverified bool
}

// Apply changes the state as an operation does.
func (s *State) Apply(x *Description) {
	if s.Settings == nil {
		s.Settings = map[string]string{}
	}
	for _, d := range x.Details {
		if d.Setting {
			s.Settings[d.Label] = d.Value
		}
	}
	if len(x.Keys) > 0 {
		s.Keys = x.Keys
	}
	if len(x.Source) > 0 {
		s.Source = x.Source
	}
	s.Text = x.Text
}
