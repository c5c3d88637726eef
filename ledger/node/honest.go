//go:build !equivocates && !crashes

package node

// applyBuildTags returns cfg unchanged. The test builds in equivocates.go and crashes.go replace it.
func applyBuildTags(cfg Config) Config { return cfg }
