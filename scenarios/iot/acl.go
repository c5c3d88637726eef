package iot

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"regexp"
	"time"

	"github.com/quorate-pki/quorate/scenarios"
)

// Topics of the bridge. A client's user name, or the digest of an access control list, follows each prefix.
const (
	callsTopic   = "quorate/calls/"
	resultsTopic = "quorate/results/"
	probeTopic   = "quorate/acl/"
)

// A member is an item of the home contract's query "allowed".
type member struct {
	Home        string
	Device      scenarios.Hex
	Certificate scenarios.Hex
}

// plainName matches the names that mean nothing special in a topic or in an access control list.
var plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:-]{0,127}$`)

// userName returns the name under which the broker knows a member: its certificate's common name. Anyone can put any
// name in a self-issued certificate, so the name counts only if one of the broker's CAs issued the certificate.
func (m member) userName(authorities *x509.CertPool, now time.Time) (string, error) {
	cert, err := x509.ParseCertificate(m.Certificate)
	if err != nil {
		return "", err
	}
	options := x509.VerifyOptions{
		Roots:       authorities,
		CurrentTime: now,
		KeyUsages:   []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if _, err := cert.Verify(options); err != nil {
		return "", err
	}
	for _, name := range []string{cert.Subject.CommonName, m.Home} {
		if !plainName.MatchString(name) {
			return "", fmt.Errorf("%q cannot be part of a topic", name)
		}
	}
	return cert.Subject.CommonName, nil
}

// An acl is an access control list in the format of acl_file in mosquitto.conf(5).
type acl struct {
	text    []byte
	probe   string           // a topic that the bridge may use under this list only
	devices int              // how many members it admits
	omitted map[string]error // why it leaves out the others, by key id
}

// newACL returns the list that admits the members. Each may read its home's topics, and write below its own name.
func newACL(members []member, bridge string, authorities *x509.CertPool, now time.Time) acl {
	list := acl{omitted: map[string]error{}}
	var b bytes.Buffer
	fmt.Fprintf(&b, "# The Quorate bridge writes this file, and overwrites any change.\n\n")
	fmt.Fprintf(&b, "pattern write %s%%u\npattern read %s%%u\n", callsTopic, resultsTopic)
	for _, m := range members {
		device := fmt.Sprintf("%x", []byte(m.Device))
		user, err := m.userName(authorities, now)
		if err != nil {
			list.omitted[device] = err
			continue
		}
		if user == bridge {
			list.omitted[device] = fmt.Errorf("%q is the bridge's own name", user)
			continue
		}
		list.devices++
		fmt.Fprintf(&b, "\nuser %s\ntopic read home/%s/#\ntopic write home/%[2]s/%[1]s/#\n", user, m.Home)
	}
	list.probe = fmt.Sprintf("%s%x", probeTopic, sha256.Sum256(b.Bytes()))
	fmt.Fprintf(&b, "\nuser %s\ntopic read %s+\ntopic write %s+\ntopic readwrite %s\n",
		bridge, callsTopic, resultsTopic, list.probe)
	list.text = b.Bytes()
	return list
}
