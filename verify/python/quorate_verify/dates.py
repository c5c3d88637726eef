"""Reads a certificate's dates. The package cryptography refuses many encodings that the ledger accepts from a CA."""
import calendar
import datetime
import re

SEQUENCE, VERSION, UTC_TIME, GENERALIZED_TIME = 0x30, 0xa0, 0x17, 0x18


def validity(der):
    """Returns notBefore and notAfter in seconds since 1970 (RFC 5280 section 4.1). Raises ValueError or LookupError."""
    (certificate,) = elements(der)
    fields = inside(inside(certificate)[0])
    _serial, _algorithm, _issuer, dates, *_ = fields[1:] if fields[0][0] == VERSION else fields
    not_before, not_after = inside(dates)
    return seconds(not_before), seconds(not_after)


def elements(data):
    """Splits data into pairs of a tag and its content. A length may be longer than DER allows."""
    found = []
    while data:
        tag, length, start = data[0], data[1], 2
        if length >= 0x80:
            start += length - 0x80
            length = int.from_bytes(data[2:start], "big")
        if start + length > len(data):
            raise ValueError("an element is truncated")
        found.append((tag, data[start:start + length]))
        data = data[start + length:]
    return found


def inside(element):
    """Returns the elements of a SEQUENCE."""
    tag, content = element
    if tag != SEQUENCE:
        raise ValueError("an element is not a SEQUENCE")
    return elements(content)


def seconds(element):
    """Returns a UTCTime or a GeneralizedTime in seconds since 1970."""
    tag, text = element
    if tag == UTC_TIME:
        text = (b"19" if text >= b"50" else b"20") + text
    parts = re.fullmatch(rb"([0-9]{4})" + 5 * rb"([0-9]{2})" + b"Z", text)
    if tag not in (UTC_TIME, GENERALIZED_TIME) or not parts:
        raise ValueError("a date is malformed")
    return calendar.timegm(datetime.datetime(*map(int, parts.groups())).timetuple())
