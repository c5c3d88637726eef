package oidc

import (
	"cmp"
	"context"
	"fmt"
	"net/url"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/apps/site"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
)

// buildFoundations creates the parts that keep state and secrets, and loads the keys.
func (p *Provider) buildFoundations(ctx context.Context, issuer *url.URL) error {
	cfg := &p.cfg
	p.sessions = &sessions{db: p.reader, writer: p.writer, trail: cfg.Trail, now: cfg.Now}
	p.promptLimits = &promptLimits{db: p.reader, writer: p.writer, now: cfg.Now,
		perAddress: cmp.Or(cfg.MaxUnapproved, defaultPerAddress)}
	p.approvalLimits = &approvalLimits{now: cfg.Now}
	key, err := cfg.Secrets.Key(ctx, "oidc-target")
	if err != nil {
		return err
	}
	p.hasher = &hasher{key: key}
	p.keys = &tokenKeys{cfg: cfg, reader: p.reader, writer: p.writer}
	p.keys.checks = store.NewBatcher(p.keys.noticeReplacement)
	if err := p.keys.load(ctx); err != nil {
		return fmt.Errorf("loading the token keys: %w", err)
	}
	p.subjects = &subjects{cfg: cfg, reader: p.reader, writer: p.writer, hasher: p.hasher}
	p.peers = &peers{cfg: cfg, web: p.web, keys: p.keys}
	p.numbers = numbers.New(numbers.Config{DB: cfg.DB, Secrets: cfg.Secrets, Ledger: cfg.Ledger, Now: cfg.Now})

	p.clients = &clients{cfg: cfg, reader: p.reader}
	p.sites = site.NewChecker(site.Config{DB: cfg.DB, Ledger: cfg.Ledger, Web: cmp.Or(cfg.Sites, p.web),
		Exempt: p.clients.isExempt, Development: cfg.AcceptUncheckedApps, Now: cfg.Now})
	p.clients.sites = p.sites

	brand := cfg.Brand
	brand.Name = cfg.name()
	if p.pages, err = pages.New(brand); err != nil {
		return err
	}
	if p.passkeys, err = newRelyingParty(cfg, issuer.Hostname()); err != nil {
		return err
	}
	p.cookies = &cookies{cfg: cfg, sessions: p.sessions, hasher: p.hasher, keys: p.keys,
		secure: issuer.Scheme == "https"}
	p.responder = &responder{cfg: cfg, pages: p.pages, cookies: p.cookies}
	p.audit = &releaseLog{cfg: cfg}
	return nil
}

// buildRules creates the parts that decide about apps, logins and releases.
func (p *Provider) buildRules() {
	p.admission = &admission{cfg: &p.cfg, numbers: p.numbers, sessions: p.sessions, peers: p.peers, clients: p.clients}
	p.verifier = &numberVerifier{cfg: &p.cfg, numbers: p.numbers, hasher: p.hasher, keys: p.keys, peers: p.peers}
	p.verifier.maintained = make(chan struct{})
	p.verifier.quotas.Store(new([]daemon.Quota))
	p.notices = &logoutQueue{cfg: &p.cfg, reader: p.reader, writer: p.writer, web: p.web, sessions: p.sessions,
		hasher: p.hasher, keys: p.keys, peers: p.peers}
	p.registrar = &registrar{cfg: &p.cfg, writer: p.writer, sites: p.sites, sessions: p.sessions, clients: p.clients,
		admission: p.admission, notices: p.notices}
	p.browsers = &browsers{cfg: &p.cfg, sessions: p.sessions, hasher: p.hasher, peers: p.peers, cookies: p.cookies,
		notices: p.notices}
	p.releaser = &releaser{cfg: &p.cfg, sessions: p.sessions, hasher: p.hasher, peers: p.peers, clients: p.clients,
		audit: p.audit, admission: p.admission, verifier: p.verifier, notices: p.notices, browsers: p.browsers}
	p.approvals = &approvals{cfg: &p.cfg, sessions: p.sessions, hasher: p.hasher, subjects: p.subjects,
		clients: p.clients, approvalLimits: p.approvalLimits}
	p.prompter = &prompter{cfg: &p.cfg, writer: p.writer, sessions: p.sessions, hasher: p.hasher, clients: p.clients,
		passkeys: p.passkeys, approvals: p.approvals, promptLimits: p.promptLimits, prompts: newSIMPrompts()}
}

// buildEndpoints creates the parts that serve requests.
func (p *Provider) buildEndpoints() error {
	p.accounts = &accountPages{cfg: &p.cfg, pages: p.pages, sessions: p.sessions, passkeys: p.passkeys,
		cookies: p.cookies, responder: p.responder, notices: p.notices, browsers: p.browsers, prompter: p.prompter,
		approvalLimits: p.approvalLimits}
	p.porting = &porting{cfg: &p.cfg, writer: p.writer, pages: p.pages, numbers: p.numbers, sessions: p.sessions,
		hasher: p.hasher, keys: p.keys, peers: p.peers, passkeys: p.passkeys, cookies: p.cookies,
		responder: p.responder, audit: p.audit, verifier: p.verifier, prompter: p.prompter, accounts: p.accounts,
		approvalLimits: p.approvalLimits}
	p.signOn = &signOn{cfg: &p.cfg, pages: p.pages, sessions: p.sessions, hasher: p.hasher, subjects: p.subjects,
		peers: p.peers, clients: p.clients, cookies: p.cookies, responder: p.responder, admission: p.admission,
		browsers: p.browsers, releaser: p.releaser, approvals: p.approvals, accounts: p.accounts, porting: p.porting,
		approvalLimits: p.approvalLimits}
	p.signIn = &signInPages{cfg: &p.cfg, pages: p.pages, sessions: p.sessions, hasher: p.hasher, clients: p.clients,
		passkeys: p.passkeys, cookies: p.cookies, responder: p.responder, admission: p.admission,
		approvals: p.approvals, prompter: p.prompter, signOn: p.signOn}
	p.links = &linkPages{cfg: &p.cfg, pages: p.pages, sessions: p.sessions, hasher: p.hasher, passkeys: p.passkeys,
		cookies: p.cookies, responder: p.responder, notices: p.notices, prompter: p.prompter, signIn: p.signIn}
	p.logouts = &logouts{pages: p.pages, sessions: p.sessions, hasher: p.hasher, keys: p.keys, peers: p.peers,
		clients: p.clients, notices: p.notices, browsers: p.browsers}
	p.disclosures = &disclosures{cfg: &p.cfg, writer: p.writer, peers: p.peers, audit: p.audit}
	p.protocol = &protocol{cfg: &p.cfg, writer: p.writer, web: p.web, pages: p.pages, sessions: p.sessions,
		hasher: p.hasher, keys: p.keys, clients: p.clients, responder: p.responder, audit: p.audit,
		admission: p.admission, notices: p.notices, releaser: p.releaser, approvals: p.approvals, prompter: p.prompter,
		signOn: p.signOn}
	p.network = &camaraBackend{cfg: &p.cfg, numbers: p.numbers, sessions: p.sessions, keys: p.keys, clients: p.clients,
		audit: p.audit, releaser: p.releaser}
	return p.protocol.configure()
}
