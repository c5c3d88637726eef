package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
)

const maxConfigSize = 1 << 20 // bytes

// Settings are the fields that every daemon's configuration file has. A daemon embeds them in its own configuration.
// docs/reference/configuration.md describes them. The zero value is valid.
type Settings struct {
	// Dir is the directory of the file, to which relative paths refer.
	Dir string `json:"-"`

	// Log is the lowest level that is logged: debug, info, warn or error. The default is info.
	Log string `json:"log,omitempty"`
	// LogFormat is text or json. The default is text.
	LogFormat string `json:"log_format,omitempty"`
	// Monitor is the private address for /metrics, /healthz and /readyz. Without it, the daemon serves no metrics.
	Monitor string `json:"monitor,omitempty"`
	// TLS names the daemon's certificate, which it reads again when the files change.
	TLS *TLSFiles `json:"tls,omitempty"`
	// TrustedProxies maps the address or network of each proxy to the way in which it passes on the client's address:
	// ProxyProtocol, XForwardedFor or Forwarded.
	TrustedProxies map[string]string `json:"trusted_proxies,omitempty"`
	// Limits override the default limits of each listener except the monitor.
	Limits Limits `json:"limits,omitzero"`
}

// A File is a daemon's configuration: a pointer to a struct that embeds Settings.
type File interface {
	settings() *Settings
	// Check validates the daemon's own fields. Dir is set when it is called.
	Check() error
}

func (s *Settings) settings() *Settings { return s }

// ReadConfig reads a JSON configuration file into cfg and validates it. Unknown and repeated fields are errors. Every
// error is a usage error that names the file.
func ReadConfig(path string, cfg File) error {
	data, err := input.ReadSmall(path, maxConfigSize)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	if err := ParseConfig(data, dir, cfg); err != nil {
		return input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	return nil
}

// ParseConfig is like ReadConfig, for the content of a file in dir.
func ParseConfig(data []byte, dir string, cfg File) error {
	if err := input.StrictJSON(data, cfg); err != nil {
		return err
	}
	s := cfg.settings()
	s.Dir = dir
	if err := s.Validate(); err != nil {
		return err
	}
	return cfg.Check()
}

// Validate checks the settings without reading any file.
func (s *Settings) Validate() error {
	if _, ok := s.level(); !ok {
		return fmt.Errorf("log: unknown level %q: use debug, info, warn or error", s.Log)
	}
	if s.LogFormat != "" && s.LogFormat != "text" && s.LogFormat != "json" {
		return fmt.Errorf("log_format: unknown format %q: use text or json", s.LogFormat)
	}
	if s.Monitor != "" && !strings.HasPrefix(s.Monitor, unixPrefix) {
		if err := CheckAddress(s.Monitor); err != nil {
			return fmt.Errorf("monitor: %w", err)
		}
	}
	if s.TLS != nil && (s.TLS.Certificate == "" || s.TLS.Key == "") {
		return errors.New("tls: certificate and key are required")
	}
	if _, err := parseProxies(s.TrustedProxies); err != nil {
		return fmt.Errorf("trusted_proxies: %w", err)
	}
	if err := s.Limits.validate(); err != nil {
		return fmt.Errorf("limits: %w", err)
	}
	return nil
}

// CheckFiles reads the files that the settings name, as a start would. It changes nothing, so it can run beside the
// daemon. A configuration that names more files has its own method, which calls this one.
func (s *Settings) CheckFiles() error {
	if s.TLS == nil {
		return nil
	}
	if _, err := (TLSFiles{s.Path(s.TLS.Certificate), s.Path(s.TLS.Key)}).read(); err != nil {
		return fmt.Errorf("tls: %w", err)
	}
	return nil
}

// RefuseRoot applies [durable.RefuseRoot] to the monitor's socket, and to the configured paths at which a daemon will
// write. It skips empty paths. The error is a usage error, because a restart would not help.
func (s *Settings) RefuseRoot(paths ...string) error {
	if socket, unix := strings.CutPrefix(s.Monitor, unixPrefix); unix {
		paths = append([]string{socket}, paths...)
	}
	for _, path := range paths {
		if path == "" {
			continue
		}
		if err := durable.RefuseRoot(s.Path(path)); err != nil {
			return input.Usage(err)
		}
	}
	return nil
}

// CheckAddress checks that an address to listen on has the form host:port. The host may be empty and the port may be 0.
func CheckAddress(address string) error {
	if address == "" {
		return errors.New("host:port is missing")
	}
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Errorf("address %s: invalid port %q", address, port)
	}
	return nil
}

// Path resolves a path in the configuration against Dir. It leaves a KMS URI and the empty string unchanged.
func (s *Settings) Path(name string) string {
	if name == "" || filepath.IsAbs(name) || keystore.IsURI(name) {
		return name
	}
	return filepath.Join(s.Dir, name)
}

func (s *Settings) level() (slog.Level, bool) {
	levels := map[string]slog.Level{
		"debug": slog.LevelDebug,
		"info":  slog.LevelInfo,
		"warn":  slog.LevelWarn,
		"error": slog.LevelError,
	}
	level, ok := levels[cmp.Or(s.Log, "info")]
	return level, ok
}

// LogsJSON reports whether the log has the format json.
func (s *Settings) LogsJSON() bool { return s.LogFormat == "json" }

// Logger returns a logger that writes to w with the configured level and format. If w blocks, the logger waits for one
// second. It then keeps 1 MiB of lines for w, and counts those that it drops.
func (s *Settings) Logger(w io.Writer) *slog.Logger {
	if unblocked, ok := w.(*logWriter); ok {
		w = unblocked.out // That writer would drop lines without counting them in the log.
	}
	direct := s.blockingLogger(w)
	return s.blockingLogger(&logWriter{out: w, reportDropped: func(lines int) {
		direct.Error("dropped log lines, because the log was not being read", "lines", lines)
	}})
}

func (s *Settings) blockingLogger(w io.Writer) *slog.Logger {
	level, _ := s.level()
	options := &slog.HandlerOptions{Level: level}
	if s.LogsJSON() {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

// MonitorUsage is the help of the flag --monitor, which a daemon without a configuration file has.
const MonitorUsage = "private host:port for /metrics, /healthz and /readyz"

// Monitored returns a daemon that has not started, for a program whose only setting is the address of its monitor. The
// address may be empty.
func Monitored(address string, log *slog.Logger) (*Daemon, error) {
	d, err := New(Settings{Monitor: address}, Options{Log: log})
	if err != nil {
		return nil, input.Usage(err)
	}
	if d.MonitorAddr != nil {
		d.Log.Info("serving metrics and probes", "monitor", d.MonitorAddr.String())
	}
	return d, nil
}
