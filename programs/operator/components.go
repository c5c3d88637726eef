package operator

import (
	"context"
	"errors"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/enroll/est"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/credentials"
	"github.com/quorate-pki/quorate/programs/operator/matching"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/programs/operator/signin"
	"github.com/quorate-pki/quorate/reason"
)

type namedComponent struct {
	name  string // its key under "components" and "disabled" in the configuration
	mount component.Mount
	needs []string // the checks that /readyz/NAME runs, besides the component's own
}

// components returns the parts of a service. A new one is one package and one line in this table. Only the methods of
// ca can use the CAs' keys.
func components(ca *issuingCAs) []namedComponent {
	subscribers := new(persons.Component)
	login := new(signin.Component)
	issuing := []string{"ledger", "quorum", "database", "issuers", "ca_signer", "service_key", "service_signer"}
	identity := []string{"ledger", "database", "persons"}
	return []namedComponent{
		{"certificates", ca.mountCertificates, nil},
		{"crl", ca.mountCRLs, nil},
		{"ocsp", ca.mountOCSP, []string{"ledger"}},
		{"responders", ca.mountResponders, nil},
		{"acme", ca.mountACME, issuing},
		{"cmp", ca.mountCMP, issuing},
		{"est", mountEST, issuing},
		{"scep", ca.mountSCEP, issuing},
		{StepComponent, ca.mountStep, issuing},
		{"persons", subscribers.Mount, identity},
		{"match", matching.Mount(subscribers), identity},
		{signin.Name, signin.Mount(subscribers, login), identity},
		{"credentials", credentials.Mount(subscribers, login), identity},
	}
}

func componentNames() (names []string) {
	for _, c := range components(nil) {
		names = append(names, c.name)
	}
	return names
}

func (c *issuingCAs) mountACME(ctx context.Context, env *component.Env) error {
	server, err := acme.New(ctx, acme.Config{
		Issuer:      env.Issuer,
		Credentials: env.Credentials,
		DB:          env.DB,
		Secrets:     env.Secrets,
		BaseURL:     env.URL,
		OtherHosts:  c.cfg.ExtraHosts,
		Trail:       env.Trail,
		Network:     acme.Network{Policy: env.Outbound, Pauses: []time.Duration{time.Second / 2, 2 * time.Second}},
		Logger:      env.Logger,
		Now:         env.Now,
	})
	if err != nil {
		return err
	}
	env.HTTPS.Handle("/acme/", server)
	env.HTTPS.Handle(acme.LegacyPrefix, server)
	mountAccounts(env, server)
	admin.Add(env.Admin, admin.Route{Pattern: "POST /admin/acme/tokens", Role: admin.RoleCA, Action: "acme-token.issue",
		Summary: "Issue a token with which a network function proves its instance id."},
		retryable(func(ctx context.Context, r acme.TokenRequest) (acme.Token, error) {
			token, err := server.NewToken(ctx, r)
			if err != nil {
				return acme.Token{}, err
			}
			admin.Target(ctx, "nf:"+r.NFInstanceID)
			return token, nil
		}))
	env.ReplaceKeys["acme"] = server.ReplaceTokenKey
	env.Go(server.Run)
	return nil
}

// retryable makes an admin function tell its client to retry while the ledger or the database is unavailable.
func retryable[In, Out any](do func(context.Context, In) (Out, error)) func(context.Context, In) (Out, error) {
	return func(ctx context.Context, in In) (Out, error) {
		out, err := do(ctx, in)
		if errors.Is(err, enroll.ErrUnavailable) || errors.Is(err, enroll.ErrPending) {
			err = reason.New(reason.LedgerUnavailable, "%v", err)
		}
		return out, err
	}
}

func (c *issuingCAs) mountCMP(_ context.Context, env *component.Env) error {
	signer := &ownCertificate{
		purpose: "CMP",
		sign:    signCMPSigner,
		certify: (*authority.Authority).SignCMPSigner,
		issuers: c.Set,
		now:     env.Now,
		log:     env.Logger,
	}
	_, _ = signer.get() // Signing now keeps the first stranger from causing it. The listener reports the same failures.
	handler, err := cmp.NewHandler(cmp.Config{
		Issuer: env.Issuer,
		Signer: signer.keyAndChain,
		CRL:    ownCRLs(c.env.HTTP),
		Logger: env.Logger,
		Now:    env.Now,
	})
	if err != nil {
		return err
	}
	for _, path := range []string{cmp.Path, cmp.Path + "/"} {
		env.HTTP.Handle(path, handler)
		env.HTTPS.Handle(path, handler)
	}
	return nil
}

func mountEST(_ context.Context, env *component.Env) error {
	handler, err := est.NewHandler(est.Config{Issuer: env.Issuer, Logger: env.Logger, Now: env.Now})
	if err != nil {
		return err
	}
	env.HTTPS.Handle(est.Path+"/", handler)
	return nil
}
