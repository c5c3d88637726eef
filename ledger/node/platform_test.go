package node

import (
	"errors"
	"testing"
)

func TestRefuses32BitSystem(t *testing.T) {
	if _, err := Open(t.Context(), Config{intBits: 32}); !errors.Is(err, ErrPlatform) {
		t.Errorf("Open returned %v", err)
	}
}
