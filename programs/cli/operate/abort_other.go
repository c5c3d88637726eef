//go:build !linux

package operate

func abortOnPanic() {}
