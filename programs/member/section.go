package member

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
)

// configFile is a folder's configuration file, as far as it concerns the node.
type configFile struct{ Config }

// UnmarshalJSON implements json.Unmarshaler. It does not check the settings of a service, because a node links none.
func (f *configFile) UnmarshalJSON(data []byte) error {
	var parts struct {
		Node         json.RawMessage `json:"node"`
		Organisation json.RawMessage `json:"organisation"` // Every service has it.
	}
	if err := json.Unmarshal(data, &parts); err != nil {
		return err
	}
	if parts.Node == nil {
		return errors.New(`the file has no section "node", but this command is for a node`)
	}
	if err := input.StrictJSON(parts.Node, &f.Config); err != nil {
		return fmt.Errorf("node: %w", err)
	}
	var top struct {
		daemon.Settings
		Node json.RawMessage `json:"node"`
	}
	decode := input.StrictJSON
	if parts.Organisation != nil {
		decode = json.Unmarshal
	}
	if err := decode(data, &top); err != nil {
		return err
	}
	return f.inherit(top.Settings, parts.Organisation != nil)
}

// inherit takes over the settings at the top of an installation's file. The log and the monitor belong to the process.
// The others describe listeners, and apply to the node only if there is no service and the node has none of its own.
func (f *configFile) inherit(top daemon.Settings, service bool) error {
	if cmp.Or(f.Log, f.LogFormat, f.Monitor) != "" {
		return errors.New("node: log, log_format and monitor belong to the process; move them to the top of the file")
	}
	f.Log = top.Log
	f.LogFormat = top.LogFormat
	f.Monitor = top.Monitor
	if service {
		return nil
	}
	f.TLS = cmp.Or(f.TLS, top.TLS)
	if f.TrustedProxies == nil {
		f.TrustedProxies = top.TrustedProxies
	}
	if reflect.ValueOf(f.Limits).IsZero() {
		f.Limits = top.Limits
	}
	return nil
}
