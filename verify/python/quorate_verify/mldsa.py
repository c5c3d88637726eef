"""Verification of ML-DSA-44 signatures (FIPS 204), which the package cryptography 38 lacks.

All inputs are public, so the code need not run in constant time. Names follow the standard.
"""
from hashlib import shake_128, shake_256

# The parameters of ML-DSA-44 (FIPS 204 table 1). The matrix has K rows and K columns.
Q, D, K, TAU, OMEGA = 8380417, 13, 4, 39, 80
GAMMA1, GAMMA2, BETA = 2**17, (Q - 1) // 88, 78
KEY_SIZE, SIGNATURE_SIZE = 1312, 2420

ZETAS = [pow(1753, int(f"{i:08b}"[::-1], 2), Q) for i in range(256)]


def verify(key, signature, message):
    """Reports whether the key signed the message with an empty context (algorithms 3 and 8)."""
    if len(key) != KEY_SIZE or len(signature) != SIGNATURE_SIZE:
        return False
    rho, t1 = key[:32], unpack(key[32:], 10)
    commitment, hints = signature[:32], unpack_hints(signature[-OMEGA - K:])
    z = [[GAMMA1 - x for x in poly] for poly in unpack(signature[32:-OMEGA - K], 18)]
    if hints is None or any(abs(x) >= GAMMA1 - BETA for poly in z for x in poly):
        return False

    c, z = ntt(sample_in_ball(commitment)), [ntt(poly) for poly in z]
    w1 = []
    for row in range(K):
        w = [-x * y for x, y in zip(c, ntt([x << D for x in t1[row]]))]
        for column in range(K):
            a = matrix_entry(rho + bytes([column, row]))
            w = [total + x * y for total, x, y in zip(w, a, z[column])]
        w1 += [use_hint(i in hints[row], x) for i, x in enumerate(inverse_ntt(w))]
    packed = sum(x << 6 * i for i, x in enumerate(w1)).to_bytes(6 * 32 * K, "little")
    mu = shake_256(shake_256(key).digest(64) + b"\0\0" + message).digest(64)
    return shake_256(mu + packed).digest(32) == commitment


def unpack(data, bits):
    """Returns the K polynomials in data, whose coefficients have the given number of bits (algorithm 18)."""
    numbers = [int.from_bytes(data[32 * bits * i:32 * bits * (i + 1)], "little") for i in range(K)]
    return [[(n >> bits * i) & (2**bits - 1) for i in range(256)] for n in numbers]


def unpack_hints(data):
    """Returns the positions of the hints in each row, or None if their encoding is not canonical (algorithm 21)."""
    rows, start = [], 0
    for end in data[OMEGA:]:
        row = list(data[start:end])
        if not start <= end <= OMEGA or row != sorted(set(row)):
            return None
        rows.append(set(row))
        start = end
    return None if any(data[start:OMEGA]) else rows


def squeeze(shake):
    """Yields the output of SHAKE, byte by byte."""
    done, size = 0, 1024
    while True:
        yield from shake.digest(size)[done:]
        done, size = size, 2 * size


def sample_in_ball(seed):
    """Returns the challenge polynomial (algorithm 29)."""
    stream = squeeze(shake_256(seed))
    signs = int.from_bytes(bytes(next(stream) for _ in range(8)), "little")
    c = [0] * 256
    for i in range(256 - TAU, 256):
        j = next(x for x in stream if x <= i)
        c[i] = c[j]
        c[j] = -1 if signs & 1 else 1
        signs >>= 1
    return c


def matrix_entry(seed):
    """Returns an entry of the matrix A in the NTT domain (algorithm 30)."""
    stream, poly = squeeze(shake_128(seed)), []
    while len(poly) < 256:
        x = next(stream) | next(stream) << 8 | (next(stream) & 0x7f) << 16
        if x < Q:
            poly.append(x)
    return poly


def use_hint(hint, r):
    """Returns the high bits of r, corrected by a hint (algorithms 36 and 40)."""
    low = (r + GAMMA2 - 1) % (2 * GAMMA2) - GAMMA2 + 1
    high = (r - low) // (2 * GAMMA2)
    if r - low == Q - 1:
        high, low = 0, low - 1
    if not hint:
        return high
    return (high + (1 if low > 0 else -1)) % ((Q - 1) // (2 * GAMMA2))


def ntt(poly):
    """Returns the number-theoretic transform of a polynomial (algorithm 41)."""
    w, zetas = list(poly), iter(ZETAS[1:])
    for length in (128, 64, 32, 16, 8, 4, 2, 1):
        for start in range(0, 256, 2 * length):
            zeta = next(zetas)
            for j in range(start, start + length):
                t = zeta * w[j + length]
                w[j], w[j + length] = (w[j] + t) % Q, (w[j] - t) % Q
    return w


def inverse_ntt(poly):
    """Reverses ntt (algorithm 42)."""
    w, zetas = list(poly), reversed(ZETAS)
    for length in (1, 2, 4, 8, 16, 32, 64, 128):
        for start in range(0, 256, 2 * length):
            zeta = next(zetas)
            for j in range(start, start + length):
                w[j], w[j + length] = (w[j] + w[j + length]) % Q, zeta * (w[j + length] - w[j]) % Q
    scale = pow(256, -1, Q)
    return [x * scale % Q for x in w]
