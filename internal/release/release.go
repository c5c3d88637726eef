// Package release names the build of the running program.
package release

import "runtime/debug"

// Version is the version of Quorate. The Makefile reads it from this file, and a test in e2e/packaging checks that the
// Helm charts and the changelog agree.
const Version = "0.1.0"

// Build returns the name of this build. A release has no version control data, so its name is [Version]. A build from a
// clone adds the commit, as in "0.1.0+460b1547d2c9", and then "+modified" if the clone had uncommitted changes.
func Build() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return nameOf(info.Settings)
	}
	return Version
}

func nameOf(settings []debug.BuildSetting) string {
	name := Version
	for _, s := range settings {
		switch {
		case s.Key == "vcs.revision":
			name += "+" + s.Value[:min(len(s.Value), 12)]
		case s.Key == "vcs.modified" && s.Value == "true":
			name += "+modified"
		}
	}
	return name
}
