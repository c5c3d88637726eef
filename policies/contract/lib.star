"""The library that every contract can load. docs/reference/contract-language.md describes it."""

# The library's refusal codes. Contracts should keep their own codes below 240.
NOT_DELAYED = 248
NOT_SEALED = 249
MISSING_ROLE = 250
BAD_AMOUNT = 251
TOO_FEW_POINTS = 252
ABOVE_CAP = 253
BAD_FORMAT = 254

# Roles

def role(signer, name, by, scope = None, kind = None):
    """Returns the first role with this name that the organisation `by` has given a signer, or None.

    If they are given, the role must have this scope, and that organisation must be of this kind.
    """
    roles = pki.roles(signer.key, name, by, scope)
    if roles and (kind == None or kind in pki.organisation(by).kinds):
        return roles[0]
    return None

def signers_with(name, by, scope = None, kind = None):
    """Returns the signers that have a role."""
    return [s for s in signers() if role(s, name, by, scope, kind)]

def own_signers(name, by, rival_name, rival):
    """Returns the signers with a role from the organisation by, without the rival's keys that it may have appointed.

    A bare key or an imported device has no organisation. If the rival gave it the role rival_name, it counts only in a
    call that the organisation by submits.
    """
    contested = lambda s: not s.organisation and signers()[0].organisation != by and role(s, rival_name, rival)
    return [s for s in signers_with(name, by) if by == rival or (s.organisation != rival and not contested(s))]

def require_role(name, by, scope = None, kind = None, code = MISSING_ROLE):
    """Returns the first matching role of any signer, or refuses the call."""
    for s in signers():
        r = role(s, name, by, scope, kind)
        if r:
            return r
    if kind and pki.organisation(by):
        require(kind in pki.organisation(by).kinds, code, "%s is not of the kind %s" % (by, kind))
    refuse(code,
           "the call needs a signer to which %s gave the role %s%s" % (by, name, " for %r" % scope if scope else ""))

def acting_for(name, kind = None):
    """Returns the first organisation whose own service key or device has signed and has a role from it, or refuses."""
    for s in signers():
        if s.organisation and role(s, name, s.organisation, kind = kind):
            return s.organisation
    refuse(MISSING_ROLE, "the call needs a key whose own %s gave it the role %s" % (kind or "organisation", name))

def require_submitter(name):
    """Returns the submitting organisation, or refuses unless its admins have given the submitting key a role."""
    s = signers()[0]
    if not pki.roles(s.key, name, s.organisation):
        refuse(MISSING_ROLE, "the admins of %s have not given the submitting key the role %s" % (s.organisation, name))
    return s.organisation

def uses_device(organisation, device, name):
    """Reports whether an organisation has activated a device, or has given an imported device this role."""
    return device.activated_by == organisation if device.holder else bool(pki.roles(device.key, name, organisation))

# Deadlines. An organisation that can halt the channel can keep the others silent, so silence must not work for it.

def timed_out(start, end, winners):
    """Reports whether the time from start until end is over, and none of those who gain by that could halt it alone."""
    return end <= now() and not any([pki.can_halt(name, start, end) for name in winners])

def notice_time(given, party, opponent, arbiter):
    """Returns the time from which a party's notice counts. That is now, unless given is the time of an earlier attempt.

    The opponent must have been able to halt the channel then, and an "arbiter" of a third organisation must sign.
    """
    if given == None:
        return now()
    require(0 <= given and given <= now(), NOT_DELAYED, "given must be a time in the past, and is %d" % given)
    require(pki.can_halt(opponent, given, given + 1), NOT_DELAYED,
            "%s could not halt the channel at the time %d" % (opponent, given))
    require(arbiter not in [None, party, opponent], MISSING_ROLE,
            "no third organisation is the arbiter of %s and %s" % (party, opponent))
    require_role("arbiter", by = arbiter)
    return given

# Inputs. Each function refuses with the given code. Its message has the argument's name, the value and one cause.

