package iot

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/scenarios"
)

type bridgeFlags struct {
	signer, broker, brokerCA, ca, cert, key, acl, pidFile string
	interval                                              time.Duration
}

func commands(c scenarios.CLI) []*cobra.Command {
	var f bridgeFlags
	cmd := &cobra.Command{
		Use:   "bridge --signer KEY --ca FILE --cert FILE --key FILE --acl FILE --pid-file FILE",
		Short: "Connect a mosquitto broker to the ledger",
		Long: `Submit the signed calls that devices publish to quorate/calls/NAME, and answer on
quorate/results/NAME. Also keep the broker's access control list equal to the devices that the contract home allows.
The bridge runs on the broker's machine until it is interrupted. See docs/guides/app/scenarios/iot.md for the
broker's configuration.`,
		Example: "  quorate-scenarios iot bridge --signer service.key --ca ca.pem --cert bridge.pem --key bridge.key \\\n" +
			"    --acl /var/lib/mosquitto/quorate.acl --pid-file /run/mosquitto/mosquitto.pid",
	}
	scenarios.DaemonFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.signer, "signer", "", "the service key that submits the calls")
	flags.StringVar(&f.broker, "broker", "localhost:8883", "host:port of the broker's TLS listener")
	flags.StringVar(&f.ca, "ca", "", "the CA certificates that issue the devices' certificates: the broker's cafile")
	flags.StringVar(&f.brokerCA, "broker-ca", "", "the CA certificates that verify the broker (default: --ca)")
	flags.StringVar(&f.cert, "cert", "", "the bridge's client certificate")
	flags.StringVar(&f.key, "key", "", "the private key of --cert")
	flags.StringVar(&f.acl, "acl", "", "the broker's acl_file, which the bridge overwrites")
	flags.StringVar(&f.pidFile, "pid-file", "", "the broker's pid_file; the bridge sends SIGHUP to that process")
	flags.DurationVar(&f.interval, "interval", time.Second, "how often to ask the ledger for the allowed devices")
	return []*cobra.Command{c.Reading(cmd, f.run)}
}

func (f *bridgeFlags) run(s *scenarios.Session, _ []string) error {
	for _, name := range []string{"signer", "ca", "cert", "key", "acl", "pid-file"} {
		if s.Cmd.Flag(name).Value.String() == "" {
			return input.Usage(fmt.Errorf("--%s is missing", name))
		}
	}
	cfg, err := f.config()
	if err != nil {
		return input.Usage(err)
	}
	signer, _, err := input.ReadSigner(f.signer)
	if err != nil {
		return err
	}
	cfg.Submitter = &client.Caller{Client: s.Client, Signer: signer}
	cfg.Ledger = s.Ledger
	var settings daemon.Settings
	if s.JSON {
		settings.LogFormat = "json"
	}
	cfg.Log = settings.Logger(s.Cmd.ErrOrStderr())
	d, err := s.NewDaemon(settings, cfg.Log)
	if err != nil {
		return err
	}
	if d == nil {
		return nil // The command was run with --check.
	}
	d.CertificatesExpire("tls_certificate", f.cert)
	d.CertificatesExpire("trust_store_ca", f.ca)
	d.CertificatesExpire("trust_store_ca", f.brokerCA)
	d.WatchDisk(filepath.Dir(f.acl))
	cfg.Report = d.Reported("acl")
	ctx := s.Cmd.Context()
	if cfg.Channel, err = s.Client.Channel(ctx); err != nil {
		return errors.Join(err, d.Stop())
	}
	bridge, err := Connect(ctx, cfg)
	if err != nil {
		return errors.Join(err, d.Stop())
	}
	d.Go(bridge.Run)
	d.Start()
	return d.Wait(ctx)
}

// config returns the part of the configuration that concerns the broker.
func (f *bridgeFlags) config() (cfg Config, err error) {
	cfg = Config{Broker: f.broker, ACLFile: f.acl, Interval: f.interval, Now: time.Now,
		Reload: func() error { return hangUp(f.pidFile) }}
	if f.interval <= 0 {
		return cfg, fmt.Errorf("--interval is %s, but must be positive", f.interval)
	}
	if cfg.DeviceCAs, err = readPool(f.ca); err != nil {
		return cfg, err
	}
	cfg.BrokerCAs = cfg.DeviceCAs
	if f.brokerCA != "" {
		if cfg.BrokerCAs, err = readPool(f.brokerCA); err != nil {
			return cfg, err
		}
	}
	if cfg.Certificate, err = tls.LoadX509KeyPair(f.cert, f.key); err != nil {
		return cfg, fmt.Errorf("--cert and --key: %w", err)
	}
	return cfg, nil
}

func readPool(path string) (*x509.CertPool, error) {
	data, err := input.ReadSmall(path, 4<<20)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(data) {
		return nil, fmt.Errorf("%s has no PEM certificate", path)
	}
	return pool, nil
}

// hangUp sends SIGHUP to the process in a pid file. It reads the file each time, because the broker may have restarted.
func hangUp(pidFile string) error {
	data, err := input.ReadSmall(pidFile, 64)
	if err != nil {
		return err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(data)))
	if err != nil || pid <= 0 {
		return fmt.Errorf("%s has no process id", pidFile)
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	defer process.Release()
	return process.Signal(syscall.SIGHUP)
}
