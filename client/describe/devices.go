package describe

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
)

func publish(op *ledger.Publish) *Description {
	x := offerable("publish a certificate").publication(op.Certificate, op.Profile, op.CA)
	if op.Commitment != nil {
		x.add("commitment", "%x", *op.Commitment)
	}
	if op.Attested {
		x.add("attests", "that the certificate's key signed a certificate request")
	}
	return x.plural(ledger.Hash{}, counted("publish %s certificates"))
}

func (n Names) statusChange(op *ledger.StatusChange) *Description {
	name := n.DeviceName(op.Target)
	x := offerable("%s %s %x", op.Action, op.Scope, op.Target)
	switch op.Scope {
	case ledger.ScopeCertificate:
		x = offerable("%s the certificate of %s at log index %d", op.Action, name, *op.LogIndex)
		x.plural(op.Target, counted("%[2]s %[1]s certificates", op.Action))
	case ledger.ScopeKey:
		x = offerable("%s all certificates of %s", op.Action, name)
		x.plural(op.Target, counted("%[2]s all certificates of %[1]s devices", op.Action))
	case ledger.ScopeCustody:
		x = offerable("%s the activation of %s", op.Action, name)
		x.plural(op.Target, counted("%[2]s the activations of %[1]s devices", op.Action))
	}
	if op.Action == ledger.Revoke {
		x.add("reason", "%s", ledger.ReasonName(op.Reason))
	}
	if Blocklists(op) {
		x.add("effect", "every certificate of the key is revoked, and the key is blocklisted")
		if device := lookUp(n.Device, op.Target); device != nil && device.Status == ledger.Revoked {
			x.add("warning", "this key is already revoked or replaced; a newer key of the device is not affected")
		}
	}
	if op.Invalidity != nil {
		x.add("invalid since", "%s", timestamp(op.Invalidity.Time()))
	}
	if op.Previous != nil {
		x.add("only after", "the status change at log index %d", *op.Previous)
	}
	return n.device(x, op.Target, nil)
}

func (n Names) advanceStatus(op *ledger.AdvanceStatus) *Description {
	x := offerable("%s the unpublished key %x in advance", op.Action, op.Target)
	many := counted("%[2]s %[1]s unpublished keys in advance", op.Action)
	if op.Scope == ledger.ScopeCertificate {
		x = offerable("%s the unpublished certificate with TBS hash %x in advance", op.Action, op.Target)
		many = counted("%[2]s %[1]s unpublished certificates in advance", op.Action)
	}
	x.add("organisation", "%s", n.orgName(op.Owner)).add("reason", "%s", ledger.ReasonName(op.Reason))
	if op.Action == ledger.Revoke && op.Scope == ledger.ScopeKey {
		x.add("effect", "the key never returns, but its serial stays free for another key")
	}
	if op.Invalidity != nil {
		x.add("invalid since", "%s", timestamp(op.Invalidity.Time()))
	}
	if l := op.Listing; l != nil {
		x.add("listed by", "the CRLs of the CA with key %x", l.CAKey)
		x.add("listed as", "serial number %x", l.Serial)
		x.add("valid", "until %s", timestamp(l.NotAfter.Time()))
	}
	return x.plural(op.Target, many)
}

func (n Names) keepStopped(op *ledger.KeepStopped) *Description {
	x := offerable("keep %s stopped", n.DeviceName(op.Target))
	x.add("effect", "no earlier offer or approval of a rework brings it back")
	x.plural(op.Target, counted("keep %s devices stopped"))
	return n.device(x, op.Target, nil)
}

// Blocklists reports whether a change blocklists the certificate's key permanently.
func Blocklists(c *ledger.StatusChange) bool {
	return c.Action == ledger.Revoke &&
		(c.Scope == ledger.ScopeKey || c.Scope == ledger.ScopeCertificate && c.Reason == ledger.KeyCompromise)
}

func (n Names) rekey(op *ledger.Rekey) *Description {
	x := n.device(offerable("replace the key of %s", n.DeviceName(op.Target)), op.Target, op.Evidence)
	if op.Rework != nil {
		x.add("authorised by", "the approval of a rework batch")
	}
	return x.publication(op.Certificate, op.Profile, op.CA).plural(op.Target, counted("replace the keys of %s devices"))
}

func (n Names) transfer(op *ledger.Transfer) *Description {
	to := n.orgName(op.To)
	x := n.device(offerable("transfer %s to %s", n.DeviceName(op.Target), to), op.Target, op.Evidence)
	return x.plural(op.Target, func(count, holders string) *Description {
		if holders == "" {
			return summary("transfer %s devices to %s", count, to)
		}
		return summary("transfer %s devices from %s to %s", count, holders, to)
	})
}

