package reason

// Refusals of what a service key signs, and of operator certificates.
const (
	RightMissing        Code = 280
	ServiceKeyRevoked   Code = 281
	ActivationRevoked   Code = 282
	ActivationSuspended Code = 283
	NotTheIssuer        Code = 284
	NotTheDevice        Code = 285
	IdentitySuspended   Code = 286
	ForeignDevice       Code = 287

	ActivationIndependent Code = 294
)

var operators = []Reason{
	{RightMissing, "right-missing", "The service key lacks the right for this operation. See quorate service-key list."},
	{ServiceKeyRevoked, "service-key-revoked", "The service key is revoked. The organisation's admins can register a new one."},
	{ActivationRevoked, "activation-revoked", "The operator's admins or the consortium revoked the operator's activation of this device."},
	{ActivationSuspended, "activation-suspended", "The operator's activation of this device is suspended."},
	{NotTheIssuer, "not-the-issuer", "An operator certificate must be submitted by a service key of the operator that registered the CA."},
	{NotTheDevice, "not-the-device", "The subject's serialNumber must be the device's serial, and must be absent if the certificate is not for a device."},
	{IdentitySuspended, "identity-suspended", "The device or its activation is suspended. Resume that, and its operator certificates resume with it."},
	{ForeignDevice, "foreign-device", "The device's vendor took no part in its publication, so it cannot be transferred or rekeyed. Its next operator enrols it again."},
	{ActivationIndependent, "activation-independent", "The operator activated this device independently of its vendor. The operator's admins must sign too, or first end the activation."},
}