def require_range(code, name, value, low, high = (1 << 53) - 1):
    """Refuses unless an integer is from low to high, inclusive."""
    if value < low:
        refuse(code, "%s is %d, but must be at least %d" % (name, value, low))
    if value > high:
        refuse(code, "%s is %d, but must be at most %d" % (name, value, high))

def require_text(code, name, text, longest):
    """Refuses a text that is empty, or has more than so many bytes."""
    if not text:
        refuse(code, name + " is empty")
    if len(text) > longest:
        refuse(code, "%s has %d bytes, but may have at most %d" % (name, len(text), longest))

def require_id(code, name, text, longest):
    """Is like require_text, for a part of a key. It also refuses a slash."""
    require_text(code, name, text, longest)
    if "/" in text:
        refuse(code, "%s %r contains a slash" % (name, text))

def require_choice(code, name, value, choices):
    """Refuses a string that is not one of the choices."""
    if value not in choices:
        refuse(code, "%s is %r, but must be one of: %s" % (name, value, ", ".join(choices)))

def require_hash(code, name, value):
    """Refuses unless a key id, digest or commitment has 32 bytes."""
    if len(value) != 32:
        refuse(code, "%s has %d bytes, but must have 32" % (name, len(value)))

def require_interval(code, name, interval, low = 0, high = 1 << 37):
    """Refuses unless an interval is not empty and lies within bounds. The default ones catch times in milliseconds."""
    if len(interval) != 2:
        refuse(code, "%s is %r, but must be a pair [start, end]" % (name, interval))
    require_range(code, "the start of " + name, interval[0], low, high)
    require_range(code, "the end of " + name, interval[1], low, high)
    if interval[0] >= interval[1]:
        refuse(code, "%s %r does not end after its start" % (name, interval))

def require_organisation(code, name, organisation, kind = None):
    """Refuses unless an organisation is registered, active, and of a kind if one is given."""
    found = require(pki.organisation(organisation), code,
                    "%s %r is not a registered organisation" % (name, organisation))
    require(found.active, code, "%s %s is not active" % (name, organisation))
    if kind and kind not in found.kinds:
        refuse(code, "%s %s is not of the kind %s" % (name, organisation, kind))

def require_arbiter(code, arbiter, parties, deputy = None):
    """Refuses unless the arbiter is an active organisation other than the parties, and any deputy is registered."""
    require_organisation(code, "the arbiter", arbiter)
    require(arbiter not in parties, code, "the arbiter %s is a party, but must be a third organisation" % arbiter)
    if deputy and not pki.organisation(deputy):
        refuse(code, "the contract's deputy %r is not a registered organisation; deploy it with another" % deputy)

def require_device(code, name, key):
    """Returns the device with a key id, or refuses unless its status is good."""
    require_hash(code, name, key)
    device = require(pki.device(key), code, "%s %s is not the key id of a published device" % (name, key.hex()))
    require(device.good, code, "%s %s is a device whose status is not good" % (name, key.hex()))
    return device

def require_certificate(code, certificate):
    """Returns the device of a published certificate, or refuses unless its status is good."""
    device = pki.certificate(certificate)
    if not device:
        refuse(code, "the certificate with the SHA-256 %s is not published" % sha256(certificate).hex())
    if not device.good:
        refuse(code, "the status of the certificate of the device %s is not good" % device.key.hex())
    return device

# Sealed values

def require_sealed(commitment, sender, context, recipients):
    """Returns the commitment, or refuses unless the sender has delivered that value in this context to all recipients."""
    require_hash(NOT_SEALED, "the commitment", commitment)
    value = state.read("sealed-values", "value/%s/%s" % (sender, commitment.hex()), {})
    if "delivered" not in value:
        refuse(NOT_SEALED, "%s has delivered no sealed value %s" % (sender, commitment.hex()))
    if value["context"] != context:
        refuse(NOT_SEALED, "the value is sealed for %r, not for %r" % (value["context"], context))
    for name in recipients:
        require(name in [r["organisation"] for r in value["recipients"]], NOT_SEALED, "the value is not sealed to " + name)
    return commitment

