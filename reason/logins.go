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
}
