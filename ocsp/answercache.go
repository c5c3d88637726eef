package ocsp

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"math/rand/v2"
	"sync"
	"time"
)

// cachedAnswer holds the variable fields of a signed answer about one published certificate. Together with the request
// and the signature, they are enough to encode the same answer again.
type cachedAnswer struct {
	logIndex   uint64
	since      int64  // time of the suspension or revocation, in Unix seconds
	thisUpdate int64  // Unix seconds
	producedAt int64  // Unix seconds
	version    uint64 // state version at which the status was last read
	size       uint16 // length of the signature
	state      State
	reason     uint8
}

func newCachedAnswer(s CertStatus, m snapshot) cachedAnswer {
	k := cachedAnswer{
		logIndex:   s.LogIndex,
		state:      s.State,
		reason:     uint8(s.Reason),
		thisUpdate: m.fresh.Unix(),
		producedAt: m.now.Unix(),
		version:    m.version,
	}
	if s.State != Good {
		k.since = s.At.Unix()
	}
	return k
}

// certStatus returns the status that the answer reports.
func (k *cachedAnswer) certStatus() CertStatus {
	s := CertStatus{Known: true, State: k.state, Reason: int(k.reason), LogIndex: k.logIndex}
	if k.state != Good {
		s.At = time.Unix(k.since, 0).UTC()
	}
	return s
}

// reusable reports whether a cached answer can be served without signing it again. That is the case if no newer
// thisUpdate is available, or if less than a third of its validity has passed. An entry that records only a log index
// has a thisUpdate of 1970 and is never reusable.
func (k *cachedAnswer) reusable(m snapshot, staleness time.Duration) bool {
	age := m.now.Sub(time.Unix(k.thisUpdate, 0)) // It is negative if the clock was set back.
	return k.thisUpdate == m.fresh.Unix() || age >= 0 && age < staleness/3
}

// certKey is the cache key. It is the SHA-256 hash of the CertID exactly as the client encoded it, because the answer
// repeats those bytes.
type certKey [sha256.Size]byte

// answerCache caches signed answers by CertID. When it is full, a new answer replaces an arbitrary one. Only answers
// about published certificates are cached, so a client cannot fill the cache with invented CertIDs.
//
// In a cache of a million answers, lookup time is dominated by CPU cache misses. Each answer is therefore stored in one
// contiguous slot, whose position is computed from the key. Slots contain no pointers, so the garbage collector does
// not scan them.
type answerCache struct {
	maxSlots int    // maximum number of slots in a shard
	slotSize int    // in bytes
	mix      uint64 // secret odd multiplier, so that clients cannot choose colliding keys
	shards   [64]answersShard
	// Signing has the locks that prevent an answer from being signed twice. There are many, because a collision makes a
	// request wait for an unrelated signature.
	signing [1 << 12]sync.Mutex
}

// answersShard is a hash table with linear probing. Entries are replaced but never deleted, so a lookup can stop at the
// first free slot.
type answersShard struct {
	mu    sync.RWMutex // guards the fields below
	taken int
	slots []byte
}

// A slot contains the key, the cachedAnswer and the signature, at these offsets. A free slot is all zeros.
const (
	answerAt    = sha256.Size
	signatureAt = answerAt + 5*8 + 4
)

// maxProbes is the maximum number of slots that a lookup examines. While a third of the slots are free, a lookup
// examines only a few.
const maxProbes = 128

// newAnswerCache returns a cache for the given number of answers and signature size. It allows 50% more slots than
// answers, plus a margin for unevenly filled shards.
func newAnswerCache(most, signature int) *answerCache {
	return &answerCache{maxSlots: most/128*3 + 8, slotSize: signatureAt + signature, mix: rand.Uint64() | 1}
}

// mixed returns the hash that selects a key's shard and slot.
func (a *answerCache) mixed(key *certKey) uint64 { return binary.BigEndian.Uint64(key[:]) * a.mix }

func (a *answerCache) shard(key *certKey) *answersShard { return &a.shards[a.mixed(key)>>58] }

// signingLock returns the lock to hold while signing the answer for key.
func (a *answerCache) signingLock(key *certKey) *sync.Mutex {
	return &a.signing[binary.BigEndian.Uint16(key[1:])%uint16(len(a.signing))]
}

