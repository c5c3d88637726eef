package operator

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
)

// followIssuersGuide is the repair for a root whose files the service cannot find.
const followIssuersGuide = "follow docs/guides/operator/issuers.md"

// repairedRoot begins the names of the files of a root from issuerRepair. The id of the replaced root follows.
const repairedRoot = "root-after-"

// A futureDate is something that a root has signed while a clock was ahead.
type futureDate struct {
	what   string
	start  time.Time
	repair string
}

// adviseOnDates logs how to replace a default issuer or a root's CRL that is not yet valid, until ctx ends. It waits
// until the ledger confirms the clock, because nobody should replace a good CA on a machine whose clock is behind.
func (c *issuingCAs) adviseOnDates(ctx context.Context) {
	var logged []futureDate
	var loggedAt time.Time
	daemon.Every(ctx, c.env.Logger, "check the dates of the CAs", 2*time.Second, func(ctx context.Context) error {
		now := c.env.Now()
		found := c.futureDates(now)
		if slices.Equal(found, logged) && now.Sub(loggedAt).Abs() < 24*time.Hour {
			return nil
		}
		if len(found) > 0 && !trustpolicy.ConfirmsTime(ctx, c.env.Ledger, now) {
			return nil
		}
		for _, f := range found {
			c.env.Logger.Warn("a CA's certificate or CRL is not yet valid; wait for its start, or repair it",
				"what", f.what, "start", f.start, "repair", f.repair)
		}
		logged = found
		loggedAt = now
		return nil
	})
}

// futureDates lists what clients need now, and is not yet valid.
func (c *issuingCAs) futureDates(now time.Time) []futureDate {
	var found []futureDate
	state := c.State()
	// The state may be a second older than a step of the clock.
	if i := state.Issuers[0]; !i.Started(now) && state.Signer != i {
		found = append(found, futureDate{"the default issuer " + i.ID, i.NotBefore, c.issuerRepair(state, now)})
	}
	for _, r := range state.Roots {
		if r.Current(now) && r.CRL != nil && now.Before(r.CRL.ThisUpdate) {
			found = append(found, futureDate{"the CRL of root " + r.ID, r.CRL.ThisUpdate, c.rootCRLRepair(r.ID)})
		}
	}
	return found
}

// issuerRepair returns the next commands that replace a default issuer which is not yet valid. They name each new file
// after the id of what it replaces, so they overwrite nothing of the old CAs.
func (c *issuingCAs) issuerRepair(state *issuers.State, now time.Time) string {
	const makeDefault = "run: quorate authority issuer default --force "
	if state.Signer != nil {
		return "to go back to the issuer that signs meanwhile, " + makeDefault + state.Signer.ID
	}
	old := state.Issuers[0]
	base := c.cfg.StatePath("ca-after-" + old.ID)
	if added := state.Issuer(idInFile(base + ".pem")); added != nil {
		return "to finish, " + makeDefault + added.ID
	}
	oldRoot := state.Root(ca.ID(old.Chain[len(old.Chain)-1]))
	root, found := c.findRoot(oldRoot.ID)
	if !found {
		return followIssuersGuide
	}

	advice := "with the offline keys in offline/, run this, and then the next repair in this log: "
	url := input.Quote(c.cfg.HTTP.URL)
	var first, last []string
	if !oldRoot.Current(now) {
		name := repairedRoot + oldRoot.ID
		next := c.rootFiles(name)
		if idInFile(c.cfg.Path(name+".pem")) == "" { // Otherwise an earlier attempt has got this far.
			first = append(first, fmt.Sprintf("quorate authority root rotate --force --root %s --http-url %s --name 'Root CA after %s' --new-key %s %s",
				root.certificate, url, oldRoot.ID, next.key, input.Quote(c.cfg.Path(name))))
		}
		root = next
		last = append(last, "quorate authority root install "+root.crl)
		advice = "every client will need the new root " + root.certificate + "; " + advice
	}
	config := input.Quote(c.cfg.File)
	files := input.Quote(base)
	issue := []string{
		fmt.Sprintf("quorate authority issuer request --config %s --root %s --name 'Issuing CA after %s' --key %s.key --out %[4]s.csr",
			config, root.certificate, old.ID, files),
		fmt.Sprintf("quorate authority root sign --root %s --root-key %s --http-url %s --out %s.pem %[4]s.csr",
			root.certificate, root.key, url, files),
		fmt.Sprintf("quorate authority issuer add --config %s --key %s.key --chain %[2]s.pem --signer %s",
			config, files, input.Quote(c.cfg.Path("offline/admin.key"))),
	}
	return advice + strings.Join(slices.Concat(first, issue, last), " && ")
}

// rootCRLRepair returns the commands that renew the CRL of the root with an id.
func (c *issuingCAs) rootCRLRepair(id string) string {
	root, found := c.findRoot(id)
	if !found {
		return followIssuersGuide
	}
	return fmt.Sprintf("with the root's key and last CRL at these paths, run: quorate authority root crl --root %s --root-key %s %s && quorate authority root install %[3]s",
		root.certificate, root.key, root.crl)
}

// rootFiles has the paths of a root's files, quoted for a shell.
type rootFiles struct{ certificate, key, crl string }

// rootFiles returns the files of the root NAME.pem in the service's folder.
func (c *issuingCAs) rootFiles(name string) rootFiles {
	list := name + ".crl"
	if name == "root" {
		list = "offline/" + RootCRLName
	}
	return rootFiles{
		certificate: input.Quote(c.cfg.Path(name + ".pem")),
		key:         input.Quote(c.cfg.Path("offline/" + name + ".key")),
		crl:         input.Quote(c.cfg.Path(list)),
	}
}

// findRoot returns the files of the root with an id, if it comes from "quorate init" or from issuerRepair. The service
// cannot know where the files of another root are.
func (c *issuingCAs) findRoot(id string) (rootFiles, bool) {
	names := []string{"root"}
	for _, r := range c.State().Roots {
		names = append(names, repairedRoot+r.ID)
	}
	for _, name := range names {
		if idInFile(c.cfg.Path(name+".pem")) == id {
			return c.rootFiles(name), true
		}
	}
	return rootFiles{}, false
}

// idInFile returns the id of the first certificate in a file, or "" if it cannot read one.
func idInFile(file string) string {
	chain, err := input.ReadChain(file)
	if err != nil {
		return ""
	}
	return ca.ID(chain[0])
}
