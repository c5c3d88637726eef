package reason

// Refusals by an operator's OpenID Connect provider. They are never on the log.
const (
	LoginNotPending   Code = 860
	LoginExpired      Code = 861
	WrongMatchingCode Code = 862
	WrongPerson       Code = 863
	WrongBrowser      Code = 864
	LoginFlood        Code = 865
	LoginEnded        Code = 866
	BadApp            Code = 867
	UntrustedOperator Code = 868
	HomeUnavailable   Code = 869
	AddressFlood      Code = 875
	AppUnproved       Code = 876
	NotAdmitted       Code = 879
)

// Refusals of an app's OAuth requests. They accompany the standard's error.
const (
	BadOAuthRequest    Code = 886
	BadAppCredentials  Code = 887
	BadGrant           Code = 888
	RefreshTokenReused Code = 889
	ApprovalRequired   Code = 890
	LoginDenied        Code = 891
	LoginTooWeak       Code = 892
	BadLogout          Code = 893
)

var logins = []Reason{
	{LoginNotPending, "login-not-pending", "The login request is unknown or has been answered already."},
	{LoginExpired, "login-expired", "The login request has expired. Start the login again."},
	{WrongMatchingCode, "wrong-matching-code", "The code differs from the one in the browser, so the login was cancelled."},
	{WrongPerson, "wrong-person", "The login request was sent to another person."},
	{WrongBrowser, "wrong-browser", "Only the browser that began a login can continue it."},
	{LoginFlood, "login-flood", "The phone number has too many unapproved login requests. Wait ten minutes, or use a QR code or passkey."},
	{LoginEnded, "login-ended", "The login has expired, or its consent, key or person is no longer valid."},
	{BadApp, "bad-app", "The app's name, redirect URIs or keys are not acceptable."},
	{UntrustedOperator, "untrusted-operator", "The ledger does not support a message from another operator."},
	{HomeUnavailable, "home-unavailable", "The person's home operator does not answer."},
	{AddressFlood, "address-flood", "Too many unapproved logins have come from this network address. Wait ten minutes, or use another network."},
	{BadOAuthRequest, "bad-oauth-request", "The app's request has a missing, malformed or unsupported parameter."},
	{BadAppCredentials, "bad-app-credentials", "The app is unknown, failed to authenticate, or may not make this request."},
	{BadGrant, "bad-grant", "The code or token is unknown, expired or used, or does not match the request. Start a new login."},
	{RefreshTokenReused, "refresh-token-reused", "The refresh token was already replaced, so all tokens of its login are revoked. Start a new login."},
	{ApprovalRequired, "approval-required", "The person must approve this login, but the app sent prompt=none. Repeat the request without it."},
	{LoginDenied, "login-denied", "The person did not approve the login."},
	{LoginTooWeak, "login-too-weak", "The login does not have the authentication level (acr) that the app demands."},
	{BadLogout, "bad-logout", "The logout request has an invalid ID token or an unregistered post-logout redirect URI."},
	{NotAdmitted, "not-admitted", "The app does not admit the person's operator, or requires a group that they lack."},
	{AppUnproved, "app-unproved", "The app's site does not list the app in /.well-known/quorate-app."},
}
