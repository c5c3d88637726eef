//go:build !unix

package cli

// AsOwner calls work. This system has no root that could become the directory's owner.
func AsOwner(_ string, work func() error) error { return work() }
