"""An operator's own certificate authority, and the certificates that it issues for a node's HTTP port."""

import ssl
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from cluster.runtime.clock import SystemClock
from cluster.security import certificates
from cluster.security.caller_certificate import CallerCertificateReloader
from cluster.security.secret_files import SecretFileDecryptor
from swoosh.client import pins


class Authority:
    """Its files are in `folder`: `authority.crt`, and the newest `tls.crt` and `tls.key`."""

    def __init__(self, folder, *, is_plain=False):
        """A plain authority names no key usage, like one that `openssl req -x509` makes."""
        folder.mkdir(exist_ok=True)
        self.file, self.certificate, self.key = (folder / name for name in ("authority.crt", "tls.crt", "tls.key"))
        self._key = ec.generate_private_key(ec.SECP256R1())
        usage = [] if is_plain else [x509.KeyUsage(*[False] * 5, True, True, False, False)]
        made = self._signed("authority", self._key, -100, 1_000, x509.BasicConstraints(True, None), *usage)
        self.file.write_bytes(made.public_bytes(Encoding.PEM))

    def issue(self, *, begins=-1, ends=90, key=None, names=None):
        """Write a certificate for this machine, valid between two days counted from now. Returns it as DER."""
        key = key or ec.generate_private_key(ec.SECP256R1())
        local = [x509.DNSName("localhost"), x509.IPAddress(ip_address("127.0.0.1"))]
        hosts = x509.SubjectAlternativeName(list(map(x509.DNSName, names)) if names else local)
        made = self._signed("node", key, begins, ends, x509.BasicConstraints(False, None), hosts)
        for file, content in (
            (self.key, key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())),
            (self.certificate, made.public_bytes(Encoding.PEM)),
        ):
            file.with_suffix(".new").write_bytes(content)
            file.with_suffix(".new").replace(file)
        return made.public_bytes(Encoding.DER)

    def context(self):
        return ssl.create_default_context(cafile=self.file)

    def _signed(self, name, key, begins, ends, *extensions):
        now = datetime.now(UTC)
        (subject, issuer) = (x509.Name.from_rfc4514_string(f"CN={n}") for n in (name, "authority"))
        builder = (
            x509.CertificateBuilder(
                issuer,
                subject,
                key.public_key(),
                x509.random_serial_number(),
            )
            .not_valid_before(now + timedelta(days=begins))
            .not_valid_after(now + timedelta(days=ends))
        )
        for each in extensions:
            builder = builder.add_extension(each, critical=not isinstance(each, x509.SubjectAlternativeName))
        builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        issuer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        return builder.add_extension(issuer_id, critical=False).sign(self._key, hashes.SHA256())


def pin_of(authority):
    return pins.compute_key_pin(certificates.derive_public_key_der(authority.key.read_bytes(), "key"))


def certificate_of(authority, clock=None):
    vault = SecretFileDecryptor(authority.file.with_name("age.key"))
    return CallerCertificateReloader(authority.certificate, authority.key, vault, clock or SystemClock())
