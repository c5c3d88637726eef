//go:build !linux

package node

func abortOnPanic() {}
