package reason

// Refusals by a gateway. They are never on the log.
const (
	PeerNoCertificate      Code = 950
	PeerNotPublished       Code = 951
	PeerRevoked            Code = 952
	PeerSuspended          Code = 953
	PeerOutsideValidity    Code = 954
	PeerNotAllowed         Code = 955
	PeerDeactivated        Code = 956
	TrustStoreNotCA        Code = 960
	TrustStoreUnregistered Code = 961
	PeerHandshakeFailed    Code = 962
	PeerConnectionLimit    Code = 963
	BackendUnreachable     Code = 964
	ProxyNotAuthenticated  Code = 965
	PeerLookupFailed       Code = 966
	PeerLookupLimit        Code = 967
)

var gateways = []Reason{
	{PeerNoCertificate, "peer-no-certificate", "The proxy did not pass exactly one readable client certificate."},
	{PeerNotPublished, "peer-not-published", "The peer's certificate is not on the ledger."},
	{PeerRevoked, "peer-revoked", "The peer's certificate, or its device's identity, is revoked."},
	{PeerSuspended, "peer-suspended", "The peer's certificate, or its device's identity, is suspended."},
	{PeerOutsideValidity, "peer-outside-validity", "The peer's certificate has expired or is not valid yet."},
	{PeerNotAllowed, "peer-not-allowed", "No rule of the gateway admits the peer."},
	{PeerDeactivated, "peer-deactivated", "The holder's activation of the device is suspended or revoked."},
	{TrustStoreNotCA, "trust-store-not-ca", "Only CA certificates belong in a trust store, because nothing there is checked for revocation. Use forward auth for self-issued certificates."},
	{TrustStoreUnregistered, "trust-store-unregistered", "The first certificate of the chain is not a CA that is registered on the ledger."},
	{PeerHandshakeFailed, "peer-handshake-failed", "The peer did not complete a TLS handshake with a client certificate in time."},
	{PeerConnectionLimit, "peer-connection-limit", "The device opened more connections than the gateway allows, so the gateway closed its oldest one."},
	{BackendUnreachable, "backend-unreachable", "The gateway admitted the peer, but could not connect to the service behind it."},
	{ProxyNotAuthenticated, "proxy-not-authenticated", "The forward-auth request did not come from an authenticated proxy."},
	{PeerLookupFailed, "peer-lookup-failed", "A light gateway could not get verified records of the peer's certificate from any node."},
	{PeerLookupLimit, "peer-lookup-limit", "A light gateway has reached its limit on lookups of certificates that it does not know yet."},
}
