package member

import (
	"encoding/json"
	"log/slog"
	"os"
)

// followAcceptedDecision returns the function for node.Config.AcceptedDecision, or nil if the setting is absent. The
// function reads the file again at each call, and is not safe for concurrent use. It keeps the last value while the
// file is invalid or lacks the setting, so that a slip in an editor cannot accept a decision.
func (c *Config) followAcceptedDecision(log *slog.Logger) func() uint64 {
	if c.AcceptedDecision == nil {
		return nil
	}
	accepted := *c.AcceptedDecision
	warned := false
	return func() uint64 {
		setting, err := readAcceptedDecision(c.path)
		missing := err != nil || setting == nil
		if !missing {
			accepted = *setting
		} else if !warned {
			log.Warn("cannot read accepted_decision again, and keeping its value", "file", c.path, "err", err)
		}
		warned = missing
		return accepted
	}
}

// readAcceptedDecision returns the setting accepted_decision of a configuration file, or nil if the file lacks it.
func readAcceptedDecision(path string) (*uint64, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var file configFile
	if err := json.Unmarshal(data, &file); err != nil {
		return nil, err
	}
	return file.AcceptedDecision, nil
}
