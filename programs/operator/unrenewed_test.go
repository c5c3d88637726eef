package operator

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/enroll"
)

func TestWhichCertificatesNeedAttention(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for _, c := range []struct {
		life, left        time.Duration
		automatic, urgent bool
	}{
		{2 * day, 2 * day, false, true},
		{365 * day, 15 * day, false, false},
		{day, day / 3, true, false},
		{day, day / 5, true, true},
		{90 * day, 13 * day, true, true},
	} {
		end := now.Add(c.left)
		got := sumUp([]enroll.Record{{NotBefore: end.Add(-c.life), NotAfter: end, Automatic: c.automatic}}, now)
		if got != (Unrenewed{1, end, c.urgent}) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
