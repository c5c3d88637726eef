package admin

import (
	"context"
	"io"
	"net/http"
	"time"
)

// A Stream is the result of a route that answers with bytes of any length in place of JSON.
type Stream func(io.Writer) error

const mediaStream = "application/octet-stream"

// serveStream writes a stream. After a failure it breaks the connection, so that the client notices.
func (api *API) serveStream(w http.ResponseWriter, r *http.Request, write Stream) {
	w.Header().Set("Content-Type", mediaStream)
	if err := write(patientWriter{w}); err != nil {
		api.cfg.Log.Error("an admin request failed", "route", r.Pattern, "error", err)
		panic(http.ErrAbortHandler)
	}
}

// A patientWriter limits the time of each write in place of that of the whole response.
type patientWriter struct{ w http.ResponseWriter }

func (p patientWriter) Write(data []byte) (int, error) {
	_ = http.NewResponseController(p.w).SetWriteDeadline(time.Now().Add(time.Minute)) // Otherwise the server's applies.
	return p.w.Write(data)
}

// Download posts to a route that answers with a Stream, and passes that to read. Only ctx limits its time.
func (c *Client) Download(ctx context.Context, path string, read func(io.Reader) error) error {
	return c.do(ctx, &http.Client{Transport: c.http.Transport}, http.MethodPost, path, http.NoBody, read)
}
