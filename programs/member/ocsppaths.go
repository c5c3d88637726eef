package member

import (
	"net/http"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ocsp/ocsppath"
	"github.com/quorate-pki/quorate/reason"
)

// ocspAnywhere serves the paths that no other route has. It passes on every request that carries OCSP. Other requests
// get 404.
func ocspAnywhere(answers http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if moved := ocsppath.Move(req, OCSPPrefix); moved != nil {
			answers.ServeHTTP(w, moved)
			return
		}
		problem.Write(w, reason.New(reason.NotFound, ""))
	})
}
