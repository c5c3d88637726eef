package reason

// Errors of the web console and its index. They are never on the log.
const (
	ConsoleOff       Code = 1400
	IndexUnavailable Code = 1401
	BadFilter        Code = 1402
	BadSearch        Code = 1403
	SearchPrivateKey Code = 1404
)

var consoles = []Reason{
	{ConsoleOff, "console-off", "This node's console is turned off. Use another node, or remove no_console from this node's configuration."},
	{IndexUnavailable, "index-unavailable", "The console's index is not available yet. Try again in a moment."},
	{BadFilter, "bad-filter", "A filter of the list has an invalid value."},
	{BadSearch, "bad-search", "The search text is not a serial, DNS name, DID, log index or certificate."},
	{SearchPrivateKey, "search-private-key", "The search text contains a private key. Paste only the certificate."},
}
