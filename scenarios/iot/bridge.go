package iot

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/scenarios"
)

// A Submitter submits signed calls. A *client.Caller is one.
type Submitter interface {
	CallMany(ctx context.Context, calls []*ledger.Call) ([]client.CallResult, error)
}

// Config configures a Bridge. All fields are required unless their comment says otherwise.
type Config struct {
	Broker      string          // host:port of mosquitto's TLS listener
	BrokerCAs   *x509.CertPool  // verifies the broker
	DeviceCAs   *x509.CertPool  // the CAs whose client certificates the broker accepts
	Certificate tls.Certificate // of the bridge, with Leaf set; its common name is the bridge's user name

	ACLFile  string        // the broker's acl_file
	Reload   func() error  // makes the broker read ACLFile again
	Interval time.Duration // between two queries for the allowed devices

	Channel   ledger.Hash
	Submitter Submitter
	Ledger    scenarios.Ledger // for queries

	Log *slog.Logger
	Now func() time.Time
	// Loaded, if set, is called whenever the broker has loaded a new list, with the number of devices that it admits.
	Loaded func(devices int)
	// Report receives the result of each update of the access control list. It may be nil.
	Report func(error)
}

// A Bridge connects a mosquitto broker to the ledger. It submits the calls that devices publish, and keeps the broker's
// access control list equal to the home contract's allowed devices.
type Bridge struct {
	cfg     Config
	user    string
	mqtt    mqtt.Client
	waiting chan request
	echoes  chan string // the probe topics that came back
	loaded  string      // the probe topic of the list that the broker is known to use
}

// brokerTimeout limits each wait for the broker.
const brokerTimeout = 10 * time.Second

// Connect connects a bridge to the broker, and returns once the broker has loaded the first list. The caller must then
// call Run.
func Connect(ctx context.Context, cfg Config) (*Bridge, error) {
	b := &Bridge{cfg: cfg, user: cfg.Certificate.Leaf.Subject.CommonName, waiting: make(chan request, maxWaiting),
		echoes: make(chan string, 16)}
	if !plainName.MatchString(b.user) {
		return nil, fmt.Errorf("the common name %q of the bridge's certificate cannot be a user name", b.user)
	}
	subscribed := make(chan error, 1)
	options := clientOptions(cfg.Broker, cfg.BrokerCAs, cfg.Certificate).SetMaxReconnectInterval(5 * time.Second)
	options.SetConnectionLostHandler(func(_ mqtt.Client, err error) {
		cfg.Log.Warn("lost the broker; reconnecting", "err", err)
	})
	options.SetOnConnectHandler(func(c mqtt.Client) {
		err := await(ctx, c.SubscribeMultiple(map[string]byte{callsTopic + "+": 1, probeTopic + "+": 0}, b.handle))
		if err != nil {
			cfg.Log.Error("subscribing failed", "err", err)
		}
		offer(subscribed, err)
	})
	b.mqtt = mqtt.NewClient(options)
	if err := b.start(ctx, subscribed); err != nil {
		b.mqtt.Disconnect(0)
		return nil, err
	}
	return b, nil
}

// start connects to the broker, waits for the result of the subscription, and has the broker load the first list.
func (b *Bridge) start(ctx context.Context, subscribed <-chan error) error {
	if err := await(ctx, b.mqtt.Connect()); err != nil {
		return fmt.Errorf("connecting to the broker %s: %w", b.cfg.Broker, err)
	}
	if err := <-subscribed; err != nil {
		return fmt.Errorf("connecting to the broker %s: %w", b.cfg.Broker, err)
	}
	return b.updateACL(ctx)
}

// clientOptions returns the options for an MQTT 3.1.1 connection with a client certificate.
func clientOptions(broker string, roots *x509.CertPool, cert tls.Certificate) *mqtt.ClientOptions {
	return mqtt.NewClientOptions().AddBroker("tls://" + broker).SetProtocolVersion(4).
		SetClientID(cert.Leaf.Subject.CommonName).SetConnectTimeout(brokerTimeout).SetWriteTimeout(brokerTimeout).
		SetTLSConfig(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}})
}

// await waits until an MQTT operation is complete.
func await(ctx context.Context, token mqtt.Token) error {
	select {
	case <-token.Done():
		return token.Error()
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(brokerTimeout):
		return errors.New("the broker does not answer")
	}
}

// offer sends a value unless the channel is full.
func offer[T any](c chan<- T, v T) {
	select {
	case c <- v:
	default:
	}
}

func (b *Bridge) handle(_ mqtt.Client, m mqtt.Message) {
	if m.Retained() {
		return // the broker repeats an old message after each subscription
	}
	if user, ok := strings.CutPrefix(m.Topic(), callsTopic); ok {
		b.receive(user, m.Payload())
	} else {
		offer(b.echoes, m.Topic())
	}
}

// Run serves until ctx ends, and then disconnects. While the ledger cannot be reached, the last list stays in effect.
func (b *Bridge) Run(ctx context.Context) {
	defer b.mqtt.Disconnect(250)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { b.submitCalls(ctx) })
	for {
		if !daemon.Sleep(ctx, b.cfg.Interval) {
			return
		}
		err := b.updateACL(ctx)
		if err != nil && ctx.Err() == nil {
			b.cfg.Log.Error("the access control list may be out of date", "err", err)
		}
		if b.cfg.Report != nil {
			b.cfg.Report(err)
		}
	}
}

// updateACL makes the broker use the list that follows from the ledger's state. The bridge polls, because a revocation
// or an expiry changes the list without any event of the contract.
func (b *Bridge) updateACL(ctx context.Context) error {
	var members []member
	if err := b.cfg.Ledger.Query(ctx, "home", "allowed", nil, &members); err != nil {
		return fmt.Errorf("querying the contract home: %w", err)
	}
	list := newACL(members, b.user, b.cfg.DeviceCAs, b.cfg.Now())
	if list.probe == b.loaded {
		return nil
	}
	b.loaded = ""
	if err := input.WriteNamed(b.cfg.ACLFile, list.text); err != nil {
		return err
	}
	if err := b.cfg.Reload(); err != nil {
		return fmt.Errorf("signalling the broker: %w", err)
	}
	if err := b.confirm(ctx, list.probe); err != nil {
		return err
	}
	b.loaded = list.probe
	for key, err := range list.omitted {
		b.cfg.Log.Info("a device is not admitted to this broker", "key", key, "err", err)
	}
	b.cfg.Log.Info("the broker has loaded the access control list", "devices", list.devices)
	if b.cfg.Loaded != nil {
		b.cfg.Loaded(list.devices)
	}
	return nil
}

// confirm publishes to a list's probe topic until the message comes back. Mosquitto does not acknowledge a reload, but
// it delivers that message only under the new list.
func (b *Bridge) confirm(ctx context.Context, probe string) error {
	for range len(b.echoes) {
		<-b.echoes
	}
	deadline := time.After(brokerTimeout)
	again := time.NewTicker(20 * time.Millisecond)
	defer again.Stop()
	for {
		select {
		case <-again.C:
			b.mqtt.Publish(probe, 0, false, "")
		case topic := <-b.echoes:
			if topic == probe {
				return nil
			}
		case <-deadline:
			return fmt.Errorf("the broker has not loaded %s; check its acl_file and use_identity_as_username",
				b.cfg.ACLFile)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
