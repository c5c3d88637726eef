"""The calls that quorate-bench contract measures."""

def count(key):
    """Reads one value and writes one."""
    state.put(key, state.get(key, 0) + 1)

def spin():
    """Computes until the work limit stops it."""
    n = 0
    while True:
        n += 1

def fill(key):
    """Spends nearly the whole work limit on writing."""
    for i in range(3):
        state.put("%s/%d" % (key, i), sha256(key).hex() * 240)

command(count, key = str)
command(spin)
command(fill, key = str)
