package scenarios

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
)

// An Endpoint holds the flags and the settings of an adapter that serves HTTP.
type Endpoint struct {
	daemon.Settings

	// DeviceTLS makes TLS and a client certificate mandatory. The handshake proves only that the client has the key, so
	// the handler must check DeviceCertificate against the ledger.
	DeviceTLS bool `json:"-"`

	Listen string `json:"-"`
	// StateDir is the directory in which the adapter keeps data. It may be empty.
	StateDir string `json:"-"`
}

// Check implements daemon.File. The file has only the settings that all daemons share.
func (e *Endpoint) Check() error { return nil }

// DaemonFlags adds --monitor and --check to the command of an adapter that keeps running.
func DaemonFlags(cmd *cobra.Command) {
	cmd.Flags().String("monitor", "", daemon.MonitorUsage)
	cmd.Flags().Bool("check", false, "only check the flags and the files, and exit with 2 if one is invalid")
}

// NewDaemon returns the daemon of a command that has DaemonFlags. The daemon is ready only while it reaches the ledger.
// With --check, NewDaemon only checks the settings, and returns nil.
func (s *Session) NewDaemon(settings daemon.Settings, log *slog.Logger) (*daemon.Daemon, error) {
	settings.Monitor = cmp.Or(s.Cmd.Flag("monitor").Value.String(), settings.Monitor)
	if check, _ := s.Cmd.Flags().GetBool("check"); check {
		if err := errors.Join(settings.Validate(), settings.CheckFiles()); err != nil {
			return nil, input.Usage(err)
		}
		return nil, s.Print(map[string]bool{"valid": true}, "The configuration is valid.")
	}
	d, err := daemon.New(settings, daemon.Options{Log: log})
	if err != nil {
		return nil, err
	}
	daemon.UnblockOutput(s.Cmd.Root())
	stop := daemon.SurviveHangups(d.Log)
	d.OnClose(func() error {
		stop()
		return nil
	})
	if s.policy != nil {
		s.policy.Monitor(d)
	}
	d.Check("ledger", func(ctx context.Context) error {
		return trustpolicy.CheckLedger(ctx, s.Client, d.Now(), daemon.MaxReadyAge)
	})
	return d, nil
}

// Flags adds DaemonFlags, --listen, --tls-cert, --tls-key and --config to a command, which fills e in before it runs.
func (e *Endpoint) Flags(cmd *cobra.Command, listen string) {
	DaemonFlags(cmd)
	var files daemon.TLSFiles
	cmd.Flags().StringVar(&e.Listen, "listen", listen, "the address to listen on")
	cmd.Flags().StringVar(&files.Certificate, "tls-cert", "", "the server's certificate chain, in PEM")
	cmd.Flags().StringVar(&files.Key, "tls-key", "", "the server's private key, in PEM")
	config := cmd.Flags().String("config", "",
		"a file with the settings of every daemon, such as limits; see docs/reference/configuration.md")
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		if *config != "" {
			if files != (daemon.TLSFiles{}) {
				return input.Usage(errors.New("with --config, name the certificate and the key in its setting tls"))
			}
			return daemon.ReadConfig(*config, e)
		}
		if files != (daemon.TLSFiles{}) {
			e.TLS = &files
		}
		return nil
	}
}

// Serve prints the URL at which it listens, and serves until the command is interrupted.
func (s *Session) Serve(e Endpoint, h http.Handler) error {
	switch {
	case e.TLS == nil && e.DeviceTLS:
		return input.Usage(errors.New("the server needs --tls-cert and --tls-key"))
	case e.TLS != nil && e.TLS.Certificate == "":
		return input.Usage(errors.New("--tls-cert is missing"))
	case e.TLS != nil && e.TLS.Key == "":
		return input.Usage(errors.New("--tls-key is missing"))
	}
	if err := daemon.CheckAddress(e.Listen); err != nil && !strings.HasPrefix(e.Listen, "unix:") {
		return input.Usage(fmt.Errorf("--listen: %w", err))
	}
	d, err := s.NewDaemon(e.Settings, s.Log(e))
	if err != nil {
		return err
	}
	if d == nil {
		return nil // The command was run with --check.
	}
	d.WatchDisk(e.StateDir)
	config := d.TLSConfig()
	if e.DeviceTLS {
		config.ClientAuth = tls.RequireAnyClientCert
	}
	url, err := serve(d, e.Listen, config, h)
	if err != nil {
		return errors.Join(err, d.Stop())
	}
	if err := s.Print(map[string]string{"url": url}, "Listening on %s", url); err != nil {
		return errors.Join(err, d.Stop())
	}
	return d.Wait(s.Cmd.Context())
}

// Log returns a logger that writes to the command's standard error, with the endpoint's level and format.
func (s *Session) Log(e Endpoint) *slog.Logger { return e.Logger(s.Cmd.ErrOrStderr()) }

// serve starts a daemon with one listener, and returns its URL.
func serve(d *daemon.Daemon, address string, config *tls.Config, h http.Handler) (url string, err error) {
	listener := daemon.Listener{
		Name:    "listen",
		Address: address,
		TLS:     config,
		Probes:  true,
		Tune: func(s *http.Server) {
			s.ReadTimeout = time.Minute
			s.WriteTimeout = time.Hour // for large downloads
		},
	}
	at, err := d.Listen(listener, h)
	if err != nil {
		return "", err
	}
	d.Start()
	if config != nil {
		return "https://" + at.String(), nil
	}
	return "http://" + at.String(), nil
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
	d, err := daemon.New(daemon.Settings{}, daemon.Options{})
	s.Check(err)
	url, err := serve(d, "127.0.0.1:0", &tls.Config{Certificates: host.keyPair(), ClientAuth: tls.RequestClientCert}, h)
	s.Check(err)
	stop := func() { _ = d.Stop() } // It has nothing to close that could fail.
	context.AfterFunc(s.Ctx, stop)
	return &Server{URL: url, Close: stop, stage: s, certificate: host.Certificate}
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
	config := &tls.Config{
		Certificates:       from.keyPair(),
		InsecureSkipVerify: true,
		VerifyConnection: func(c tls.ConnectionState) error {
			if !bytes.Equal(c.PeerCertificates[0].Raw, srv.certificate) {
				return errors.New("the server presented another certificate")
			}
			return nil
		},
	}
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
