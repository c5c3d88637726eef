package reason

// Refusals that concern an operator's own systems: its SIM platform, its entitlement server and its webhook.
const (
	CalloutFailed     Code = 1720
	BadOperatorToken  Code = 1721
	BadOnboardingLink Code = 1722
	WebhookQueueFull  Code = 1723
)

var phones = []Reason{
	{CalloutFailed, "callout-failed", "The operator's SIM platform or entitlement server gave no usable answer in time."},
	{BadOperatorToken, "bad-operator-token", "The operator token is unknown, expired or used, or belongs to another app."},
	{BadOnboardingLink, "bad-onboarding-link", "A link gives only a first key, for ten minutes, in one browser."},
	{WebhookQueueFull, "webhook-queue-full", "Too many events wait for the operator's webhook. Check it with quorate webhook list."},
}
