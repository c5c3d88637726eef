//go:build !equivocates

package node

// applyBuildTags returns cfg unchanged. The test build in equivocates.go replaces it.
func applyBuildTags(cfg Config) Config { return cfg }
