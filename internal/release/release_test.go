package release

import (
	"runtime/debug"
	"testing"
)

func TestNameOf(t *testing.T) {
	commit := debug.BuildSetting{Key: "vcs.revision", Value: "0123456789abcdef0123456789abcdef01234567"}
	for want, settings := range map[string][]debug.BuildSetting{
		Version:                            {{Key: "GOOS", Value: "linux"}},
		Version + "+0123456789ab":          {commit, {Key: "vcs.modified", Value: "false"}},
		Version + "+0123456789ab+modified": {commit, {Key: "vcs.modified", Value: "true"}},
	} {
		if got := nameOf(settings); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
