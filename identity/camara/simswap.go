package camara

import (
	"context"
	"net/http"
	"time"
)

// Default and limit of the member maxAge, in hours.
const (
	defaultMaxAge = 240
	longestMaxAge = 2400
)

// check implements the operation checkSimSwap.
func (s *server) check(ctx context.Context, a *Access, body []byte) (any, error) {
	request, err := decode[struct {
		Phone  *string `json:"phoneNumber"`
		MaxAge *int64  `json:"maxAge"`
	}](body)
	if err != nil {
		return nil, err
	}
	hours := int64(defaultMaxAge)
	if request.MaxAge != nil {
		hours = *request.MaxAge
	}
	if hours < 1 || hours > longestMaxAge {
		return nil, &errorInfo{http.StatusBadRequest, "OUT_OF_RANGE", "maxAge must be 1 to 2400 hours."}
	}
	changed, err := s.latestChange(ctx, a, request.Phone, ScopeSIMSwapCheck)
	if err != nil {
		return nil, err
	}
	return map[string]bool{"swapped": s.Now().Sub(changed) <= time.Duration(hours)*time.Hour}, nil
}

// retrieveDate implements the operation retrieveSimSwapDate.
func (s *server) retrieveDate(ctx context.Context, a *Access, body []byte) (any, error) {
	request, err := decode[struct {
		Phone *string `json:"phoneNumber"`
	}](body)
	if err != nil {
		return nil, err
	}
	changed, err := s.latestChange(ctx, a, request.Phone, ScopeSIMSwapDate)
	if err != nil {
		return nil, err
	}
	return map[string]string{"latestSimChange": changed.UTC().Format(time.RFC3339)}, nil
}

// latestChange returns when a line last got a SIM. Either the token or the number identifies the line, but not both.
func (s *server) latestChange(ctx context.Context, a *Access, number *string, operation string) (time.Time, error) {
	if err := checkPhone(number); err != nil {
		return time.Time{}, err
	}
	line := a.Line
	switch {
	case line != nil && number != nil:
		return time.Time{}, &errorInfo{http.StatusUnprocessableEntity, "UNNECESSARY_IDENTIFIER",
			"The access token identifies the line. Leave phoneNumber out."}
	case line == nil && number == nil:
		return time.Time{}, &errorInfo{http.StatusUnprocessableEntity, "MISSING_IDENTIFIER",
			"The access token identifies no line. Add phoneNumber."}
	case line == nil:
		var err error
		line, err = s.Backend.Line(ctx, *number)
		if err != nil {
			return time.Time{}, err
		}
	}
	if line.SIMChangedAt.IsZero() {
		return time.Time{}, &errorInfo{http.StatusUnprocessableEntity, "SERVICE_NOT_APPLICABLE",
			"The operator has reported no date for the SIM."}
	}
	return line.SIMChangedAt, s.Backend.Record(ctx, a, line.DID, operation)
}