# Rounding

def div_round(a, b):
    """Returns a / b, rounded half up. b must be positive."""
    if b <= 0:
        fail("div_round: the divisor must be positive")
    return (2 * a + b) // (2 * b)

def basis_points(part, whole):
    """Returns part / whole in hundredths of a percent, rounded half up, or 0 if whole is 0."""
    return div_round(10000 * part, whole) if whole else 0

def shares(amount, others):
    """Splits an amount. Each of the others gets its basis points, rounded down. The main payee, listed first, gets the rest."""
    require_range(BAD_AMOUNT, "the amount", amount, 0, amount)
    for bp in others:
        require_range(BAD_AMOUNT, "a share", bp, 0)
    require_range(BAD_AMOUNT, "the sum of the shares", sum(others), 0, 10000)
    parts = [amount * bp // 10000 for bp in others]
    return [amount - sum(parts)] + parts

def decimal(text, places):
    """Converts a decimal number such as "20.5" or "2e-3" exactly, to a count of units of 10^-places."""
    mantissa, e, exponent = str(text).lower().partition("e")
    whole, _, fraction = mantissa.removeprefix("-").partition(".")
    power = exponent[1:] if exponent[:1] in ("+", "-") else exponent
    valid = whole.isdigit() and (whole + fraction).isdigit() and (not e or (power.isdigit() and len(power) <= 2))
    require(valid, BAD_FORMAT, "%r is not a decimal number such as 0.015" % (text,))
    shift = places - len(fraction) + (int(exponent, 10) if e else 0)
    n = int(whole + fraction + "0" * shift, 10)
    divisor = int("1" + "0" * -shift)
    require(n % divisor == 0, BAD_FORMAT, "%s has more than %d decimals" % (text, places))
    return -(n // divisor) if mantissa.startswith("-") else n // divisor

def format_decimal(n, places):
    """Is the inverse of decimal: format_decimal(1250, 2) is "12.50"."""
    digits = str(abs(n))
    digits = "0" * (places + 1 - len(digits)) + digits
    point = len(digits) - places
    return ("-" if n < 0 else "") + digits[:point] + ("." if places else "") + digits[point:]

# Prices. A price is a string with an exact decimal number, such as "0.0000166667".

PRICE_PLACES = 12
_PRICE_UNIT = 1000000000000

def parse_price(text):
    """Returns a price in units of 10^-PRICE_PLACES. It refuses the call if the text is not a price."""
    require_text(BAD_FORMAT, "the price", text, 40)
    units = decimal(text, PRICE_PLACES)
    require(units >= 0, BAD_AMOUNT, "the price %s is negative" % text)
    require(units < 1000000000 * _PRICE_UNIT, BAD_AMOUNT, "the price %s is not below 1000000000" % text)
    return units

def line_amount(price, quantity, per = 1):
    """Returns price * quantity / per, rounded half up. It is the one rounding of a line of a bill."""
    return div_round(parse_price(price) * quantity, per * _PRICE_UNIT)

# Intervals. An interval is a pair [start, end] that includes its start and excludes its end.

def overlaps(a, b):
    """Reports whether two intervals have a point in common."""
    return a[0] < b[1] and b[0] < a[1] and a[0] < a[1] and b[0] < b[1]

def inside(inner, outer):
    """Reports whether inner is not empty and lies within outer."""
    return outer[0] <= inner[0] and inner[0] < inner[1] and inner[1] <= outer[1]

def contains(interval, x):
    """Reports whether x lies in an interval."""
    return interval[0] <= x and x < interval[1]

# Time. A time is a number of seconds since 1970 in UTC, and a month is a string such as "2030-01".

MINUTE = 60
HOUR = 3600
DAY = 86400

def timestamp(year, month, day, hour = 0, minute = 0, second = 0):
    """Returns the time of a date in the Gregorian calendar."""

    # Counting years from March puts the leap day last.
    y = year - 1 if month <= 2 else year
    days = 365 * y + y // 4 - y // 100 + y // 400 + (153 * ((month + 9) % 12) + 2) // 5 + day - 719469
    return days * DAY + hour * HOUR + minute * MINUTE + second

def date(time):
    """Returns the (year, month, day) of a time."""
    days = time // DAY + 719468
    century = (4 * days + 3) // 146097
    days -= 146097 * century // 4
    year = (4 * days + 3) // 1461
    days -= 1461 * year // 4
    month = (5 * days + 2) // 153
    return 100 * century + year + month // 10, (month + 2) % 12 + 1, days - (153 * month + 2) // 5 + 1

def day_of(time):
    """Returns the day of a time, such as "2030-01-31"."""
    return "%04d-%02d-%02d" % date(time)

def time_of(time):
    """Returns a time as text, such as "2030-01-31T12:00:00Z"."""
    return "%sT%02d:%02d:%02dZ" % (day_of(time), time % DAY // HOUR, time % HOUR // MINUTE, time % MINUTE)

def month_of(time):
    """Returns the month of a time."""
    return "%04d-%02d" % date(time)[:2]

def month_interval(month):
    """Returns the interval of times in a month. It refuses the call if the text is not a month."""
    valid = len(month) == 7 and month[4] == "-" and (month[:4] + month[5:]).isdigit() and "01" <= month[5:] and month[5:] <= "12"
    require(valid, BAD_FORMAT, "%r is not a month such as 2030-01" % month)
    y, m = int(month[:4], 10), int(month[5:], 10)
    return [timestamp(y, m, 1), timestamp(y + m // 12, m % 12 + 1, 1)]

def next_month(month):
    """Returns the month after a month."""
    return month_of(month_interval(month)[1])

# Points. They live under the keys "points/..." of the contract that calls these functions. No balance is negative,
# and the balances and the escrow together always equal the points issued less those redeemed.

def balance(account):
    """Returns the points of an account, which is any string."""
    return state.get("points/balance/" + account, 0)

def escrowed(name):
    """Returns the points that are held in escrow under a name."""
    return state.get("points/escrow/" + name, 0)

def supply():
    """Returns the totals {"issued": ..., "redeemed": ...}."""
    return state.get("points/supply", {"issued": 0, "redeemed": 0})

def _move(source, target, amount):
    require(type(amount) == "int" and amount >= 0, BAD_AMOUNT, "%r is not a number of points from 0 up" % (amount,))
    if amount and source:
        held = state.get(source, 0)
        require(held >= amount, TOO_FEW_POINTS, "%d points are needed, but there are only %d" % (amount, held))
        state.put(source, held - amount or None)
    if amount and target:
        state.put(target, state.get(target, 0) + amount)

def issue_points(account, amount, cap = None):
    """Creates points. The total ever issued may not exceed cap."""
    _move(None, "points/balance/" + account, amount)
    totals = supply()
    totals["issued"] += amount
    if cap != None and totals["issued"] > cap:
        refuse(ABOVE_CAP, "%d more points would exceed the cap of %d on issued points" % (amount, cap))
    state.put("points/supply", totals)

def redeem_points(account, amount):
    """Destroys points."""
    _move("points/balance/" + account, None, amount)
    totals = supply()
    totals["redeemed"] += amount
    state.put("points/supply", totals)

def move_points(source, target, amount):
    """Moves points from one account to another."""
    _move("points/balance/" + source, "points/balance/" + target, amount)

def escrow_points(account, name, amount):
    """Moves points from an account into the escrow with this name."""
    _move("points/balance/" + account, "points/escrow/" + name, amount)

def release_points(name, account, amount):
    """Moves points from the escrow with this name to an account."""
    _move("points/escrow/" + name, "points/balance/" + account, amount)
