//go:build e2e

package revocation

import (
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// This file has the steps that submit operations directly, as an attacker with a client of its own would.

// hasLifecycle reports whether a lifecycle step can name the device.
func (d *device) hasLifecycle() bool { return d.claimed != 0 && d.foreign == nil }

// accomplices returns signers that an attacker may add. They never include enough of the owner's admins.
func (w *world) accomplices() []ledger.Signer {
	return pick(w, nil, nil, nil, nil, w.admins(vendor)[:1], w.admins("op-one"), w.Governors(w.t))
}

// send publishes a certificate of the current key: alone, by the device itself, or in a batch of its own.
func (w *world) send(c *certificate, first status, cosigners []ledger.Signer) string {
	if c.device.foreign != nil {
		return ""
	}
	bodies := [][]byte{ledger.EncodeBody(ledger.OpPublish, c.publication())}
	signer := w.line()
	how := pick(w, "in a batch", "in a batch", "in a batch", "alone")
	if how == "in a batch" {
		m := ledger.Manifest{LineKey: signer.KeyID(), Alg: signer.Alg()}
		rand.Read(m.Nonce[:])
		m.Signature = testkit.Must(signer.SignCOSE(m.Message([]ledger.Hash{ledger.Sum(bodies[0])})))
		bodies = slices.Insert(bodies, 0, ledger.EncodeBody(ledger.OpBatch, m))
	} else if !c.selfIssued() {
		how = "by the device"
		signer = signerOf(c.key)
	}
	if w.submit(bodies, append([]ledger.Signer{signer}, cosigners...)) == 0 || !w.found(c) {
		return ""
	}
	c.device.publish(c, first)
	return fmt.Sprintf("entry %d starts %s, %s", c.index, c.own, how)
}

func publish(w *world, d *device) string {
	return w.send(w.anyIdentity(d, d.key), good, w.accomplices())
}

// publishExpiring publishes a certificate that expires before the readers are compared. On a busy machine, it may
// expire even before it arrives, so each round allows more time.
func publishExpiring(w *world, d *device) string {
	lifetime := time.Duration(2+len(w.devices)/8) * time.Second
	return w.send(w.identity(d, d.key, w.rand.IntN(2) == 0, lifetime), good, nil)
}

// renew publishes another certificate for the key, and then lets the device revoke its older ones.
func renew(w *world, d *device) string {
	older := d.identities
	if d.status() != good {
		return ""
	}
	what := w.send(w.anyIdentity(d, d.key), good, nil)
	if what == "" {
		return ""
	}
	change := changeTo(revoked, ledger.Superseded)
	change.Target = w.record(d).Key
	change.SPKI = spki(d.key)
	for _, c := range older {
		change.LogIndex = &c.index
		if c.own == good && w.operate(ledger.OpStatus, change, signerOf(d.key)) != 0 {
			d.change([]*certificate{c}, revoked, self)
		}
	}
	return what
}

// renewManyTimes buries a device's certificates under more revoked ones than a node's history lists. The readers are
// not asked about each of those.
func renewManyTimes(w *world, d *device) string {
	if !d.hasLifecycle() || d.status() != good {
		return ""
	}
	const times = 17
	var publications, revocations [][]byte
	var renewals []*certificate
	for range times {
		c := w.identity(d, d.key, false, year)
		renewals = append(renewals, c)
		publications = append(publications, ledger.EncodeBody(ledger.OpPublish, c.publication()))
	}
	last := w.submit(publications, w.keysOf(line, d))
	if last == 0 {
		return ""
	}
	change := changeTo(revoked, ledger.Superseded)
	change.Target = w.record(d).Key
	for i := range uint64(times) {
		change.LogIndex = new(last - i)
		revocations = append(revocations, ledger.EncodeBody(ledger.OpStatus, change))
	}
	w.submit(revocations, w.keysOf(owner, d))
	newest := renewals[times-1] // A bulk revocation that covers any of them covers this one.
	w.found(newest)
	d.publish(newest, revoked)
	if out, ok := w.run("cert status %s/%s", vendor, d.serial); !ok && d.valid() {
		w.fail(d, "the revoked renewals hide a good certificate:\n%s", out)
	}
	return fmt.Sprint("up to entry ", last)
}

func publishWithAdvance(w *world, d *device) string {
	c := w.anyIdentity(d, d.key)
	first := pick(w, revoked, suspended)
	change := changeTo(first, ledger.Superseded)
	advance := ledger.AdvanceStatus{
		Owner:  w.id(vendor),
		Action: change.Action,
		Scope:  ledger.ScopeCertificate,
		Target: ledger.Sum(c.RawTBSCertificate),
		Reason: change.Reason,
	}
	if w.operate(ledger.OpAdvanceStatus, advance, w.admins(vendor)...) == 0 {
		return ""
	}
	return w.send(c, first, nil)
}

// countersign brings a stopped device back with its key. The ledger must allow that, unless the key has ended for ever.
func countersign(w *world, d *device) string {
	if !d.stopped() || !d.hasLifecycle() {
		return ""
	}
	possible := !d.blocklisted && !d.retired
	what := w.send(w.anyIdentity(d, d.key), good, w.admins(vendor))
	if d.stopped() == possible {
		w.fail(d, "after the admins' countersignature, the device is %s", d.status())
	}
	return what
}

func rekey(w *world, d *device) string {
	signers := pick(w, nil, []ledger.Signer{w.line()}, []ledger.Signer{w.line()})
	return w.replaceKey(d, true, append(signers, w.accomplices()...))
}

func rekeyByAdmins(w *world, d *device) string {
	if !d.stopped() && w.rand.IntN(4) > 0 {
		return ""
	}
	oldKeySigns := w.rand.IntN(2) == 0
	what := w.replaceKey(d, oldKeySigns, slices.Concat(w.admins(vendor), w.admins(d.holder)))
	if what != "" {
		d.reworked = true
	}
	return what
}

func (w *world) replaceKey(d *device, oldKeySigns bool, signers []ledger.Signer) string {
	if !d.hasLifecycle() {
		return ""
	}
	old := w.record(d)
	c := w.anyIdentity(d, devnettest.NewKey(w.t))
	r := &ledger.Rekey{Profile: 1, Certificate: c.Raw, CA: c.publication().CA, Target: old.Key, Previous: old.LastEvent}
	if oldKeySigns {
		r.SPKI = spki(d.key)
		signers = append(signers, signerOf(d.key))
	} else {
		r.Evidence = &ledger.Hash{1}
	}
	channel := testkit.Must(w.Client.Channel(w.t.Context()))
	r.Alg = signerOf(c.key).Alg()
	r.Proof = testkit.Must(signerOf(c.key).SignCOSE(ledger.ProofMessage(channel, old.Owner, r)))
	if w.operate(ledger.OpRekey, r, signers...) == 0 || !w.found(c) {
		return ""
	}
	d.rekey(c, oldKeySigns)
	return fmt.Sprintf("entry %d, the old key signs: %t", c.index, oldKeySigns)
}

// A rework is a new key that the admins have approved.
type rework struct {
	certificate *certificate
	rekey       ledger.Rekey
	line        ledger.Signer
}

// approveRework approves a new key for a device that is not stopped. That is no decision to bring it back later.
func approveRework(w *world, d *device) string {
	if !d.hasLifecycle() || d.stopped() {
		return ""
	}
	return w.approveNewKey(d)
}

func (w *world) approveNewKey(d *device) string {
	old := w.record(d)
	c := w.identity(d, devnettest.NewKey(w.t), false, year)
	body := ledger.EncodeBody(ledger.OpPublish, c.publication())
	root, paths := ledger.ReworkTree([]ledger.Hash{ledger.ReworkLeaf(ledger.Sum(body)), {1}})
	approval := ledger.Rework{LineKey: w.line().KeyID(), Root: root, Before: 1 << 40}
	rand.Read(approval.Nonce[:])
	index := w.operate(ledger.OpRework, approval, w.admins(vendor)...)
	if index == 0 {
		return ""
	}
	w.reworks[d] = &rework{certificate: c, line: w.line(), rekey: ledger.Rekey{
		Profile:     1,
		Certificate: c.Raw,
		Target:      old.Key,
		Previous:    old.LastEvent,
		Evidence:    &root,
		Rework:      &ledger.ReworkProof{Batch: approval.Batch(), Path: paths[0]},
	}}
	return fmt.Sprint("entry ", index)
}

func submitRework(w *world, d *device) string {
	r := w.reworks[d]
	if r == nil || w.operate(ledger.OpRekey, r.rekey, r.line) == 0 || !w.found(r.certificate) {
		return ""
	}
	d.rekey(r.certificate, false)
	d.reworked = true
	return fmt.Sprint("entry ", r.certificate.index)
}

func transfer(w *world, d *device) string {
	if !d.hasLifecycle() {
		return ""
	}
	rec := w.record(d)
	to := pick(w, "op-one", "op-one", "op-one", "op-two")
	sale := ledger.Transfer{Target: rec.Key, Previous: rec.LastEvent, To: w.id(to)}
	if w.operate(ledger.OpTransfer, sale, slices.Concat(w.admins(d.holder), w.admins(to))...) == 0 {
		return ""
	}
	d.move(to)
	return "to " + to
}

func giveBack(w *world, d *device) string {
	if !d.hasLifecycle() {
		return ""
	}
	rec := w.record(d)
	by := pick(w, holder, quorum)
	if w.operate(ledger.OpReturn, ledger.Return{Target: rec.Key, Previous: rec.LastEvent}, w.keysOf(by, d)...) == 0 {
		return ""
	}
	d.move(vendor)
	return "by " + by.String()
}

func retire(w *world, d *device) string {
	if !d.hasLifecycle() {
		return ""
	}
	rec := w.record(d)
	by := pick(w, holder, quorum)
	signers := slices.Concat(w.keysOf(by, d), w.admins(vendor))
	if w.operate(ledger.OpRetire, ledger.Retire{Target: rec.Key, Previous: rec.LastEvent}, signers...) == 0 {
		return ""
	}
	d.retire()
	return "by " + by.String()
}

func activate(w *world, d *device) string {
	if !d.hasLifecycle() || d.activation == good {
		return ""
	}
	rec := w.record(d)
	a := ledger.Activate{Target: rec.Key, Previous: rec.LastEvent, Attested: &ledger.Hash{1}}
	a.Independent = w.rand.IntN(4) > 0
	index := w.operate(ledger.OpActivate, a, w.admins(d.holder)...)
	if index == 0 {
		return ""
	}
	d.activate(index, a.Independent)
	return fmt.Sprintf("entry %d, independent: %t", index, a.Independent)
}

// enrol asks the holder's service for an operator certificate, with any certificate that the device has.
func enrol(w *world, d *device) string {
	const mostIssued = 15 // The ledger would revoke the oldest certificate when it takes the 17th.
	known := slices.Concat(d.identities, d.issued)
	if d.foreign != nil {
		known = append(known, &certificate{Certificate: d.foreign})
	}
	if w.services == nil || len(known) == 0 || len(d.issued) == mostIssued {
		return ""
	}
	with := pick(w, known...)
	key := pick(w, devnettest.NewKey(w.t), devnettest.NewKey(w.t), d.key)
	if d.foreign != nil {
		key = devnettest.NewKey(w.t)
	}
	if all, unrevoked := d.family(with); all >= fullFamily && unrevoked < all && with.valid() {
		return "" // The service might or might not have learnt by now that a revocation has made room.
	}
	if oldest, _ := d.makesRoom(with); oldest != nil && slices.Contains(w.replacedKeys, oldest.sources[0]) {
		return "" // The new service key can revoke that certificate only once the admins have disabled the old key.
	}
	service := w.service(d.holder)
	client, err := service.Env.Issuer.Authenticate(w.t.Context(), with.Certificate)
	if err != nil {
		return ""
	}
	request := enroll.Request{ID: w.newName("test/"), Evidence: []byte("test"), PublicKey: key.Public(), Client: client}
	issued, err := service.Env.Issuer.Issue(w.t.Context(), request)
	if err != nil {
		return ""
	}
	if d.stopped() && !d.independent {
		w.fail(d, "the stopped device has enrolled with entry %d", with.index)
	}
	c := &certificate{
		Certificate: issued.Certificate,
		issuer:      service.Env.Issuer.Chain()[0],
		key:         key,
		device:      d,
		operator:    service.Name,
		own:         good,
	}
	if !w.found(c) {
		w.fail(d, "the service has issued a certificate that is not published")
	}
	rec := w.record(d)
	if d.foreign != nil && d.status() == revoked {
		index := rec.Certificates[len(rec.Certificates)-1].LogIndex
		d.publish(&certificate{Certificate: d.foreign, key: d.key, device: d, index: index, sources: c.sources}, good)
	}
	if d.foreign == nil && (d.activation == none || d.activation == revoked) {
		d.activate(rec.ActivationIndex, false)
	}
	if !d.issue(c, with) {
		w.fail(d, "the service has renewed entry %d, although its enrolment has no room", with.index)
	}
	return fmt.Sprintf("entry %d with entry %d, for the identity key: %t", c.index, with.index, key == d.key)
}

// changeTo returns a change of one certificate, without its target. why is the reason of a revocation.
func changeTo(to status, why uint64) ledger.StatusChange {
	change := ledger.StatusChange{Scope: ledger.ScopeCertificate, Action: ledger.Revoke, Reason: why}
	switch to {
	case suspended:
		change.Action, change.Reason = ledger.Suspend, ledger.CertificateHold
	case good:
		change.Action, change.Reason = ledger.Resume, ledger.RemoveFromCRL
	}
	return change
}

// changeIdentity returns the step in which any party revokes, suspends or resumes one identity, or all of the key's.
func changeIdentity(to status) func(*world, *device) string {
	return func(w *world, d *device) string {
		if len(d.identities) == 0 || to == good && d.status() == good && d.activation != suspended {
			return ""
		}
		by := pick(w, self, line, holder, owner, owner, owner, quorum)
		if by == holder && d.holder == vendor {
			by = owner
		}
		why := pick[uint64](w, ledger.Unspecified, ledger.Superseded, ledger.Cessation, ledger.KeyCompromise)
		change := changeTo(to, why)
		change.Target = w.record(d).Key
		if by == self {
			change.SPKI = spki(d.key)
		}
		some := []*certificate{pick(w, d.identities...)}
		what := fmt.Sprint("entry ", some[0].index)
		change.LogIndex = &some[0].index
		if w.rand.IntN(4) == 0 {
			some = d.identities
			what = "the key"
			change.Scope = ledger.ScopeKey
			change.LogIndex = nil
		}
		if w.operate(ledger.OpStatus, change, w.keysOf(by, d)...) == 0 {
			return ""
		}
		if to == revoked && (change.Scope == ledger.ScopeKey || change.Reason == ledger.KeyCompromise) {
			d.blocklist(by)
		} else {
			d.change(some, to, by)
		}
		return fmt.Sprintf("%s by %s, reason %d", what, by, change.Reason)
	}
}

// suspendForAMoment shows whether a device's operator certificates follow its vendor, and leaves the device as it was.
func suspendForAMoment(w *world, d *device) string {
	if d.status() != good || d.activation != good {
		return ""
	}
	for _, to := range []status{suspended, good} {
		change := changeTo(to, 0)
		change.Scope = ledger.ScopeKey
		change.Target = w.record(d).Key
		if w.operate(ledger.OpStatus, change, w.admins(vendor)...) == 0 {
			w.fail(d, "the owner could not make the device %s", to)
		}
		d.change(d.identities, to, owner)
		d.story = append(d.story, fmt.Sprint("the owner makes the key ", to))
		w.awaitProofs(d)
	}
	return "see above"
}

func changeActivation(w *world, d *device) string {
	if d.activation == none {
		return ""
	}
	to := pick(w, good, good, good, good, suspended, revoked)
	by := pick(w, holder, holder, holder, quorum)
	change := changeTo(to, ledger.Cessation)
	change.Scope = ledger.ScopeCustody
	change.Target = w.record(d).Key
	if w.operate(ledger.OpStatus, change, w.keysOf(by, d)...) == 0 {
		return ""
	}
	d.setActivation(to)
	return fmt.Sprintf("%s by %s", to, by)
}

func changeIssued(w *world, d *device) string {
	if len(d.issued) == 0 {
		return ""
	}
	c := pick(w, d.issued...)
	to := pick(w, good, good, good, good, suspended, suspended, revoked)
	by := pick(w, holder, holder, quorum)
	change := changeTo(to, ledger.Superseded)
	change.Target = ledger.Sum(c.RawSubjectPublicKeyInfo)
	change.LogIndex = &c.index
	if w.operate(ledger.OpStatus, change, w.keysOf(by, d)...) == 0 {
		return ""
	}
	c.set(to, by)
	return fmt.Sprintf("entry %d %s by %s", c.index, to, by)
}

// bulkRevoke has an organisation's admins or a quorum revoke what a source has published from a log index on.
func (w *world) bulkRevoke(org string, scope ledger.Scope, s source, from uint64) string {
	b := ledger.BulkRevocation{Scope: scope, Target: []byte(s.id), From: from, Reason: ledger.Cessation}
	by := pick(w, owner, quorum)
	var index uint64
	switch {
	case by == owner:
		index = w.operate(ledger.OpBulkRevocation, b, w.admins(org)...)
	case w.rand.IntN(2) == 0:
		index = w.operate(ledger.OpBulkRevocation, b, w.Governors(w.t)...)
	default:
		index = w.vote(ledger.OpBulkRevocation, b)
	}
	if index == 0 {
		return ""
	}
	return w.bulkRevoked(s, from, by)
}

// bulkRevoked applies a bulk revocation to the model of every device.
func (w *world) bulkRevoked(s source, from uint64, by party) string {
	for _, d := range w.devices {
		if d.bulkRevoke(s, from, by) {
			d.story = append(d.story, fmt.Sprintf("%s revokes a %s in bulk from entry %d", by, s.kind, from))
			d.follow()
			w.awaitProofs(d)
		}
	}
	return "see above"
}

// smallBatch returns the batch of a certificate, and reports whether the certificate is alone in one.
func (w *world) smallBatch(c *certificate) (source, bool) {
	if lot := w.lots[c.device]; lot != nil && slices.Contains(lot.items, c) {
		return source{}, false
	}
	return c.source("batch")
}

// revokeSmallBatch revokes a batch that has only one certificate, so that the device's others survive.
func revokeSmallBatch(w *world, d *device) string {
	if len(d.identities) == 0 {
		return ""
	}
	c := pick(w, d.identities...)
	batch, ok := w.smallBatch(c)
	if !ok {
		return ""
	}
	// Prefer a certificate that decides the status of a device in service.
	alike := func(other *certificate) bool { return other != c && other.own == c.own }
	decides := c.own != revoked && c.own == d.status() && !slices.ContainsFunc(d.identities, alike)
	if !(decides && d.activation == good) && w.rand.IntN(6) > 0 {
		return ""
	}
	return w.bulkRevoke(vendor, ledger.ScopeBatch, batch, c.index)
}

// overrule lets a quorum end the independence of a device that stays good through a newer certificate. Everybody then
// attacks the device, which must still follow its vendor afterwards. Single steps seldom fall into this order.
func overrule(w *world, d *device) string {
	if w.services == nil || !d.valid() {
		return ""
	}
	if d.holder != vendor && (d.activation == none || d.activation == revoked) {
		w.take(step{name: "publish", try: publish}, d)
		w.take(step{name: "activate", try: activate}, d)
	}
	if !d.independent || d.activation != good {
		return ""
	}
	for _, c := range d.identities {
		batch, ok := w.smallBatch(c)
		if !ok || c.index > d.activated {
			continue
		}
		if !w.take(step{name: "publish", try: publish}, d) {
			return ""
		}
		b := ledger.BulkRevocation{Scope: ledger.ScopeBatch, Target: []byte(batch.id), From: c.index}
		b.Reason = ledger.Cessation
		if w.operate(ledger.OpBulkRevocation, b, w.Governors(w.t)...) == 0 {
			return ""
		}
		what := w.bulkRevoked(batch, c.index, quorum)
		for _, attack := range slices.Repeat(attacks(), 2) {
			w.take(attack, d)
		}
		suspendForAMoment(w, d)
		return what
	}
	return ""
}

func revokeCA(w *world, d *device) string {
	if !d.hasLifecycle() {
		return ""
	}
	key := sourceOf("CA", ledger.Sum(w.ca.RawSubjectPublicKeyInfo))
	what := w.bulkRevoke(vendor, ledger.ScopeCA, key, pick(w, d.identities...).index)
	w.newCA()
	return what
}

// revokeVendor also suspends the vendor, which its DID must show. The members then let it work again with new keys.
func revokeVendor(w *world, d *device) string {
	if !d.hasLifecycle() {
		return ""
	}
	id := w.id(vendor)
	from := pick(w, d.claimed, pick(w, d.identities...).index)
	what := w.bulkRevoke(vendor, ledger.ScopeOrganisation, source{"organisation", string(id[:])}, from)
	if what == "" {
		return ""
	}
	if got, _ := w.resolve(w.Nodes[0], "org:"+vendor); got != "suspended" {
		w.fail(d, "after its bulk revocation, the vendor's DID is %s", got)
	}
	w.vote(ledger.OpOrganisationChange, ledger.OrganisationChange{Organisation: id, State: new(ledger.OrgActive)})
	w.newKey(vendor, "line")
	w.newCA()
	return what
}

// rotateServiceKey gives op-one a new service key. The old key stays valid, unless it was stolen.
func (w *world) rotateServiceKey(stolen bool) {
	old := sourceOf("key", w.Signer(w.t, "op-one", "service.key").KeyID())
	if stolen {
		w.bulkRevoke("op-one", ledger.ScopeLineKey, old, pick(w, w.certificates...).index)
	} else {
		w.replacedKeys = append(w.replacedKeys, old)
	}
	w.newKey("op-one", "service")
	for _, d := range w.devices {
		d.story = append(d.story, "op-one changes its service key")
	}
}
