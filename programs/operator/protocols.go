package operator

import (
	"bytes"
	"context"
	"net/http"
	"strings"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/scep"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/reason"
)

func (ca *issuingCAs) mountSCEP(_ context.Context, env *component.Env) error {
	keyring := scep.NewKeyring(scep.KeyringConfig{DB: env.DB, Secrets: env.Secrets, Now: env.Now,
		CA: func() scep.Signer { return ca.State().CAs.Default }})
	handler, err := scep.NewHandler(scep.Config{Issuer: env.Issuer, RAs: keyring.RAs, Logger: env.Logger, Now: env.Now})
	if err != nil {
		return err
	}
	env.ReplaceKeys["scep"] = keyring.Discard
	// Some clients append /pkiclient.exe or /cgi-bin/pkiclient.exe to their URL, and some take only a host name.
	for _, path := range []string{scep.Path, scep.Path + "/", "/cgi-bin/pkiclient.exe"} {
		env.HTTP.Handle(path, handler)
		env.HTTPS.Handle(path, handler)
	}
	return nil
}

// ownCRLs returns a function that reads one of the service's CRLs by its URL, without using the network.
func ownCRLs(routes http.Handler) func(context.Context, string) ([]byte, error) {
	return func(ctx context.Context, url string) ([]byte, error) {
		w := &bufferedResponse{header: http.Header{}}
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
		if err == nil && strings.HasPrefix(r.URL.Path, "/crl/") {
			routes.ServeHTTP(w, r)
		}
		switch {
		case w.status == http.StatusServiceUnavailable:
			return nil, enroll.ErrUnavailable
		case w.header.Get("Content-Type") != "application/pkix-crl":
			return nil, reason.New(reason.RequestUnsupported, "%.200q is not a CRL of this service", url)
		}
		return w.Bytes(), nil
	}
}

type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (w *bufferedResponse) Header() http.Header    { return w.header }
func (w *bufferedResponse) WriteHeader(status int) { w.status = status }
