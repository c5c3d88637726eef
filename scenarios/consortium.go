package scenarios

import (
	"context"
	"crypto"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A Consortium is a World on real nodes, which catalog.Play starts. The nodes and the client must use its Now.
type Consortium struct {
	Dir    string // has the layout of "quorate up --dir"
	Nodes  []string
	Client *client.Client
	// NewChannel starts a private channel from a genesis file. Its client asks the first member's node, and reads with
	// that member's service key.
	NewChannel func(ctx context.Context, name string, genesis []byte) (*Consortium, error)
	// Restart stops a member of a private channel, calls meanwhile, and starts the member again.
	Restart func(ctx context.Context, member string, meanwhile func()) error
	// Main is the main channel, whose clock a private channel shares. It is nil for the main channel itself.
	Main *Consortium

	stopped atomic.Pointer[time.Time]
	serial  int // of the newest device
}

// Now implements World. The clock is the system's until the first SetTime.
func (c *Consortium) Now() time.Time {
	if t := c.MainChannel().stopped.Load(); t != nil {
		return *t
	}
	return time.Now()
}

// SetTime implements World. Each block is still a millisecond later than the one before.
func (c *Consortium) SetTime(t time.Time) { c.MainChannel().stopped.Store(&t) }

// ResumeClock returns to the system's clock, which must not be behind the stopped one.
func (c *Consortium) ResumeClock() { c.stopped.Store(nil) }

// Keys returns the keys in the files orgs/ORG/FILE. Both names may be patterns, such as "admin-*.key".
func (c *Consortium) Keys(org, file string) ([]ledger.Signer, error) {
	return input.ReadTrialKeys(c.Dir, org, file)
}

// Ledger implements World. The Ledger is a *Remote.
func (c *Consortium) Ledger(org string) (Ledger, crypto.Signer, error) {
	key, err := OpenKey(filepath.Join(c.Dir, "orgs", org, "service.key"))
	if err != nil {
		return nil, nil, input.Usage(err)
	}
	signer, _, err := input.SignerOf(key)
	if err != nil {
		return nil, nil, err
	}
	return &Remote{Caller: client.Caller{Client: c.Client, Signer: signer}, Now: c.Now}, key, nil
}

// Deploy implements World.
func (c *Consortium) Deploy(ctx context.Context, name, source string, parameters Args) error {
	governors, err := c.Keys("*", "governance.key")
	if err != nil {
		return err
	}
	if _, err := c.Client.Contracts().Deploy(ctx, name, []byte(source), parameters, governors...); err != nil {
		return err
	}
	for _, org := range []string{"op-one", "op-two", "acme-cells", "bolt-sensors", "regulator"} {
		if _, err := os.Stat(filepath.Join(c.Dir, "orgs", org)); err != nil && c.Main != nil {
			continue // It is not in this channel.
		}
		if err := c.allowCalls(ctx, org, name); err != nil {
			return fmt.Errorf("letting %s call %s: %w", org, name, err)
		}
	}
	return nil
}

// allowCalls has an organisation's admins let its service key call a contract.
func (c *Consortium) allowCalls(ctx context.Context, org, name string) error {
	service, err := c.Keys(org, "service.key")
	if err != nil {
		return err
	}
	admins, err := c.Keys(org, "admin-*.key")
	if err != nil {
		return err
	}
	return c.Client.Contracts().AllowCalls(ctx, service[0].KeyID(), ledger.CallRight{Contract: name}, admins...)
}

// Appoint implements World.
func (c *Consortium) Appoint(ctx context.Context, org string, appointments []ledger.Appoint) error {
	admins, err := c.Keys(org, "admin-*.key")
	if err != nil {
		return err
	}
	for part := range slices.Chunk(appointments, ledger.MaxOperations) {
		if err := c.Client.Contracts().Appoint(ctx, part, admins...); err != nil {
			return err
		}
	}
	return nil
}

// NewDevices implements World. On a private channel, the operator imports them from the main channel.
func (c *Consortium) NewDevices(ctx context.Context, operator string, n int) ([]*Device, error) {
	devices, err := c.MainChannel().activated(ctx, operator, n)
	if err != nil {
		return nil, err
	}
	return devices, c.Import(ctx, operator, devices)
}

// activated publishes n devices, and transfers them to an operator that activates them.
func (c *Consortium) activated(ctx context.Context, operator string, n int) ([]*Device, error) {
	devices, err := c.publish(ctx, n)
	if err != nil {
		return nil, err
	}
	vendors, err := c.Keys("acme-cells", "admin-*.key")
	if err != nil {
		return nil, err
	}
	admins, err := c.Keys(operator, "admin-*.key")
	if err != nil {
		return nil, err
	}
	to, _, err := c.Client.Registry().KeyOwner(ctx, admins[0].KeyID())
	if err != nil {
		return nil, err
	}
	for part := range slices.Chunk(devices, ledger.MaxOperations) {
		keys := make([]ledger.Hash, len(part))
		bodies := make([][]byte, len(part))
		for i, d := range part {
			if keys[i], err = KeyID(d); err != nil {
				return nil, err
			}
			bodies[i] = ledger.EncodeBody(ledger.OpTransfer, ledger.Transfer{
				Target:   keys[i],
				Previous: d.LogIndex,
				To:       to,
			})
		}
		transfers, err := c.operate(ctx, bodies, slices.Concat(vendors, admins))
		if err != nil {
			return nil, fmt.Errorf("transferring devices: %w", err)
		}
		for i, v := range transfers {
			bodies[i] = ledger.EncodeBody(ledger.OpActivate, ledger.Activate{
				Target:   keys[i],
				Previous: v.LogIndex,
				Attested: &keys[i],
			})
		}
		if _, err := c.operate(ctx, bodies, admins); err != nil {
			return nil, fmt.Errorf("claiming devices: %w", err)
		}
	}
	return devices, nil
}

// publish generates n small cells and publishes their certificates.
func (c *Consortium) publish(ctx context.Context, n int) ([]*Device, error) {
	p, _ := profile.ByName("small-cell")
	devices := make([]*Device, n)
	items := make([]client.Item, n)
	for i := range n {
		key, err := ca.GenerateKey(profile.P256, rand.Reader)
		if err != nil {
			return nil, err
		}
		c.serial++
		serial := fmt.Sprintf("ACME-%06d", c.serial)
		der, err := ca.SelfIssue(ca.SelfIssueConfig{
			Profile:      p,
			Key:          key,
			Serial:       serial,
			Organisation: "acme-cells",
			DNSNames:     []string{strings.ToLower(serial) + ".acme-cells.example"},
			NotBefore:    c.Now().Truncate(time.Second),
			Rand:         rand.Reader,
		})
		if err != nil {
			return nil, err
		}
		devices[i] = &Device{Signer: key, Certificate: der}
		items[i] = client.Item{Name: serial, DER: der}
	}
	line, err := c.Keys("acme-cells", "line.key")
	if err != nil {
		return nil, err
	}
	channel, err := c.Client.Channel(ctx)
	if err != nil {
		return nil, err
	}
	publisher := &client.Publisher{Client: c.Client, Signer: line[0], Profile: 1, Now: c.Now}
	done := 0
	for _, batch := range client.Batches(items) {
		outcomes, err := publisher.Publish(ctx, channel, batch)
		if err != nil {
			return nil, err
		}
		for _, o := range outcomes {
			if o.Found == nil {
				return nil, fmt.Errorf("publishing a device: %w", errors.Join(&reason.Error{Code: o.Code}, o.Err))
			}
			devices[done].LogIndex = o.Found.LogIndex
			done++
		}
	}
	return devices, nil
}

// operate submits operations that must all be accepted.
func (c *Consortium) operate(ctx context.Context, bodies [][]byte, keys []ledger.Signer) ([]ledger.Verdict, error) {
	result, err := c.Client.Operate(ctx, bodies, ledger.EachAlone, c.Now(), keys...)
	if err != nil {
		return nil, err
	}
	for _, v := range result.Verdicts {
		if !v.Code.OK() {
			return nil, &reason.Error{Code: v.Code}
		}
	}
	return result.Verdicts, nil
}

// Revoke implements World.
func (c *Consortium) Revoke(ctx context.Context, d *Device) error {
	if c.Main != nil {
		return c.revokeImported(ctx, d)
	}
	admins, err := c.Keys("acme-cells", "admin-*.key")
	if err != nil {
		return err
	}
	key, err := KeyID(d)
	if err != nil {
		return err
	}
	change := ledger.StatusChange{
		Action:   ledger.Revoke,
		Scope:    ledger.ScopeCertificate,
		Target:   key,
		LogIndex: &d.LogIndex,
		Reason:   ledger.KeyCompromise,
	}
	done, err := c.Client.Change(ctx, []client.StatusChange{{StatusChange: change, Of: d.LogIndex}}, c.Now(), admins...)
	if err != nil {
		return err
	}
	if done[0].Code != reason.Accepted {
		return &reason.Error{Code: done[0].Code}
	}
	return done[0].Err
}
