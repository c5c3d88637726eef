"""Sorts the names of a published certificate into endorsed and private ones, and matches a host against them."""
import dataclasses
import ipaddress

from .dates import elements, inside

EXTENSIONS, SUBJECT_ALT_NAME, DNS_NAME, IP_ADDRESS = 0xa3, b"\x55\x1d\x11", 0x82, 0x87


@dataclasses.dataclass(frozen=True)
class Names:
    """The names of a published certificate. DNS names are in lower case, and may be wildcards.

    owner is the id of the organisation that published it, in hex. endorsed has the DNS names that were in that
    organisation's namespaces. private has the other DNS names and then the IP addresses, which any operator can
    certify. challenge_only is true if the holder has only passed ACME challenges, and has shown no credential.
    """
    owner: str
    endorsed: list[str]
    private: list[str]
    challenge_only: bool

    def match(self, host: str, operator: str | None = None) -> bool:
        """Reports whether the certificate is for a host name or an IP address.

        Without operator, only the endorsed names count. Otherwise that organisation must be the owner, and the private
        names count too.
        """
        if operator and operator != self.owner:
            return False
        names = self.endorsed + self.private if operator else self.endorsed
        try:
            return str(ipaddress.ip_address(host)) in names
        except ValueError:
            host = host.lower().removesuffix(".") if host.isascii() else ""
        label, _, parent = host.partition(".")
        return label != "" and (host in names or "*." + parent in names)


def names_of(der, effects):
    """Returns the Names of a certificate with the effects of its publication. Raises ValueError or LookupError."""
    found, private = alternative_names(der), effects.get(30, [])
    hosts = dict.fromkeys(value.decode("ascii").lower().removesuffix(".") for tag, value in found if tag == DNS_NAME)
    addresses = [str(ipaddress.ip_address(value)) for tag, value in found if tag == IP_ADDRESS]
    return Names(effects.get(1, b"").hex(), [host for host in hosts if host not in private], private + addresses,
                 31 in effects)


def alternative_names(der):
    """Returns the tag and the content of each subject alternative name (RFC 5280 section 4.2.1.6)."""
    (certificate,) = elements(der)
    tag, content = inside(inside(certificate)[0])[-1]
    for extension in inside(elements(content)[0]) if tag == EXTENSIONS else []:
        (_, oid), *_, (_, value) = inside(extension)
        if oid == SUBJECT_ALT_NAME:
            return inside(elements(value)[0])
    return []
