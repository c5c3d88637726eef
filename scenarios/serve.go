package scenarios

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/input"
)

// An Endpoint holds the flags of an adapter that serves HTTP.
type Endpoint struct {
	// DeviceTLS makes TLS and a client certificate mandatory. The handshake proves only that the client has the key, so
	// the handler must check DeviceCertificate against the ledger.
	DeviceTLS bool

	Listen, Certificate, Key string
}

// Flags adds --listen, --tls-cert and --tls-key to a command.
func (e *Endpoint) Flags(cmd *cobra.Command, listen string) {
	cmd.Flags().StringVar(&e.Listen, "listen", listen, "the address to listen on")
	cmd.Flags().StringVar(&e.Certificate, "tls-cert", "", "the server's certificate chain, in PEM")
	cmd.Flags().StringVar(&e.Key, "tls-key", "", "the server's private key, in PEM")
}

// Serve prints the URL at which it listens, and serves until the command is interrupted.
func (s *Session) Serve(e Endpoint, h http.Handler) error {
	config, scheme := (*tls.Config)(nil), "http"
	if e.DeviceTLS || e.Certificate != "" || e.Key != "" {
		pair, err := tls.LoadX509KeyPair(e.Certificate, e.Key)
		if err != nil {
			return input.Usage(fmt.Errorf("reading --tls-cert and --tls-key: %w", err))
		}
		config, scheme = &tls.Config{Certificates: []tls.Certificate{pair}}, "https"
		if e.DeviceTLS {
			config.ClientAuth = tls.RequireAnyClientCert
		}
	}
	listener, err := net.Listen("tcp", e.Listen)
	if err != nil {
		return err
	}
	defer listener.Close()
	url := scheme + "://" + listener.Addr().String()
	if err := s.Print(map[string]string{"url": url}, "Listening on %s", url); err != nil {
		return err
	}
	return serve(s.Cmd.Context(), listener, config, h)
}

// Log returns a logger that writes to the command's standard error.
func (s *Session) Log() *slog.Logger { return slog.New(slog.NewTextHandler(s.Cmd.ErrOrStderr(), nil)) }

// serve answers requests until ctx ends, and then gives those in progress some time to finish.
func serve(ctx context.Context, listener net.Listener, config *tls.Config, h http.Handler) error {
	if config != nil {
		listener = tls.NewListener(listener, config)
	}
	server := &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: time.Minute, WriteTimeout: time.Hour,
		IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 16 << 10}
	defer server.Close()
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	return server.Shutdown(grace)
}

// DeviceCertificate returns the DER certificate whose key the client has proved, or nil.
func DeviceCertificate(r *http.Request) []byte {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return nil
	}
	return r.TLS.PeerCertificates[0].Raw
}

// A Server is an adapter that a story reaches over TLS on the loopback interface.
type Server struct {
	URL   string
	Close func()

	stage       *Stage
	certificate []byte
}

// Serve starts a server that presents the certificate of host. The caller must close it.
func (s *Stage) Serve(host *Device, h http.Handler) *Server {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	s.Check(err)
	ctx, cancel := context.WithCancel(s.Ctx)
	done := make(chan error, 1)
	go func() {
		done <- serve(ctx, listener, &tls.Config{Certificates: host.keyPair(), ClientAuth: tls.RequestClientCert}, h)
	}()
	return &Server{URL: "https://" + listener.Addr().String(), Close: func() { cancel(); <-done }, stage: s, certificate: host.Certificate}
}

func (d *Device) keyPair() []tls.Certificate {
	if d == nil {
		return nil
	}
	return []tls.Certificate{{Certificate: [][]byte{d.Certificate}, PrivateKey: d.Signer}}
}

// Do sends a request as a device, or without a certificate if from is nil. It returns the answer's status and body.
func (srv *Server) Do(from *Device, method, path string, body []byte) (int, []byte) {
	s := srv.stage
	// The client pins the server's certificate instead of checking a chain.
	config := &tls.Config{Certificates: from.keyPair(), InsecureSkipVerify: true, VerifyConnection: func(c tls.ConnectionState) error {
		if !bytes.Equal(c.PeerCertificates[0].Raw, srv.certificate) {
			return errors.New("the server presented another certificate")
		}
		return nil
	}}
	request, err := http.NewRequestWithContext(s.Ctx, method, srv.URL+path, bytes.NewReader(body))
	s.Check(err)
	request.Header.Set("Content-Type", "application/json")
	response, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(request)
	s.Check(err)
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	s.Check(err)
	return response.StatusCode, answer
}
