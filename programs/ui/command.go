package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/programs/cli"
)

// Command completes a command that serves pages until it is interrupted or idle. root returns a new tree of the
// program's commands.
func Command(cmd *cobra.Command, root func() *cobra.Command, areas func() []Area) *cobra.Command {
	var service cli.Service
	remote := Flags(cmd)
	service.Flags(cmd)
	keyDir := cmd.Flags().String("key-dir", "", cli.KeyDirHelp)
	dir := cmd.Flags().String("dir", ".", "directory that keeps batch files, with their receipts and reports")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		cfg := NewConfig(cmd, root, areas())
		cfg.KeyDir = *keyDir
		cfg.Dir = *dir
		if cmd.Flag("service").Value.String() != "" {
			if cfg.Service, err = service.Client(); err != nil {
				return err
			}
		}
		if len(remote.Nodes) > 0 {
			if cfg.Ledger, _, err = remote.RenewingClient("", cfg.Logger); err != nil {
				return err
			}
		} else if cfg.Service == nil {
			return input.Usage(errors.New("there is no context; run quorate init or quorate context add, or pass --service, or --node and --policy"))
		}
		return Serve(cmd, cfg)
	}
	return cmd
}

// Flags gives a command without arguments the flags that all pages need: those for the nodes, and --port. Pages that
// have no service and no keys use it, [NewConfig] and [Serve] in place of [Command].
func Flags(cmd *cobra.Command) *cli.Remote {
	remote := new(cli.Remote)
	remote.Flags(cmd)
	cmd.Flags().Uint16("port", 0, "port on loopback, for example one that SSH forwards (default: a free one)")
	cmd.Args = cli.Args(cobra.NoArgs)
	return remote
}

// NewConfig returns the configuration for a running command, without a ledger, a service and keys.
func NewConfig(cmd *cobra.Command, root func() *cobra.Command, areas []Area) Config {
	return Config{Areas: areas, Root: root, Inherited: inherited(cmd), Name: cli.ContextName(cmd), Now: time.Now,
		Logger: slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn}))}
}

// inherited returns the flags on a command's line that say where the ledger and the service are.
func inherited(cmd *cobra.Command) (flags [][2]string) {
	for _, name := range []string{"context", "node", "policy", "service", "reader"} {
		if f := cmd.Flag(name); f != nil && f.Changed {
			values := []string{f.Value.String()}
			if list, ok := f.Value.(pflag.SliceValue); ok {
				values = list.GetSlice()
			}
			for _, value := range values {
				flags = append(flags, [2]string{name, value})
			}
		}
	}
	return flags
}

// Serve opens the pages in a browser, and serves them until the command is interrupted or idle. The command must have
// the [Flags].
func Serve(cmd *cobra.Command, cfg Config) (err error) {
	port, err := cmd.Flags().GetUint16("port")
	if err != nil {
		return err
	}
	listeners, err := listen(port)
	if err != nil {
		return input.Usage(fmt.Errorf("%w; choose another --port", err))
	}
	for _, l := range listeners {
		defer l.Close()
	}
	// A closed terminal must not leave the downloads behind, which may have secrets.
	ctx, end := signal.NotifyContext(cmd.Context(), syscall.SIGHUP)
	defer end()
	host := freshHost(ctx)
	if host == "127.0.0.1" && port != 0 { // Another user could have prepared exactly this origin.
		return input.Usage(fmt.Errorf("--port %d is unsafe here, because this computer cannot resolve names below localhost; leave the flag out", port))
	}
	cfg.Address = fmt.Sprintf("%s:%d", host, portOf(listeners[0]))
	s, err := New(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	link, file, err := s.Invite()
	if err != nil {
		return err
	}
	d, err := daemon.New(daemon.Settings{}, daemon.Options{Log: cfg.Logger})
	if err != nil {
		return err
	}
	// A large lot can take long to upload, and a long list to download.
	patient := func(server *http.Server) {
		server.ReadTimeout = time.Hour
		server.WriteTimeout = time.Hour
	}
	for _, l := range listeners {
		if _, err := d.Listen(daemon.Listener{Name: "pages", Open: l, Private: true, Tune: patient}, s); err != nil {
			return errors.Join(err, d.Stop())
		}
	}
	out := cmd.OutOrStdout()
	d.Go(func(ctx context.Context) {
		for daemon.Sleep(ctx, 10*time.Second) {
			if s.Idle() {
				fmt.Fprintf(out, "The pages were not used for %.0f minutes, and have ended.\n", IdleLimit.Minutes())
				end()
				return
			}
		}
	})
	d.Start()
	fmt.Fprintf(out, "If no browser opens, use this link. It works once. Press Ctrl-C to end.\n%s\n", link)
	if err := openBrowser(file); err != nil {
		cfg.Logger.Warn("cannot start a browser", "error", err)
	}
	return d.Wait(ctx)
}

// openBrowser opens a file with $BROWSER, or else with the desktop's browser. It does nothing if there is neither.
func openBrowser(file string) error {
	desktop := map[string]string{"darwin": "open", "windows": "explorer"}[runtime.GOOS]
	if desktop == "" && os.Getenv("DISPLAY")+os.Getenv("WAYLAND_DISPLAY") != "" {
		desktop = "xdg-open"
	}
	program := cmp.Or(os.Getenv("BROWSER"), desktop)
	if program == "" {
		return nil
	}
	browser := exec.Command(program, file)
	if err := browser.Start(); err != nil {
		return err
	}
	go browser.Wait() // The browser outlives the pages, and its exit code says nothing about them.
	return nil
}
