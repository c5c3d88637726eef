"""Verifies offline that a certificate is published on a Quorate ledger, and is good.

    try:
        quorate_verify.verify(certificate, policy=policy, receipt=receipt, status=status, max_age=3600)
    except quorate_verify.Refused as refused:
        print(refused.reason)

The package follows docs/reference/formats/README.md. It does not follow changes of membership.
"""
import base64
import binascii
import re
import time

from . import core
from .names import Names

__all__ = ["Names", "Refused", "verify"]

_INDETERMINATE = ("stale", "from-the-future", "status-not-checked", "index-not-covered", "policy-expired")
_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----([A-Za-z0-9+/\s]+(?:=\s*){0,2})-----END CERTIFICATE-----")


class Refused(Exception):
    """The certificate was not verified as good.

    reason names the first check that failed, such as "revoked" (see docs/reference/reasons.md). indeterminate is true
    if a newer policy or status proof might verify the certificate.
    """

    def __init__(self, reason: str):
        super().__init__(reason)
        self.reason = reason
        self.indeterminate = reason in _INDETERMINATE


def verify(certificate: bytes, *, policy: bytes, receipt: bytes, status: bytes | None, max_age: int = 86400,
           now: int | None = None, host: str | None = None, operator: str | None = None) -> Names:
    """Returns the certificate's Names if it is published, good and within its dates. Otherwise it raises Refused.

    certificate is one certificate in DER or PEM. policy is the trust policy, the only trusted input. receipt is the
    content of a .tlog-proof file. status is a status proof or a snapshot, which may be max_age seconds old. now
    replaces the clock, in seconds since 1970.

    With host, the certificate must be for that DNS name or IP address. A private name or an address matches only
    together with operator, which is the id of the organisation that must have published the certificate, in hex.
    """
    now = int(time.time()) if now is None else now
    if type(now) is not int or type(max_age) is not int:
        raise TypeError("now and max_age must be whole numbers of seconds")
    if operator is not None and host is None:
        raise TypeError("operator needs host")
    der = _der(certificate)
    result = core.verdict(policy, receipt, status, der, now, max_age, False, host, operator)
    if result != "good":
        raise Refused(result)
    try:
        return core.names_in(receipt, der)
    except core.Refused as refused:
        raise Refused(str(refused)) from None


def _der(certificate):
    """Returns the DER of a certificate, or no bytes unless a PEM file has exactly one block, of plain base64.

    The caller goes on to use the same file, so no other parser may find a different certificate in it.
    """
    if b"-----BEGIN" not in certificate:
        return certificate
    # Every DER certificate has a byte below 9, and text has none. OpenSSL may read such a file as PEM or as DER.
    block = _PEM.search(certificate) if min(certificate.rstrip(b"\0")) >= 9 else None
    try:
        return base64.b64decode(block[1]) if block and certificate.count(b"-----BEGIN") == 1 else b""
    except binascii.Error:
        return b""