// find returns the slot that holds key. If the key is absent, find returns the slot to store it in, which is either
// free or one of the first slots probed. The slot is nil if the shard has none yet.
func (a *answerCache) find(s *answersShard, key *certKey) (slot []byte, there bool) {
	slots := len(s.slots) / a.slotSize
	first, _ := bits.Mul64(a.mixed(key)<<6, uint64(slots))
	at := func(i int) []byte {
		i += int(first)
		if i >= slots {
			i -= slots
		}
		return s.slots[i*a.slotSize : (i+1)*a.slotSize]
	}
	probes := min(maxProbes, slots)
	for i := range probes {
		slot = at(i)
		switch certKey(slot) {
		case *key:
			return slot, true
		case certKey{}:
			return slot, false
		}
	}
	if probes > 0 {
		slot = at(rand.IntN(min(probes, 4))) // evict an early slot, so that later lookups are short
	}
	return slot, false
}

// get returns a cached answer. It copies the signature into space.
func (a *answerCache) get(s *answersShard, key *certKey, space []byte) (k cachedAnswer, signature []byte, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	slot, ok := a.find(s, key)
	if !ok {
		return k, nil, false
	}
	k.read(slot[answerAt:])
	return k, append(space[:0], slot[signatureAt:signatureAt+int(k.size)]...), true
}

// logIndex returns the cached log index of a certificate, or noIndex.
func (a *answerCache) logIndex(s *answersShard, key *certKey) (uint64, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	slot, ok := a.find(s, key)
	if !ok {
		return noIndex, false
	}
	var k cachedAnswer
	k.read(slot[answerAt:])
	return k.logIndex, true
}

// confirm records that a cached answer is still correct at a later state version.
func (a *answerCache) confirm(s *answersShard, key *certKey, version uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slot, ok := a.find(s, key); ok {
		var k cachedAnswer
		k.read(slot[answerAt:])
		k.version = version
		k.write(slot[answerAt:])
	}
}

// put caches an answer. With a nil signature it caches only the certificate's log index.
func (a *answerCache) put(s *answersShard, key *certKey, k cachedAnswer, signature []byte) {
	if len(signature) > a.slotSize-signatureAt {
		return // no supported key produces such a signature
	}
	k.size = uint16(len(signature))
	s.mu.Lock()
	defer s.mu.Unlock()
	a.grow(s)
	slot, _ := a.find(s, key)
	free := certKey(slot) == certKey{}
	if k.size == 0 && !free {
		return // an index alone must not replace an entry that may be signed
	}
	if free {
		s.taken++
	}
	copy(slot, key[:])
	k.write(slot[answerAt:])
	copy(slot[signatureAt:], signature)
}

// grow enlarges a shard so that a third of its slots stay free, up to the maximum size.
func (a *answerCache) grow(s *answersShard) {
	slots := len(s.slots) / a.slotSize
	if slots == a.maxSlots || s.taken < slots*2/3 {
		return
	}
	old := s.slots
	s.slots = make([]byte, min(max(2*slots, 16), a.maxSlots)*a.slotSize)
	for ; len(old) > 0; old = old[a.slotSize:] {
		if key := certKey(old); key != (certKey{}) {
			slot, _ := a.find(s, &key)
			copy(slot, old[:a.slotSize])
		}
	}
}

// write encodes k into a slot.
func (k *cachedAnswer) write(b []byte) {
	le := binary.LittleEndian
	le.PutUint64(b, k.logIndex)
	le.PutUint64(b[8:], uint64(k.since))
	le.PutUint64(b[16:], uint64(k.thisUpdate))
	le.PutUint64(b[24:], uint64(k.producedAt))
	le.PutUint64(b[32:], k.version)
	le.PutUint16(b[40:], k.size)
	b[42] = byte(k.state)
	b[43] = k.reason
}

func (k *cachedAnswer) read(b []byte) {
	le := binary.LittleEndian
	*k = cachedAnswer{
		logIndex:   le.Uint64(b),
		since:      int64(le.Uint64(b[8:])),
		thisUpdate: int64(le.Uint64(b[16:])),
		producedAt: int64(le.Uint64(b[24:])),
		version:    le.Uint64(b[32:]),
		size:       le.Uint16(b[40:]),
		state:      State(b[42]),
		reason:     b[43],
	}
}