func (n Names) activate(op *ledger.Activate) *Description {
	x := offerable("activate %s", n.DeviceName(op.Target))
	many := counted("activate %s devices")
	if op.Independent {
		x = offerable("activate %s independently of its vendor", n.DeviceName(op.Target))
		many = counted("activate %s devices independently of their vendor")
	}
	return n.device(x, op.Target, op.Attested).plural(op.Target, many)
}

func (n Names) retire(op *ledger.Retire) *Description {
	x := n.device(offerable("retire %s permanently", n.DeviceName(op.Target)), op.Target, op.Evidence)
	return x.plural(op.Target, counted("retire %s devices permanently"))
}

func (n Names) returnDevice(op *ledger.Return) *Description {
	x := n.device(offerable("return %s to its owner", n.DeviceName(op.Target)), op.Target, op.Evidence)
	return x.plural(op.Target, counted("return %s devices to their owners"))
}

func (n Names) manifest(op *ledger.Manifest) *Description {
	x := offerable("upload the following certificates as part of batch %s", op.Batch())
	return x.add("signed by", "%s", n.keyName(op.LineKey))
}

func (n Names) rework(op *ledger.Rework) *Description {
	x := offerable("let batch %s replace the keys of existing devices, which ends their activations", op.Batch())
	x.add("signed by", "%s", n.keyName(op.LineKey))
	x.add("contents", "%x (compare with quorate batch check)", op.Root)
	return x.add("covers", "devices that have not changed since log index %d", op.Before)
}

func (n Names) foreign(op *ledger.Foreign) *Description {
	x := summary("publish device %s without its vendor", op.Name())
	x.add("operator", "%s", n.orgName(op.Operator))
	x.add("profile", "%s", input.ProfileName(op.Profile))
	x.add("key", "%x", ledger.Sum(op.SPKI))
	x.add("certificate", "SHA-256 %x", op.Certificate)
	return x.add("issued by", "the CA certificate with SHA-256 %x", op.CA)
}

func (n Names) issue(op *ledger.Issue) *Description {
	x := summary("publish an operator certificate").publication(op.Certificate, ledger.OperatorProfile, &op.CA)
	if op.Device != nil {
		x.add("device", "%s", n.DeviceName(*op.Device))
	}
	return x.add("evidence", "SHA-256 %x", op.Evidence)
}

func (n Names) importDevice(op *ledger.Import) *Description {
	x := summary("import a device from the main channel for %s", n.orgName(op.Organisation))
	if len(op.Receipt) == 0 {
		x = summary("remove a device that %s imported", n.orgName(op.Organisation))
	}
	return x.deviceCertificate(op.Certificate)
}

// device adds the details of the device that an operation acts on.
func (n Names) device(x *Description, key ledger.Hash, evidence *ledger.Hash) *Description {
	if device := lookUp(n.Device, key); device != nil {
		x.add("key", "%x", key)
		x.add("owner", "%s", n.orgName(device.Owner))
		x.add("holder", "%s", n.orgName(device.Holder))
	}
	if evidence != nil {
		x.add("evidence", "SHA-256 %x", *evidence)
	}
	return x
}

// publication adds the details of a device certificate that an operation publishes.
func (x *Description) publication(der []byte, profileID uint64, ca *ledger.Hash) *Description {
	x.deviceCertificate(der).add("profile", "%s", input.ProfileName(profileID))
	if ca != nil {
		x.add("endorsed by", "the CA certificate with SHA-256 %x", *ca)
	}
	return x
}

func (x *Description) deviceCertificate(der []byte) *Description {
	if cert, err := profile.Read(der); err != nil {
		x.fail(err)
	} else {
		x.certificate(cert)
	}
	return x.add("certificate", "SHA-256 %x", ledger.Sum(der))
}

func (x *Description) certificate(cert *profile.Certificate) {
	var subject pkix.RDNSequence
	if _, err := asn1.Unmarshal(cert.Subject, &subject); err != nil {
		x.add("subject", "DER %x", cert.Subject)
	} else {
		x.add("subject", "%s", subject)
	}
	for _, name := range slices.Concat(cert.DNSNames, cert.OtherHosts()) {
		x.add("DNS name", "%s", name)
	}
	x.add("valid", "%s to %s", timestamp(time.Unix(cert.NotBefore, 0)), timestamp(time.Unix(cert.NotAfter, 0)))
	x.add("certified key", "%x", ledger.Sum(cert.SPKI))
}
