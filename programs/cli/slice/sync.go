package slice

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/slicing"
)

const hookTimeout = 30 * time.Second

func newSync() *cobra.Command {
	var f following
	var s slicing.Sync
	var hook, monitor string
	var once bool
	cmd := &cobra.Command{
		Use:   "sync --plmn PLMN --out DIR [--hook COMMAND] [--monitor ADDRESS | --once]",
		Short: "Keep one CA file for each linked partner, for an existing SEPP or proxy",
		Long: `Keep the file DIR/PLMN.pem for each partner that has an active link, and remove it when the last link
stops. DIR/slices.json lists the anchors and this operator's links. Each file is replaced atomically.

The hook is a shell command. It runs at the start and after each change, with DIR in $QUORATE_SLICE_OUT, and again
after five seconds if it fails. Use it to reload the SEPP and to release the sessions of ended slices.

Never merge the files: software trusts every CA in a file for every name. CA files cannot tell slices apart, and they do
not say that a certificate is revoked. "quorate slice gate" does both.`,
		Example: "  quorate slice sync --plmn 001-02 --out /etc/sepp/partners --hook /etc/sepp/reload",
	}
	f.flags(cmd)
	cmd.Flags().StringVar(&s.Dir, "out", "", "directory of the CA files")
	cmd.Flags().StringVar(&hook, "hook", "", "shell command to run after the files have changed")
	cmd.Flags().StringVar(&monitor, "monitor", "", daemon.MonitorUsage)
	cmd.Flags().BoolVar(&once, "once", false, "write the files once and exit")
	cli.Require(cmd, "out")
	return cli.Stream(cmd, func(cmd *cobra.Command, _ []string, emit func(*cli.Summary) error) error {
		if !once {
			f.log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
			stop := daemon.SurviveHangups(f.log)
			defer stop()
		}
		follower, err := f.open("sync", true)
		if err != nil {
			return err
		}
		defer follower.Close()
		if hook != "" {
			s.Hook = func(ctx context.Context) error { return runHook(ctx, cmd, hook, s.Dir) }
		}
		apply := func(v *slicing.View) error {
			wrote, err := s.Apply(cmd.Context(), v, time.Now())
			if !wrote {
				return err
			}
			// The files have changed, so the command says so even if the hook has failed.
			partners := len(v.Bundles(time.Now()))
			printErr := emit(cli.Summarise(map[string]any{"dir": s.Dir, "partners": partners},
				"synced  %s  partners: %d", s.Dir, partners))
			if err != nil {
				return err
			}
			return printErr
		}
		if once {
			if err := apply(follower.View()); err != nil {
				return err
			}
			return follower.View().Fresh(time.Now())
		}
		return f.keepApplying(follower, monitor, &s, apply)
	}, cli.ShowSummary)
}

// keepApplying applies every view until the command is interrupted. The check "files" fails while that fails.
func (f *following) keepApplying(
	follower *slicing.Follower, monitor string, s *slicing.Sync, apply func(*slicing.View) error,
) error {
	d, err := daemon.Monitored(monitor, f.log)
	if err != nil {
		return err
	}
	f.policy.Monitor(d)
	follower.Monitor(d)
	report := d.Reported("files")
	d.Go(func(ctx context.Context) {
		follower.Run(ctx, func(v *slicing.View) {
			if err := apply(v); err != nil {
				f.log.Error("cannot apply the view", "error", err)
				report(err)
				return
			}
			report(s.HookErr())
		})
	})
	d.Start()
	return d.Wait(f.Cmd.Context())
}

func runHook(ctx context.Context, cmd *cobra.Command, command, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()
	hook := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	hook.Env = append(os.Environ(), "QUORATE_SLICE_OUT="+dir)
	hook.Stdout = cmd.ErrOrStderr()
	hook.Stderr = cmd.ErrOrStderr()
	hook.WaitDelay = time.Second
	if err := hook.Run(); err != exec.ErrWaitDelay { // a daemon that the hook started may keep its output open
		return err
	}
	return nil
}
