package outbound

import (
	"context"
	"fmt"
	"time"
)

// CheckHost returns the reason why a client with this policy would not connect to a host, such as
// reason.AddressRefused. It only resolves the name. The result is advice for a person, because the name may resolve
// differently later.
func (p Policy) CheckHost(ctx context.Context, host string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	addresses, err := p.Resolver.LookupNetIP(ctx, "ip", host)
	if err != nil && p.Proxy == "" { // A proxy may resolve a name that this machine cannot.
		return fmt.Errorf("resolving the host: %w", err)
	}
	var refusal error
	for _, a := range addresses {
		err := p.check(a)
		if err == nil && p.Proxy == "" { // Dial needs only one allowed address, but a proxy may choose any.
			return nil
		}
		if err != nil && (refusal == nil || a.Unmap().Is4()) { // A server is likelier to listen on IPv4.
			refusal = err
		}
	}
	return refusal
}
