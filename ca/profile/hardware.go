package profile

import (
	"github.com/quorate-pki/quorate/reason"
)

// SANOther is otherName. The only form that profiles allow is hardwareModuleName.
const SANOther SANKind = 0

// oidHardwareModule is id-on-hardwareModuleName (RFC 4108 section 5).
const oidHardwareModule OID = "\x2b\x06\x01\x05\x05\x07\x08\x04" // 1.3.6.1.5.5.7.8.4

// hardwareModule reads a hardwareModuleName: OtherName { id-on-hardwareModuleName, [0] SEQUENCE { hwType OBJECT
// IDENTIFIER, hwSerialNum OCTET STRING } }.
func (n otherName) hardwareModule() (hwType OID, serial []byte, err *reason.Error) {
	if n.tag != tagConstructed|byte(SANOther) {
		return "", nil, reason.New(reason.HardwareModule, "an otherName that is not constructed")
	}
	d := &der{rest: n.content}
	kind := d.oid()
	if d.err == nil && kind != oidHardwareModule {
		return "", nil, reason.New(reason.HardwareModule, "an otherName of type %s", kind)
	}
	value := d.inside(tagConstructed)
	module := value.inside(tagSequence)
	hwType = module.oid()
	serial = module.take(tagOctetString)
	module.close(value)
	value.close(d)
	d.end()
	if d.err != nil {
		return "", nil, reason.New(reason.HardwareModule, "%v", d.err)
	}
	return hwType, serial, nil
}

// HardwareType returns the hwType of the certificate's hardwareModuleName, or false if it has none. It also returns
// false for a CA-issued certificate, because the ledger does not validate that name there.
func (c *Certificate) HardwareType() (OID, bool) {
	if c.issued {
		return "", false
	}
	for _, n := range c.otherNames {
		if n.kind != SANOther {
			continue
		}
		if hwType, _, err := n.hardwareModule(); err == nil {
			return hwType, true
		}
	}
	return "", false
}

// hardware allows at most one otherName, which must be a hardwareModuleName with the device serial. Ownership is
// checked on the device serial, so the certificate must not carry a different one.
func (p *Profile) hardware(c *Certificate) *reason.Error {
	seen := false
	for _, n := range c.otherNames {
		if n.kind != SANOther {
			continue
		}
		_, serial, err := n.hardwareModule()
		switch {
		case err != nil:
			return err
		case seen:
			return reason.New(reason.HardwareModule, "two hardwareModuleNames")
		case string(serial) != c.DeviceSerial:
			return reason.New(reason.HardwareModule, "the serial %q differs from the device serial", serial)
		}
		seen = true
	}
	return nil
}
