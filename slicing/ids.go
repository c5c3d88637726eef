package slicing

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// A PLMN identifies a mobile network as MCC-MNC, such as "001-01". The MNC has two or three digits, and "234-15" is not
// the same as "234-015" (3GPP TS 23.003 clause 2.2).
type PLMN string

// ParsePLMN checks the form of a PLMN.
func ParsePLMN(text string) (PLMN, error) {
	mcc, mnc, _ := strings.Cut(text, "-")
	if len(mcc) != 3 || len(mnc) < 2 || len(mnc) > 3 || !digits(mcc) || !digits(mnc) {
		return "", fmt.Errorf("%.20q is not a PLMN such as 001-01", text)
	}
	return PLMN(text), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *PLMN) UnmarshalText(text []byte) (err error) {
	*p, err = ParsePLMN(string(text))
	return err
}

// Network returns the form in which DNS names and the ledger know a valid PLMN.
func (p PLMN) Network() Network {
	if len(p) == len("001-01") {
		return Network(p[:4] + "0" + p[4:])
	}
	return Network(p)
}

// A Network is a PLMN whose MNC is padded to three digits, such as "001-001". A DNS name does not say more than that.
type Network string

// Domain returns the network's home domain (3GPP TS 23.003 clause 28.2).
func (n Network) Domain() string {
	return fmt.Sprintf("5gc.mnc%s.mcc%s.3gppnetwork.org", n[4:], n[:3])
}

// NetworkOf returns the network that a host name below mncMNC.mccMCC.3gppnetwork.org belongs to, or "".
// A name with a second MNC or MCC belongs to none, because some software reads the first one.
func NetworkOf(host string) Network {
	rest, ok := strings.CutSuffix(strings.TrimSuffix(strings.ToLower(host), "."), ".3gppnetwork.org")
	rest = strings.TrimSuffix(rest, ".pub")
	start := len(rest) - len("mnc001.mcc001")
	if !ok || start < 0 || start > 0 && rest[start-1] != '.' || strings.ContainsFunc(rest, notInHostName) {
		return ""
	}
	for label := range strings.SplitSeq(rest[:start], ".") {
		if len(label) > 3 && (label[:3] == "mnc" || label[:3] == "mcc") && digits(label[3:4]) {
			return ""
		}
	}
	id := rest[start:]
	if id[:3] != "mnc" || id[6:10] != ".mcc" || !digits(id[3:6]) || !digits(id[10:]) {
		return ""
	}
	return Network(id[10:] + "-" + id[3:6])
}

func notInHostName(r rune) bool {
	return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-' && r != '.'
}

func digits(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return r < '0' || r > '9' })
}

// A Slice is an S-NSSAI in the text form of 3GPP TS 29.571 clause 5.4.4.2: the SST, and optionally "-" and an SD of six
// hexadecimal digits in lower case. A slice without an SD is a slice of its own, and not a wildcard.
type Slice string

// ParseSlice returns the canonical form of an S-NSSAI such as "1" or "1-00000A". The SD FFFFFF means that there is none
// (3GPP TS 23.003 clause 28.4.2).
func ParseSlice(text string) (Slice, error) {
	sst, sd, hasSD := strings.Cut(strings.ToLower(text), "-")
	n, err := strconv.ParseUint(sst, 10, 8)
	if err != nil || hasSD && (len(sd) != 6 || strings.Trim(sd, "0123456789abcdef") != "") {
		return "", fmt.Errorf("%.20q is not an S-NSSAI such as 1 or 1-00000a", text)
	}
	sst = strconv.FormatUint(n, 10)
	if !hasSD || sd == "ffffff" {
		return Slice(sst), nil
	}
	return Slice(sst + "-" + sd), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Slice) UnmarshalText(text []byte) (err error) {
	*s, err = ParseSlice(string(text))
	return err
}

// An ID identifies a link. It is the salted commitment to the link's terms.
type ID [32]byte

func (id ID) String() string { return hex.EncodeToString(id[:]) }

// Short returns the first twelve digits of the id, which commands accept in its place.
func (id ID) Short() string { return id.String()[:12] }

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(text []byte) error {
	raw, err := hex.DecodeString(string(text))
	if err != nil || len(raw) != len(id) {
		return fmt.Errorf("%.70q is not a link id of 64 hexadecimal digits", text)
	}
	*id = ID(raw)
	return nil
}
