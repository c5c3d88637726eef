package esim

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/quorate-pki/quorate/internal/durable"
)

// A softCard is a transport with a card in software behind it. It implements the IoT SAFE commands that this package
// sends. It serves development and tests: anyone who can read its file has its keys. It is not safe for concurrent use.
type softCard struct {
	path     string            // empty for a card in memory
	keys     map[string][]byte // P-256 scalars by their hexadecimal ids
	isNew    bool              // the file does not exist yet
	channels [4]softChannel
}

type softChannel struct {
	open, selected bool
	signer         *ecdsa.PrivateKey // of the open signing session
	pending        []byte            // for GET RESPONSE
}

// softFile is the content of a software card's file.
type softFile struct {
	Format string            `json:"format"`
	Keys   map[string][]byte `json:"keys"`
}

const softFormat = "quorate software eSIM"

// newSoftCard returns an empty card in memory.
func newSoftCard() *softCard { return &softCard{keys: map[string][]byte{}} }

// openSoftCard reads a card's file. With create, a missing file is an empty card, which is written with its first key.
func openSoftCard(path string, create bool) (*softCard, error) {
	c := newSoftCard()
	c.path = path
	f, err := os.Open(path)
	if create && errors.Is(err, os.ErrNotExist) {
		c.isNew = true
		return c, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var content softFile
	if json.NewDecoder(io.LimitReader(f, 1<<20)).Decode(&content) != nil || content.Format != softFormat {
		return nil, fmt.Errorf("%s is not a software card", path)
	}
	maps.Copy(c.keys, content.Keys)
	return c, nil
}

// save replaces the card's file in one step. The file has mode 0600.
func (c *softCard) save(keys map[string][]byte) error {
	if c.path == "" {
		return nil
	}
	content, err := json.Marshal(softFile{softFormat, keys})
	if err != nil {
		return err
	}
	if c.isNew { // This fails if another process has created the card meanwhile, so that its key survives.
		return durable.Create(c.path, content, 0o600)
	}
	return durable.Write(c.path, 0o600, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

// Close resets the card, as a loss of power does. The keys remain.
func (c *softCard) Close() error {
	clear(c.channels[:])
	return nil
}

// Transmit implements transport. It fails only if a new key cannot be saved.
func (c *softCard) Transmit(apdu []byte) ([]byte, error) {
	data, err := c.execute(apdu)
	result, isStatus := errors.AsType[status](err)
	switch {
	case err == nil:
		result = statusOK
	case !isStatus:
		return nil, err
	}
	return append(data, byte(result>>8), byte(result)), nil
}

func (c *softCard) execute(apdu []byte) ([]byte, error) {
	if len(apdu) < 4 {
		return nil, statusLength
	}
	cla := apdu[0]
	ins := apdu[1]
	p1 := apdu[2]
	p2 := apdu[3]
	var data []byte
	if len(apdu) > 5 {
		// The expected length may follow.
		data = apdu[5:]
		if len(data) != int(apdu[4]) && len(data) != int(apdu[4])+1 {
			return nil, statusLength
		}
		data = data[:apdu[4]]
	}
	number := int(cla &^ classProprietary)
	if number >= len(c.channels) || number > 0 && !c.channels[number].open {
		return nil, statusChannel
	}
	channel := &c.channels[number]
	pending := channel.pending
	channel.pending = nil
	switch {
	case ins == insManageChannel:
		return c.manageChannel(p1, p2)
	case ins == insSelect:
		channel.selected = p1 == selectByName && string(data) == defaultAID
		if !channel.selected {
			return nil, statusNoFile
		}
		return nil, nil
	case ins == insGetResponse && pending != nil:
		return pending, nil
	case !channel.selected || cla&classProprietary == 0:
		return nil, statusInstruction
	}
	response, err := c.applet(channel, ins, p1, data)
	if err != nil {
		return nil, err
	}
	if len(response) > 0 {
		channel.pending = response
		return nil, status(0x6100 + len(response))
	}
	return nil, nil
}

func (c *softCard) manageChannel(p1, p2 byte) ([]byte, error) {
	if p1 == channelClose && p2 > 0 && int(p2) < len(c.channels) {
		c.channels[p2] = softChannel{}
		return nil, nil
	}
	if p1 != channelOpen || p2 != 0 {
		return nil, statusParameters
	}
	for number := 1; number < len(c.channels); number++ {
		if !c.channels[number].open {
			c.channels[number].open = true
			return []byte{byte(number)}, nil
		}
	}
	return nil, statusChannel
}

func (c *softCard) applet(channel *softChannel, ins, p1 byte, data []byte) (response []byte, err error) {
	signer := channel.signer
	channel.signer = nil
	switch {
	case ins == insGenerateKeyPair:
		return c.generate(find(data, tagPrivateKeyID))
	case ins == insGetData && p1 == tagPrivateKeyInfo:
		return c.describe(find(data, tagPrivateKeyID)), nil
	case ins == insReadPublicKey:
		return c.publicKey(find(data, tagPublicKeyID))
	case ins == insSignInit && p1 == sessionClose:
		return nil, nil
	case ins == insSignInit:
		if !bytes.Equal(find(data, tagMode), []byte{modePadAndSign}) ||
			!bytes.Equal(find(data, tagHashAlgorithm), []byte{0, hashSHA256}) ||
			!bytes.Equal(find(data, tagSignatureAlgorithm), []byte{algorithmECDSA}) {
			return nil, statusData
		}
		channel.signer, err = c.key(find(data, tagPrivateKeyID))
		return nil, err
	case ins != insSignUpdate:
		return nil, statusInstruction
	case signer == nil:
		return nil, statusConditions
	case p1 != lastBlock || len(find(data, tagDigest)) != sha256.Size:
		return nil, statusData
	}
	r, s, err := ecdsa.Sign(rand.Reader, signer, find(data, tagDigest))
	if err != nil {
		return nil, err
	}
	return tlv(tagSignature, append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)...), nil
}

// describe returns the state of a private key's slot. The card has a slot for every id.
func (c *softCard) describe(id []byte) []byte {
	state := tlv(tagObjectState, stateEmpty)
	if _, filled := c.keys[hex.EncodeToString(id)]; filled {
		state = tlv(tagObjectState, stateFilled)
	}
	return tlv(tagPrivateKeyInfo, slices.Concat(tlv(tagPrivateKeyID, id...), state)...)
}

func (c *softCard) key(id []byte) (*ecdsa.PrivateKey, error) {
	scalar, ok := c.keys[hex.EncodeToString(id)]
	if !ok {
		return nil, statusConditions
	}
	return ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar)
}

func (c *softCard) publicKey(id []byte) ([]byte, error) {
	key, err := c.key(id)
	if err != nil {
		return nil, err
	}
	point, err := key.PublicKey.Bytes()
	if err != nil {
		return nil, err
	}
	return tlv(tagPublicKey, tlv(tagECCKey, tlv(tagPoint, point...)...)...), nil
}

func (c *softCard) generate(id []byte) ([]byte, error) {
	if len(id) == 0 || len(id) > 20 {
		return nil, statusData
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	keys := maps.Clone(c.keys)
	if keys[hex.EncodeToString(id)], err = key.Bytes(); err != nil {
		return nil, err
	}
	if err := c.save(keys); err != nil {
		return nil, fmt.Errorf("saving the card: %w", err)
	}
	c.keys = keys
	public, err := c.publicKey(id)
	if err != nil {
		return nil, err
	}
	return slices.Concat(tlv(tagPrivateKeyID, id...), tlv(tagPublicKeyID, id...), public), nil
}
