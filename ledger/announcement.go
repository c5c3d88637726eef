package ledger

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
)

// AnnouncementContext is the domain separation prefix for the signature on an [Announcement].
const AnnouncementContext = "quorate/address/1\n"

// These are the limits of a list of announcements.
const (
	MaxAnnouncements     = 3 * MaxMembers // items: the members, those of a next member set, and former ones
	MaxAnnouncementBytes = 64 << 10       // bytes of the encoded list
)

// An Announcement is a member's signed statement of where it listens for the other members and for clients. It is never
// on the log.
type Announcement struct {
	_       struct{} `cbor:",toarray"`
	Member  string
	Address string // host:port; see CheckPeerAddress
	URL     string // for clients, or empty; see CheckClientURL
	Time    Millis // a later announcement replaces an earlier one
	// Signature is made by the member's TLS key. It has the same form as a transaction's.
	Signature []byte
}

// signed returns the bytes that the signature covers. They include the channel id, which is not transmitted.
func (a *Announcement) signed(channel Hash) []byte {
	return append([]byte(AnnouncementContext), Encode([]any{channel, a.Member, a.Address, a.URL, a.Time})...)
}

// Sign sets a.Signature for the channel with the given id.
func (a *Announcement) Sign(channel Hash, by Signer) (err error) {
	if a.Signature, err = by.SignCOSE(a.signed(channel)); err != nil {
		return fmt.Errorf("signing the address of %s: %w", a.Member, err)
	}
	return nil
}

// VerifiedBy reports whether the key with the DER SubjectPublicKeyInfo spki signed a for the channel.
func (a *Announcement) VerifiedBy(channel Hash, spki []byte) bool {
	return profile.VerifySPKI(spki, a.signed(channel), a.Signature)
}

// Postdated reports whether a is dated more than MaxTimeAhead after now.
func (a *Announcement) Postdated(now Millis) bool { return a.Time > now+MaxTimeAhead }

// Check checks the form of the member's name, the address and the URL.
func (a *Announcement) Check() error {
	if !ValidName(a.Member) {
		return fmt.Errorf("%.40q is not a valid member name", a.Member)
	}
	if a.URL == "" {
		return CheckPeerAddress(a.Address)
	}
	return errors.Join(CheckPeerAddress(a.Address), CheckClientURL(a.URL))
}

// CheckClientURL checks that a URL is http:// or https://, followed by an address that [CheckPeerAddress] accepts. So
// it has no user name, password, path or query, with which a member could aim a client's requests at another service.
func CheckClientURL(text string) error {
	scheme, address, _ := strings.Cut(text, "://")
	if scheme != "http" && scheme != "https" {
		return fmt.Errorf("%.300q does not begin with http:// or https://", text)
	}
	return CheckPeerAddress(address)
}

var hostForm = regexp.MustCompile(`^[A-Za-z0-9._-]{1,253}$`)

// CheckPeerAddress checks that another machine could dial an address. It must have the form host:port, with a DNS name
// or a unicast IP address without a zone, and a port from 1 to 65535.
func CheckPeerAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%.300q does not have the form HOST:PORT", address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || len(port) > len("65535") {
		return fmt.Errorf("%.300q does not have a port from 1 to 65535", address)
	}
	dialable := hostForm.MatchString(host)
	if ip, err := netip.ParseAddr(host); err == nil {
		dialable = ip.Zone() == "" && !ip.Unmap().IsUnspecified() && !ip.IsMulticast()
	}
	if !dialable {
		return fmt.Errorf("%.300q does not have a host that other members can dial", address)
	}
	return nil
}

// EncodeAnnouncements encodes a list of announcements, which must be sorted by member.
func EncodeAnnouncements(list []Announcement) []byte {
	return Encode(append([]Announcement{}, list...))
}

// ParseAnnouncements decodes a list that has at most one announcement for each member, sorted by name. It does not
// verify the signatures.
func ParseAnnouncements(raw []byte) ([]Announcement, error) {
	if len(raw) > MaxAnnouncementBytes {
		return nil, fmt.Errorf("the announcements have %d bytes, but the limit is %d", len(raw), MaxAnnouncementBytes)
	}
	var list []Announcement
	if err := Decode(raw, &list); err != nil {
		return nil, fmt.Errorf("decoding announcements: %w", err)
	}
	if len(list) > MaxAnnouncements {
		return nil, fmt.Errorf("there are %d announcements, but the limit is %d", len(list), MaxAnnouncements)
	}
	for i, a := range list {
		if err := a.Check(); err != nil {
			return nil, err
		}
		if i > 0 && list[i-1].Member >= a.Member {
			return nil, fmt.Errorf("the announcement of %s is repeated or out of order", a.Member)
		}
	}
	return list, nil
}
