package persons

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

// WebhookPath starts the admin routes of the webhook.
const WebhookPath = "/admin/webhook/"

// A WebhookRotation asks for a new secret.
type WebhookRotation struct {
	Overlap uint32 `json:"overlap"` // for how many seconds the earlier secrets still sign
}

// A WebhookSecret verifies the webhook's events and the call-outs.
type WebhookSecret struct {
	Secret string `json:"secret"`
}

// mountWebhook sets c.Callouts and c.Webhook, and adds their admin routes.
func (c *Component) mountWebhook(ctx context.Context, env *component.Env, url string) (err error) {
	c.Callouts, err = callout.New(ctx, callout.Config{
		DB:      env.DB,
		Secrets: env.Secrets,
		Metrics: env.Metrics,
		Now:     env.Now,
	})
	if err != nil {
		return err
	}
	if c.Webhook, err = c.Callouts.Webhook(url); err != nil {
		return input.Usage(err)
	}
	if c.Webhook != nil {
		env.Go(func(ctx context.Context) { c.Webhook.Run(ctx, env.Logger, c.Service.ConfirmNotice) })
		env.Quotas(c.Webhook.Quotas)
	}
	admin.Add(env.Admin, Route(WebhookPath+"list", "webhook.list", "List the events that wait for the webhook.", false),
		func(ctx context.Context, r admin.PageRequest) (admin.Page[callout.Delivery], error) {
			list, err := c.Callouts.Deliveries(ctx, r.After, r.Size())
			if err != nil {
				return admin.Page[callout.Delivery]{}, err
			}
			return admin.NewPage(r, list, func(d callout.Delivery) string { return d.ID }), nil
		})
	admin.Add(env.Admin, admin.Route{
		Pattern: "POST " + WebhookPath + "rotate",
		Role:    admin.RoleAdmins,
		Action:  "webhook.rotate",
		Summary: "Replace the secret that signs the webhook's events and the call-outs.",
		Revokes: true,
	},
		func(ctx context.Context, r WebhookRotation) (s WebhookSecret, err error) {
			admin.Target(ctx, "secret:webhook", fmt.Sprintf("overlap=%ds", r.Overlap))
			s.Secret, err = c.Callouts.Rotate(ctx, time.Duration(r.Overlap)*time.Second)
			return s, err
		})
	return nil
}
