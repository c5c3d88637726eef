package integration

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

func TestNotAfterOnlyShortens(t *testing.T) {
	t.Parallel()
	f, now := newFixture(t), time.Now().Truncate(time.Second)
	req := f.request(nil, "short.op-one.example")
	req.NotAfter = now.Add(time.Hour)
	if got := f.issue(req).NotAfter; !got.Equal(req.NotAfter) {
		t.Errorf("the certificate ends at %v, want %v", got, req.NotAfter)
	}
	req = f.request(nil, "long.op-one.example")
	req.NotAfter = now.AddDate(2, 0, 0)
	if got := f.issue(req).NotAfter; got.After(now.AddDate(0, 0, 91)) {
		t.Errorf("the certificate ends at %v, after the template's 90 days", got)
	}
	req = f.request(nil, "past.op-one.example")
	req.NotAfter = now.Add(-time.Hour)
	_, err := f.Issue(t.Context(), req)
	if code, _ := reason.CodeOf(err); code != reason.RequestMalformed {
		t.Errorf("a time in the past got %v", err)
	}
}
